/* json_node.h and json_value.h: parsing and printing JSON, and exact numbers. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>
#include <stdlib.h>

#include "broker/schemas/json_value.h"

struct fixture {
    struct arena arena;
    struct buffer out;
    struct errmsg why;
};

static int setup(void **state)
{
    struct fixture *f = *state = xcalloc(1, sizeof *f);

    arena_init(&f->arena, 1 << 20);
    buffer_init(&f->out, 4 << 20);
    return 0;
}

static int teardown(void **state)
{
    struct fixture *f = *state;

    arena_deinit(&f->arena);
    buffer_deinit(&f->out);
    free(f);
    return 0;
}

static enum err try_parse(struct fixture *f, const char *text, unsigned flags)
{
    const struct json_node *n;

    return json_node_parse(&f->arena, str_from(text), flags, &n, &f->why);
}

static const struct json_node *parse(struct fixture *f, const char *text, unsigned flags)
{
    const struct json_node *n = NULL;

    assert_int_equal(json_node_parse(&f->arena, str_from(text), flags, &n, &f->why), ERR_NONE);
    return n;
}

static const char *print(struct fixture *f, const struct json_node *n, enum json_node_style style)
{
    buffer_truncate(&f->out, 0);
    json_node_print(n, style, &f->out);
    return f->out.ptr;
}

static void order_and_numbers_are_kept(void **state)
{
    struct fixture *f = *state;
    const struct json_node *n = parse(f,
                                      "\xef\xbb\xbf{\"b\": [-0, 0.10, 1E+5, 18446744073709551616],"
                                      "\r\n \"a\": {\"\\u00e9\\u0000\": {}}}",
                                      0);

    assert_string_equal(print(f, n, JSON_NODE_COMPACT),
                        "{\"b\":[-0,0.10,1E+5,18446744073709551616],\"a\":{\"é\\u0000\":{}}}");
    assert_string_equal(print(f, n, JSON_NODE_SORTED),
                        "{\"a\":{\"é\\u0000\":{}},\"b\":[-0,0.10,1E+5,18446744073709551616]}");
    assert_string_equal(print(f, parse(f, "{\"a\":[1,[]]}", 0), JSON_NODE_INDENTED),
                        "{\n  \"a\": [\n    1,\n    []\n  ]\n}");
}

static void a_repeated_key_keeps_its_first_place_and_its_last_value(void **state)
{
    struct fixture *f = *state;
    const struct json_node *n = parse(f, "{\"b\":1,\"a\":2,\"b\":3,\"\":4,\"b\":[5],\"\":6}", 0);

    assert_string_equal(print(f, n, JSON_NODE_COMPACT), "{\"b\":[5],\"a\":2,\"\":6}");
}

static void extensions_need_their_flags(void **state)
{
    struct fixture *f = *state;
    const char *commented = "// a\n[1/***/, \"/* b */\"] /* c */";
    const char *non_finite = "[NaN,-Infinity,\"NaN\",Infinity]";

    assert_int_equal(try_parse(f, commented, JSON_NODE_NON_FINITE), ERR_MALFORMED);
    assert_string_equal(print(f, parse(f, commented, JSON_NODE_COMMENTS), JSON_NODE_COMPACT),
                        "[1,\"/* b */\"]");
    assert_int_equal(try_parse(f, non_finite, JSON_NODE_COMMENTS), ERR_MALFORMED);
    assert_string_equal(print(f, parse(f, non_finite, JSON_NODE_NON_FINITE), JSON_NODE_COMPACT),
                        non_finite);
}

static void what_is_no_json_is_refused(void **state)
{
    struct fixture *f = *state;
    const char *texts[] = {"",     " ",    "1,",       "[1,]",        "{\"a\":1}}",
                           "01",   "tru",  "\"\xff\"", "\"\\udc00\"", "\"\\ud800\\u0041\"",
                           "1NaN", "-NaN", "[1] /*",   "\"\n\""};

    for (size_t i = 0; i < ARRAY_COUNT(texts); i++) {
        if (try_parse(f, texts[i], JSON_NODE_COMMENTS | JSON_NODE_NON_FINITE) != ERR_MALFORMED)
            fail_msg("accepted %s", texts[i]);
    }
    assert_int_equal(try_parse(f, "[1,\n 2 3]", 0), ERR_MALFORMED);
    assert_non_null(strstr(f->why.text, "line 2, column 4"));
}

static enum err parse_repeated(struct fixture *f, const char *start, int count, const char *middle,
                               const char *end, int end_count)
{
    arena_reset(&f->arena);
    buffer_truncate(&f->out, 0);
    buffer_add_char(&f->out, '[');
    for (int i = 0; i < count; i++)
        buffer_add_text(&f->out, start);
    buffer_add_text(&f->out, middle);
    for (int i = 0; i < end_count; i++)
        buffer_add_text(&f->out, end);
    return try_parse(f, f->out.ptr, 0);
}

static void depth_and_memory_are_bounded(void **state)
{
    struct fixture *f = *state;
    int depth = JSON_NODE_DEPTH_MAX;

    assert_int_equal(parse_repeated(f, "[", depth - 1, "", "]", depth), ERR_NONE);
    assert_int_equal(parse_repeated(f, "[", depth, "", "]", depth + 1), ERR_TOO_LARGE);
    assert_int_equal(parse_repeated(f, "null,", 10000, "null", "]", 1), ERR_NONE);
    assert_int_equal(parse_repeated(f, "null,", 100000, "null", "]", 1), ERR_TOO_LARGE);
}

static int compare(struct fixture *f, const char *a, const char *b)
{
    int64_t steps = 1000;

    return json_value_compare(parse(f, a, 0), parse(f, b, 0), &steps);
}

static void numbers_are_exact_decimals(void **state)
{
    struct fixture *f = *state;
    const char *rising[] = {"-1e400", "-10.5", "-10", "-1e-400",          "0",
                            "0.09",   "0.1",   "1",   "9007199254740992", "9007199254740993",
                            "1e400"};

    for (size_t i = 0; i < ARRAY_COUNT(rising); i++) {
        for (size_t j = 0; j < ARRAY_COUNT(rising); j++)
            assert_int_equal(compare(f, rising[i], rising[j]), (i > j) - (i < j));
    }
    assert_int_equal(compare(f, "120", "0.0120E+4"), 0);
    assert_int_equal(compare(f, "-0.0", "0e7"), 0);
    assert_true(json_value_is_integer(parse(f, "1.50e1", 0)));
    assert_false(json_value_is_integer(parse(f, "150e-2", 0)));
    assert_true(json_value_is_multiple(parse(f, "0.3", 0), parse(f, "0.1", 0)));
    assert_true(json_value_is_multiple(parse(f, "1e400", 0), parse(f, "1024", 0)));
    assert_false(json_value_is_multiple(parse(f, "1e400", 0), parse(f, "3", 0)));
    assert_false(json_value_is_multiple(parse(f, "19.991", 0), parse(f, "0.01", 0)));
    assert_int_equal(json_value_count(parse(f, "1.2e3", 0)), 1200);
    assert_int_equal(json_value_count(parse(f, "1e99999999999999999999", 0)), INT32_MAX);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(order_and_numbers_are_kept),
        TEST(a_repeated_key_keeps_its_first_place_and_its_last_value),
        TEST(extensions_need_their_flags),
        TEST(what_is_no_json_is_refused),
        TEST(depth_and_memory_are_bounded),
        TEST(numbers_are_exact_decimals),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
