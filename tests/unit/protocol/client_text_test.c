/* Text that a client chose stays valid, distinct and inert in responses, logs and metric labels. */
#include "protocol/wire/client_text.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdlib.h>
#include <cmocka.h>

#include "protocol/base/logger.h"
#include "protocol/base/metrics.h"
#include "protocol/base/utf8.h"
#include "tests/support/c/test_env.h"

#define MARKER "\xef\xb7\x90"

static void assert_wire_form(const char *text, const char *expected)
{
    char form[100] = "";
    struct client_text t = {.echoes = false};
    struct str back = {form, client_text_write(str_from(text), form)};
    struct arena a;

    arena_init(&a, 1 << 20);
    assert_string_equal(form, expected);
    assert_true(client_text_read(&t, &a, &back));
    assert_true(str_eq_lit(back, text));
    arena_deinit(&a);
}

/* T1, T2 */
static void wire_forms_are_valid_and_lead_back(void **state)
{
    (void)state;
    assert_wire_form("b\xc3\xbcro \xf0\x9f\x98\x80\n", "b\xc3\xbcro \xf0\x9f\x98\x80\n");
    assert_wire_form("b\xef\xbf\xbdro" MARKER "41", "b\xef\xbf\xbdro" MARKER "41");
    assert_wire_form("b\xfcro", "b" MARKER "FCro");
    assert_wire_form("\xc0\xaf", MARKER "C0" MARKER "AF");                 /* overlong */
    assert_wire_form("\xed\xa0\x80", MARKER "ED" MARKER "A0" MARKER "80"); /* a surrogate */
    assert_wire_form("x\xe2\x82", "x" MARKER "E2" MARKER "82");            /* truncated */
    assert_wire_form(MARKER "FC", MARKER "EF" MARKER "B7" MARKER "90FC");
}

/* T3 */
static void long_forms_are_shortened_and_stay_distinct(void **state)
{
    char *text = xmalloc(CLIENT_TEXT_MAX), first[300], second[300];
    struct str s = {text, CLIENT_TEXT_MAX};
    (void)state;

    memset(text, 0xfc, CLIENT_TEXT_MAX);
    assert_int_equal(client_text_write((struct str){text, CLIENT_TEXT_WHOLE_MAX}, NULL),
                     5 * CLIENT_TEXT_WHOLE_MAX);
    assert_true(client_text_write(s, NULL) < 300);

    struct str a = {first, client_text_write(s, first)};

    assert_true(client_text_shortens_to(s, a));
    text[CLIENT_TEXT_MAX - 1] = 'x';
    assert_false(str_eq(a, (struct str){second, client_text_write(s, second)}));
    assert_false(client_text_shortens_to(s, a));
    free(text);
}

/* T4 */
static void only_the_sender_gets_its_own_bytes_back(void **state)
{
    struct client_text sender = {.echoes = true}, other = {.echoes = true};
    struct str id = STR_LIT("b\xfcro"), listed = STR_LIT("b" MARKER "FCro");
    struct arena a;
    (void)state;

    arena_init(&a, 1 << 20);
    assert_true(client_text_read(&sender, &a, &id));
    assert_true(client_text_read(&other, &a, &listed));
    assert_true(client_text_is_verbatim(&sender, id));
    assert_false(client_text_is_verbatim(&sender, STR_LIT("b\xe4r")));
    assert_false(client_text_is_verbatim(&other, id));
    arena_deinit(&a);
}

static void assert_printed(const char *text, enum utf8_style style, const char *expected)
{
    char out[100];

    assert_true(utf8_escape(str_from(text), style, out, sizeof out));
    assert_string_equal(out, expected);
}

static void printable_forms_are_inert_and_distinct(void **state)
{
    (void)state;
    assert_printed("b\xc3\xbcro \"a\\b\"", UTF8_PLAIN, "b\xc3\xbcro \"a\\b\"");
    assert_printed("b\xfcro", UTF8_PLAIN, "b\\xfcro");
    assert_printed("b\\xfcro", UTF8_PLAIN, "b\\x5cxfcro");
    assert_printed("\n\x1b\xc2\x9b\xe2\x80\xa8", UTF8_PLAIN, "\\x0a\\x1b\\xc2\\x9b\\xe2\\x80\\xa8");
    assert_printed("\"\\\n\xfc", UTF8_QUOTED, "\\\"\\\\\\\\x0a\\\\xfc");
    assert_printed("\"\\\n\xc2\x9b\xfc", UTF8_JSON, "\\\"\\\\\\u000a\\u009b\\\\xfc");
}

static void lengths_are_counted_as_in_java(void **state)
{
    (void)state;
    assert_int_equal(utf8_java_length(STR_LIT("a\xc3\xa9\xe2\x82\xac\xf0\x9f\x98\x80\xff")), 6);
    assert_int_equal(utf8_java_length(STR_NULL), 0);
}

static void messages_are_truncated_between_characters(void **state)
{
    struct errmsg m;
    (void)state;

    for (int fits = 0; fits <= 3; fits++) {
        int padding = (int)sizeof m.text - 1 - fits;

        errmsg_set(&m, "%*s\xe2\x82\xac...", padding, "");
        assert_int_equal(strlen(m.text), fits == 3 ? padding + 3 : padding);
    }
}

static void keep_line(void *ctx, const char *line, size_t size)
{
    memcpy(ctx, line, size);
    ((char *)ctx)[size] = '\0';
}

/* Wherever the limit of a line falls, the message ends with a whole escape. */
static void a_long_json_line_stays_valid(void **state)
{
    char line[4096], quotes[3000] = "";
    struct logger l;
    struct test_env t;
    (void)state;

    test_env_init(&t);
    logger_init(&l, &t.env, LOG_INFO, true, keep_line, line);
    memset(quotes, '"', sizeof quotes - 1);
    for (int shift = 1; shift <= 2; shift++) {
        log_info(&l, "test", "\xfc%*s%s", shift, "", quotes);
        assert_non_null(strstr(line, "\"message\":\"\\\\xfc "));
        assert_string_equal(line + strlen(line) - 7, "\\\"\\\"\"}\n");
    }
    test_env_deinit(&t);
}

static void metric_labels_stay_distinct(void **state)
{
    char a[2 * METRIC_LABEL_MAX + 1], b[2 * METRIC_LABEL_MAX + 1], text[2000];
    struct str s = {text, sizeof text};
    (void)state;

    assert_string_equal(metric_label(STR_LIT("b\xc3\xbcro"), a), "b\xc3\xbcro");
    assert_string_equal(metric_label(STR_LIT("b\xfcro"), a), "b\\\\xfcro");
    memset(text, 'g', sizeof text);
    (void)metric_label(s, a);
    text[sizeof text - 1] = 'h';
    assert_string_not_equal(a, metric_label(s, b));
}

static void an_invalid_byte_is_found_at_every_position(UNUSED void **state)
{
    const struct client_text t = {0};
    char text[40];

    for (int32_t length = 0; length < (int32_t)sizeof text; length++) {
        for (int32_t at = 0; at <= length; at++) {
            memset(text, 'a', sizeof text);
            text[at] = '\xfc';
            assert_int_equal(client_text_is_verbatim(&t, (struct str){text, length}), at == length);
        }
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(wire_forms_are_valid_and_lead_back),
        cmocka_unit_test(long_forms_are_shortened_and_stay_distinct),
        cmocka_unit_test(only_the_sender_gets_its_own_bytes_back),
        cmocka_unit_test(printable_forms_are_inert_and_distinct),
        cmocka_unit_test(lengths_are_counted_as_in_java),
        cmocka_unit_test(messages_are_truncated_between_characters),
        cmocka_unit_test(a_long_json_line_stays_valid),
        cmocka_unit_test(an_invalid_byte_is_found_at_every_position),
        cmocka_unit_test(metric_labels_stay_distinct),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
