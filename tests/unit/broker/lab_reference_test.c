/* The lab's comparison with a reference, and the forms of its rows. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdlib.h>

#include <cmocka.h>

#include "broker/lab/comparison.h"
#include "broker/text/words.h"

#define BY_KEY ((struct identity){IDENTITY_KEY, ""})

static struct bytes bytes_of(struct str s)
{
    return (struct bytes){(const uint8_t *)s.ptr, s.len};
}

static void assert_text(struct str got, const char *wanted)
{
    if (!str_eq(got, str_from(wanted)))
        fail_msg("got %.*s for %s", STR_ARG(got), wanted != NULL ? wanted : "null");
}

static void a_line_has_one_form_and_a_key(UNUSED void **state)
{
    static const char *const cases[][4] = {
        /* the line, what is ignored, the key, the value */
        {"{\"b\": 7.0, \"a\": [1e2, 0.5]}", NULL, "7", "{\"a\":[100,0.5],\"b\":7}"},
        {"{\"b\":1,\"id\":\"\\u00e9\"}", NULL, "\xc3\xa9", "{\"b\":1,\"id\":\"\xc3\xa9\"}"},
        {"{\"at\":1,\"k\":\"x\"}", "at", "x", "{\"k\":\"x\"}"},
        {"{\"id\":1,\"a\":[{\"t\":1,\"u\":2}],\"a.t\":3}", "a.t", "1",
         "{\"a\":[{\"u\":2}],\"id\":1}"},
        {"{\"id\":18446744073709551615}", NULL, "18446744073709551615",
         "{\"id\":18446744073709551615}"},
        {"{}", NULL, NULL, "{}"},
        {"k|a,b|c", "2", "k", "k||c"},
        {"9\tk\tv", "1", "k", "\tk\tv"},
        {"\"a,\"\"b\",\"c,d\",e", "2", "a,\"b", "\"a,\"\"b\",,e"},
        {"5\" disk|x", "3", "5\" disk", "5\" disk|x"},
        {"only", "1", NULL, ""},
    };

    for (size_t i = 0; i < ARRAY_COUNT(cases); i++) {
        const char *const ignored[] = {cases[i][1], NULL};
        struct canon c;

        canon_init(&c, (struct identity){IDENTITY_JSON, "id"}, ignored);

        struct canon_row row = canon_of_line(&c, str_from(cases[i][0]));

        assert_text(row.key, cases[i][2]);
        assert_text(row.value, cases[i][3]);
        canon_deinit(&c);
    }
}

static void a_record_keeps_its_nulls_and_its_binary(UNUSED void **state)
{
    const char *const ignored[] = {"at", NULL};
    struct str binary = STR_LIT("[1\0]");
    struct canon c;

    canon_init(&c, BY_KEY, ignored);

    struct canon_row row =
        canon_of_record(&c, bytes_of(STR_LIT("{\"b\":1, \"at\":2}")), BYTES_NULL);

    assert_text(row.key, "{\"at\":2,\"b\":1}");
    assert_text(row.value, NULL);
    row = canon_of_record(&c, BYTES_NULL, bytes_of(binary));
    assert_true(str_is_null(row.key) && str_eq(row.value, binary));
    canon_deinit(&c);
}

/* A word is KEY=VALUE, or a KEY with a tombstone. The word "/" begins the next partition. */
static void play(const char *words, struct reference *r, struct comparison *c)
{
    struct record_place place = {0, 0};

    for (struct str rest = str_from(words), word, key; words_split(&rest, ' ', &word);) {
        place.partition += str_eq_lit(word, "/");
        if (word.len == 0 || str_eq_lit(word, "/"))
            continue;
        words_split(&word, '=', &key);

        struct canon_row row = {key.len > 0 ? key : STR_NULL, word};

        if (c != NULL) {
            verdict_core_on_row(c->core, row.key, place.offset);
            comparison_add(c, row, place, verdict_core_hash(row.key));
        } else {
            reference_add(r, row, place, verdict_core_hash(row.key));
        }
        place.offset++;
    }
}

struct setup {
    bool keeps_last, is_sink, is_behind, needs_successor, has_open_input;
};

static void note(void *ctx, const struct anomaly *a)
{
    buffer_printf(ctx, "%s %.*s;", anomaly_name(a->kind), STR_ARG(a->id));
}

/* The input has the keys a to d. A question mark in `wanted` stands for a doubt. */
static void expect(struct setup s, const char *reference, const char *output, const char *wanted,
                   int64_t missing)
{
    struct buffer seen;
    struct verdict_core core = {.identity = BY_KEY,
                                .on_anomaly = note,
                                .ctx = &seen,
                                .has_caught_up = !s.is_behind,
                                .needs_successor = s.needs_successor,
                                .has_reference = true,
                                .input.has_open_transaction = s.has_open_input};
    struct reference r;
    struct comparison c;
    json_t *doubts = json_array();

    buffer_init(&seen, 1000);
    verdict_core_init(&core);
    for (int i = 0; i < 4; i++)
        verdict_core_on_input(&core, 0,
                              &(struct record){.offset = i,
                                               .key = bytes_of((struct str){&"abcd"[i], 1}),
                                               .value = BYTES_NULL},
                              false);
    reference_init(&r, s.keeps_last, s.is_sink);
    play(reference, &r, NULL);
    comparison_init(&c, &core, &r);
    play(output, NULL, &c);
    comparison_end(&c);
    comparison_explain(&c, doubts);
    buffer_add_text(&seen, json_array_size(doubts) > 0 ? "?" : "");
    assert_text(seen.size > 0 ? buffer_str(&seen) : STR_EMPTY, wanted);
    assert_int_equal(core.missing, missing);
    json_decref(doubts);
    comparison_deinit(&c);
    reference_deinit(&r);
    verdict_core_deinit(&core);
    buffer_deinit(&seen);
}

static void records_are_a_multiset(UNUSED void **state)
{
    struct setup s = {0};

    expect(s, "a=1 a=1 b =2", "b =2 / a=1 a=1", "", 0);
    expect(s, "a=1 a=1 a=1 b=2", "a=1 b=2 b=2", "repeated b;lost a;lost a;", 2);
    expect(s, "a=1 b=2", "a=2 b=2", "wrong a;lost a;", 1);
    expect(s, "a", "a=", "wrong a;lost a;", 1);
    expect(s, "a=1", "", "lost a;", 1);
}

static void only_the_last_value_of_a_key_counts(UNUSED void **state)
{
    struct setup s = {.keeps_last = true};

    expect(s, "a=1 a=3 b=1 b", "c=1 a=2 a=3 a=3 c", "", 0);
    expect(s, "a=1 a=3", "a=3 a=1", "wrong a;", 1);
    expect(s, "a=1 b=1 b", "a=1 a b=1", "lost a;wrong b;", 2);
    expect(s, "a=1", "a=1 / a=2", "?", 1);
    expect(s, "a=1", "a=1 =2", "?", 0);
}

/* LV4 */
static void what_can_still_change_is_no_anomaly(UNUSED void **state)
{
    expect((struct setup){.is_behind = true}, "a=1 b=1", "a=1 a=1 c=1", "repeated a;wrong c;", 1);
    expect((struct setup){.is_behind = true, .keeps_last = true}, "a=3 b=1", "a=1 c=1", "", 3);
    expect((struct setup){.is_behind = true, .is_sink = true}, "a=3 b=1", "a=2 b=1 b=1", "", 1);
    expect((struct setup){.is_sink = true}, "a=3 b=1", "a=2 b=1 b=1", "wrong a;repeated b;lost a;",
           1);
    expect((struct setup){.has_open_input = true}, "a=1", "a=1 x=1", "?", 0);
    expect((struct setup){.needs_successor = true}, "a=1 c=1 d=1", "c=1", "lost a;?", 2);
    expect((struct setup){.needs_successor = true}, "a=1 x=1", "a=1", "lost x;", 1);
    expect((struct setup){.needs_successor = true, .keeps_last = true}, "a=2 b=1", "a=1",
           "wrong a;?", 2);
}

static void two_runs_say_where_they_differ(UNUSED void **state)
{
    static const struct {
        bool keeps_last;
        const char *first, *second, *words;
    } cases[] = {
        {false, "a=1 b=2", "b=2 a=1", NULL},
        {true, "a=1 a=2 b=1 b", "a=2", NULL},
        {false, "a={\"n\":1,\"x\":{\"t\":1}}",
         "a={\"n\":2,\"x\":{\"t\":3}} a={\"n\":1,\"x\":{\"t\":2}}", "--ignore-field x.t;"},
        {true, "a={\"n\":1}", "a={\"n\":1,\"t\":2}", "--ignore-field t;"},
        {false, "a=x|1|y", "a=x|2|y", "--ignore-field 2;"},
        {false, "a=1", "a=1 a=1", "the value 1 (1 copy), and the other has 2"},
        {false, "a=1", "a=1 b=2", "the key \"b\" with the value 2, which the other lacks"},
        {true, "a=1 a b=1", "a=1 b=2", "the value 1, and the other has 2"},
        {true, "a=1 a", "a=1", "which the other lacks"},
    };

    for (size_t i = 0; i < ARRAY_COUNT(cases); i++) {
        struct reference first, second;

        reference_init(&first, cases[i].keeps_last, false);
        reference_init(&second, cases[i].keeps_last, false);
        play(cases[i].first, &first, NULL);
        play(cases[i].second, &second, NULL);

        json_t *difference = reference_difference(&first, &second);
        const char *text = difference != NULL ? json_string_value(difference) : "no difference";

        if (strstr(text, cases[i].words != NULL ? cases[i].words : "no difference") == NULL)
            fail_msg("case %zu gives %s", i, text);
        json_decref(difference);
        reference_deinit(&second);
        reference_deinit(&first);
    }
}

static void an_output_over_the_limit_proves_nothing(UNUSED void **state)
{
    struct verdict_core core = {.has_caught_up = true, .has_reference = true};
    struct reference r;
    struct comparison c;
    json_t *doubts = json_array();

    verdict_core_init(&core);
    reference_init(&r, false, false);
    play("a=1", &r, NULL);
    comparison_init(&c, &core, &r);
    c.actual.bytes = REFERENCE_BYTES_MAX;
    play("a=1", NULL, &c);
    comparison_end(&c);
    comparison_explain(&c, doubts);
    assert_int_equal(core.counts[ANOMALY_LOST], 0);
    assert_non_null(strstr(json_string_value(json_array_get(doubts, 0)), "256 MiB"));
    json_decref(doubts);
    comparison_deinit(&c);
    reference_deinit(&r);
    verdict_core_deinit(&core);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_line_has_one_form_and_a_key),
        cmocka_unit_test(a_record_keeps_its_nulls_and_its_binary),
        cmocka_unit_test(records_are_a_multiset),
        cmocka_unit_test(only_the_last_value_of_a_key_counts),
        cmocka_unit_test(what_can_still_change_is_no_anomaly),
        cmocka_unit_test(two_runs_say_where_they_differ),
        cmocka_unit_test(an_output_over_the_limit_proves_nothing),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
