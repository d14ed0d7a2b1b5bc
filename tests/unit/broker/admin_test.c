/* tests/unit/broker/admin_test.c -- the parts of the admin commands that need no cluster. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdlib.h>

#include <cmocka.h>

#include "broker/cli/record_text.h"
#include "broker/client/fetched.h"
#include "broker/client/producer.h"
#include "broker/client/router.h"
#include "broker/commands/commands.h"
#include "broker/os/lines.h"
#include "broker/text/units.h"
#include "broker/text/words.h"

/* ---- options ---- */

/* Splits at spaces, except within single quotes, and stops at a pipe or a redirection. */
static int split_words(char *text, char *words[32])
{
    int count = 0;

    while (*text != '\0' && strchr("|<>#", *text) == NULL && count < 32) {
        bool is_quoted = *text == '\'';

        words[count++] = text += is_quoted;
        text += strcspn(text, is_quoted ? "'" : " ");
        if (*text != '\0')
            *text++ = '\0';
        text += strspn(text, " \\");
    }
    return count;
}

/* Returns the message, or the operands and flags that were understood. */
static bool parse(const char *line, struct errmsg *out)
{
    char *text = xstrdup(line), *words[32];
    int count = split_words(text, words);
    struct cli_options o;
    struct arena arena;

    arena_init(&arena, 1 << 20);

    bool ok = count > 0 &&
              cli_options_parse(commands_find(words[0]), count - 1, words + 1, &arena, &o, out);

    if (ok) {
        struct str all = STR_EMPTY;

        for (int i = 0; i < o.operand_count; i++)
            all = arena_printf(&arena, "%s[%s]", all.ptr, o.operands[i]);
        for (int i = 0; i < o.given_count; i++)
            all =
                arena_printf(&arena, "%s %s=%s", all.ptr, o.given[i].flag->name, o.given[i].value);
        errmsg_set(out, "%s", all.ptr);
    }
    arena_deinit(&arena);
    free(text);
    return ok;
}

static void command_lines_are_understood_or_explained(void **state)
{
    static const char *const cases[][2] = {
        {"topic --json create a -p3 --replicas=2 b",
         "[a][b] --json= --partitions=3 --replication-factor=2"},
        {"topic delete --topic a -- --yes", "[a][--yes]"},
        {"group reset g --shift-by -5", "[g] --shift-by=-5"},
        {"produce t -z ZSTD", "[t] --compression=zstd"},
        {"topic --list", "there is no subcommand --list; did you mean list?"},
        {"topic list -bootstrap x", "there is no option -bootstrap; did you mean --bootstrap?"},
        {"user create a --pasword=secret",
         "there is no option --pasword; did you mean --password?"},
        {"topic create a --partitions --json", "--partitions needs a value"},
        {"topic create a -p 1 -p 2", "--partitions is given twice with different values"},
        {"topic create a -r 0",
         "--replication-factor: found \"0\", expected a whole number from 1 to 32767"},
        {"topic delete a --yes=no", "--yes takes no value"},
        {"topic delete a --yes --dry-run", "--yes and --dry-run exclude each other"},
        {"server --port=1 --config=a --port 2 b", "[b] --port=1 --config=a --port=2"},
        {"server --json", "there is no option --json; --help lists the options"},
        {"server --ssl.key.password:secret",
         "there is no option --ssl.key.password; --help lists the options"},
        {"format -t=-id -c a -s", " --cluster-id=-id --config=a --standalone="},
        {"verify --depe data", "there is no option --depe; did you mean --deep?"},
        {"produce", "an argument is missing; expected TOPIC"},
        {"topic delete-records a b", "\"b\" is one argument too many; expected TOPIC"},
    };
    struct errmsg result;

    (void)state;
    for (size_t i = 0; i < ARRAY_COUNT(cases); i++) {
        (void)parse(cases[i][0], &result);
        assert_string_equal(result.text, cases[i][1]);
    }
}

static void every_example_of_the_help_is_accepted(void **state)
{
    (void)state;
    for (size_t i = 0; commands_all[i] != NULL; i++) {
        for (const struct cli_action *x = commands_all[i]->actions; x->run != NULL; x++) {
            assert_non_null(strstr(x->examples, "fluxmq "));
            for (const char *at = x->examples; (at = strstr(at, "fluxmq ")) != NULL; at++) {
                char *line = strndup(at + strlen("fluxmq "), strcspn(at, "\n") - strlen("fluxmq "));
                struct errmsg why;

                if (!parse(line, &why))
                    fail_msg("%s: %s", line, why.text);
                free(line);
            }
        }
    }
}

/* ---- text ---- */

static void only_a_near_choice_is_suggested(void **state)
{
    static const char *const cases[][2] = {{"ordres", "; did you mean orders?"},
                                           {"ORDERS", "; did you mean orders?"},
                                           {"pay", "; did you mean payments?"},
                                           {"users", ""},
                                           {"x", ""},
                                           {"", ""}};

    (void)state;
    for (size_t i = 0; i < ARRAY_COUNT(cases); i++) {
        struct nearest n = {.typed = str_from(cases[i][0])};

        nearest_offer_words(&n, "orders-eu orders payments t");
        assert_string_equal(nearest_hint(&n), cases[i][1]);
    }
}

static void times_and_sizes_are_parsed(void **state)
{
    static const struct {
        const char *text;
        int64_t ms; /* -1: refused */
    } times[] = {{"2026-01-31", 1769817600000},
                 {"2026-01-31T12:00:00.5Z", 1769860800500},
                 {"2026-01-31 13:30+01:30", 1769860800000},
                 {"1769860800000", 1769860800000},
                 {"@1769860800", 1769860800000},
                 {"0", 0},
                 {"1769860800", -1},
                 {"1769860800000000", -1},
                 {"20260131", -1},
                 {"@1769860800000", -1},
                 {"1h30m", 4600000},
                 {"2026-02-30", -1},
                 {"2026-01-31T24:00", -1},
                 {"2026-01-31T12:00 UTC", -1},
                 {"9999999999999999d", -1},
                 {"-2", -1},
                 {"", -1}};
    int64_t value;

    (void)state;
    for (size_t i = 0; i < ARRAY_COUNT(times); i++)
        assert_int_equal(units_parse_time(str_from(times[i].text), 10000000, &value) ? value : -1,
                         times[i].ms);
    assert_true(units_parse_bytes(STR_LIT("10MB"), &value) && value == 10000000);
    assert_true(units_parse_bytes(STR_LIT("10mib"), &value) && value == 10 << 20);
    assert_false(units_parse_bytes(STR_LIT("1.5M"), &value));
    assert_false(units_parse_duration(STR_LIT("10"), &value));
}

/* ---- lines ---- */

/* The input arrives in one piece, and then byte by byte (LN5). */
static void assert_lines(struct str input, bool is_raw, const char *expected)
{
    for (int32_t piece = MAX(input.len, 1), pass = 0; pass < 2; pass++, piece = 1) {
        struct lines l = {.is_raw = is_raw, .line_bytes_max = 8};
        enum lines_result result;
        char all[128] = "";
        struct str line;

        for (int32_t at = 0; (result = lines_next(&l, &line)) <= LINES_MORE;) {
            if (result == LINES_LINE) {
                (void)snprintf(all + strlen(all), 32, "[%.*s]", STR_ARG(line));
            } else if (at < input.len) {
                lines_feed(&l, input.ptr + at, (size_t)piece);
                at += piece;
            } else {
                lines_end(&l);
            }
        }
        (void)snprintf(all + strlen(all), 32, "%s",
                       result == LINES_END       ? ""
                       : result == LINES_DAMAGED ? "damaged"
                                                 : "too long");
        assert_string_equal(all, expected);
        lines_deinit(&l);
    }
}

static void lines_are_split_as_editors_save_them(void **state)
{
    (void)state;
    assert_lines(STR_EMPTY, false, "");
    assert_lines(STR_LIT("a\n\nb"), false, "[a][][b]");
    assert_lines(STR_LIT("\xef\xbb\xbfx\r\ny\r\n"), false, "[x][y]");
    assert_lines(STR_LIT("a\rb\r"), false, "[a][b]");
    assert_lines(STR_LIT("a\nb\rc\n"), false, "[a][b\rc]");
    assert_lines(STR_LIT("\xef\xbb"), false, "[\xef\xbb]");
    assert_lines(STR_LIT("\xff\xfe\xe4\0\r\0\n\0\x3d\xd8\0\xde"), false,
                 "[\xc3\xa4][\xf0\x9f\x98\x80]");
    assert_lines(STR_LIT("\xfe\xff\0x\0\n\xd8\x3d\0y"), false, "[x]damaged");
    assert_lines(STR_LIT("\xef\xbb\xbfx\r\n"), true, "[\xef\xbb\xbfx\r]");
    assert_lines(STR_LIT("12345678\r\n123456789\n"), false, "[12345678]too long");
}

/* ---- records ---- */

static void wrong_json_records_are_refused(void **state)
{
    static const char *const wrong[] = {"{\"vaule\":\"x\"}",
                                        "{\"value\":\"x\",\"Key\":\"k\"}",
                                        "{\"value\":7}",
                                        "{\"value\":\"!!!!\",\"value_encoding\":\"base64\"}",
                                        "{\"value\":null,\"headers\":[{\"value\":\"x\"}]}",
                                        "{\"value\":null,\"timestamp\":\"now\"}",
                                        "[]"};
    struct outgoing_record r;
    struct errmsg why;
    struct arena arena;

    (void)state;
    arena_init(&arena, 1 << 20);
    for (size_t i = 0; i < ARRAY_COUNT(wrong); i++)
        assert_false(record_text_read_json(str_from(wrong[i]), &arena, &r, &why));
    assert_true(record_text_read_json(STR_LIT("{\"value\":\"/w==\",\"value_encoding\":\"base64\"}"),
                                      &arena, &r, &why));
    assert_true(r.key.len == -1 && r.value.len == 1 && r.value.ptr[0] == 0xff);
    assert_false(record_text_check_format("%v%", &why));
    arena_deinit(&arena);
}

/* The hashes are those that Utils.murmur2() of Kafka's Java client returns. */
static void keys_are_partitioned_as_in_java(void **state)
{
    static const struct {
        const char *key;
        int32_t hash;
    } cases[] = {{"21", -973932308},
                 {"foobar", -790332482},
                 {"abc", 479470107},
                 {"a-little-bit-long-string", -985981536}};

    (void)state;
    for (size_t i = 0; i < ARRAY_COUNT(cases); i++) {
        struct bytes key = {(const uint8_t *)cases[i].key, (int32_t)strlen(cases[i].key)};

        assert_int_equal(producer_partition_of(key, INT32_MAX), cases[i].hash & INT32_MAX);
    }
}

static bool note_offset(void *ctx, const struct record *r)
{
    *(unsigned *)ctx |= 1u << r->offset;
    return true;
}

/* Producer 7 aborts the offsets 0 and 1, and later commits 6 and 7. Each batch has two records. */
static void a_walk_hides_aborted_records_and_stops_at_the_end(void **state)
{
    static const int16_t kinds[] = {RECORD_BATCH_TRANSACTIONAL, 0,
                                    RECORD_BATCH_TRANSACTIONAL | RECORD_BATCH_CONTROL,
                                    RECORD_BATCH_TRANSACTIONAL, 0};
    uint8_t bytes[1024], *end = bytes;

    (void)state;
    for (size_t i = 0; i < ARRAY_COUNT(kinds); i++) {
        struct record_batch_builder b;
        struct iobuf *batch;

        record_batch_builder_init(&b, (int64_t)i * 2);
        b.attributes = kinds[i];
        b.producer_id = 7;
        record_batch_builder_add(&b, 0, BYTES_NULL, BYTES_NULL, NULL, 0);
        record_batch_builder_add(&b, 0, BYTES_NULL, BYTES_NULL, NULL, 0);
        assert_int_equal(record_batch_builder_finish(&b, &batch), ERR_NONE);
        end = mempcpy(end, batch->ptr, batch->len);
        iobuf_unref(batch);
        record_batch_builder_deinit(&b);
    }

    struct fetch_response_aborted_transaction aborted = {.producer_id = 7, .first_offset = 0};
    struct fetch_response_partition_data p = {.aborted_transactions = {&aborted, 1},
                                              .records = {bytes, (int32_t)(end - bytes) - 1, NULL}};
    int64_t position = 0;
    unsigned seen = 0;

    assert_int_equal(fetched_walk(&p, &position, INT64_MAX, note_offset, &seen), ERR_NONE);
    assert_true(seen == 0xcc && position == 8); /* the last batch is truncated */
    position = 3;
    seen = 0;
    assert_int_equal(fetched_walk(&p, &position, 7, note_offset, &seen), ERR_NONE);
    assert_true(seen == 0x48 && position == 7);
    bytes[RECORD_BATCH_HEADER_SIZE] ^= 1;
    position = 0;
    assert_int_equal(fetched_walk(&p, &position, 7, note_offset, &seen), ERR_CORRUPT_MESSAGE);
}

static void a_nested_error_code_is_found_with_its_message(void **state)
{
    struct create_topics_response_creatable_topic_result topics[2] = {
        [1] = {.error_code = ERR_INVALID_CONFIG, .error_message = STR_LIT("why")}};
    struct create_topics_response r = {.topics = {topics, 2}};
    struct str message;

    (void)state;
    assert_int_equal(admin_first_error(API_CREATE_TOPICS, &r, &message), ERR_INVALID_CONFIG);
    assert_true(str_eq_lit(message, "why"));
    r.topics.n = 1;
    assert_int_equal(admin_first_error(API_CREATE_TOPICS, &r, &message), ERR_NONE);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(command_lines_are_understood_or_explained),
        cmocka_unit_test(every_example_of_the_help_is_accepted),
        cmocka_unit_test(only_a_near_choice_is_suggested),
        cmocka_unit_test(times_and_sizes_are_parsed),
        cmocka_unit_test(lines_are_split_as_editors_save_them),
        cmocka_unit_test(wrong_json_records_are_refused),
        cmocka_unit_test(keys_are_partitioned_as_in_java),
        cmocka_unit_test(a_walk_hides_aborted_records_and_stops_at_the_end),
        cmocka_unit_test(a_nested_error_code_is_found_with_its_message),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
