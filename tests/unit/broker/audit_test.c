/* The audit log's invariants AU1 to AU3 (broker/security/audit.h). */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>

#include <cmocka.h>

#include "broker/security/audit.h"
#include "tests/support/c/test_env.h"

struct fixture {
    struct test_env t;
    struct audit *audit;
    char *text;
    size_t size;
    size_t room; /* the disk takes this many more bytes */
};

static size_t collect(void *ctx, const char *lines, size_t size)
{
    struct fixture *f = ctx;

    size = MIN(size, f->room);
    f->room -= size;
    f->text = xrealloc(f->text, f->size + size + 1);
    memcpy(f->text + f->size, lines, size);
    f->size += size;
    f->text[f->size] = '\0';
    return size;
}

static int set_up(void **state)
{
    struct fixture *f = xcalloc(1, sizeof *f);
    struct audit_options o = {.env = &f->t.env, .write = collect, .ctx = f};
    struct errmsg why;

    test_env_init(&f->t);
    f->text = xcalloc(1, 1);
    f->room = SIZE_MAX;
    assert_int_equal(audit_new(&o, &f->audit, &why), ERR_NONE);
    *state = f;
    return 0;
}

static int tear_down(void **state)
{
    struct fixture *f = *state;

    audit_free(f->audit);
    test_env_deinit(&f->t);
    free(f->text);
    free(f);
    return 0;
}

static void pass_seconds(struct fixture *f, int seconds)
{
    for (int i = 0; i < seconds; i++) {
        test_env_advance_ms(&f->t, 1000);
        test_env_run(&f->t);
    }
}

static void record(struct fixture *f, enum audit_kind kind, const char *principal,
                   const char *address, const char *topic)
{
    audit_record(f->audit, &(struct audit_event){.kind = kind,
                                                 .principal = str_from(principal),
                                                 .address = address,
                                                 .operation = "Read",
                                                 .resource_type = "Topic",
                                                 .resource_name = str_from(topic)});
}

/* The number of lines that contain `part`; their counts are added up in *events. */
static long lines_with(const struct fixture *f, const char *part, long *events)
{
    const char *end = f->text + f->size;
    long lines = 0;

    *events = 0;
    for (const char *line = f->text; line < end;) {
        const char *next = memchr(line, '\n', (size_t)(end - line));

        assert_non_null(next);
        assert_memory_equal(line, "{\"time\":\"", 9);
        if (memmem(line, (size_t)(next - line), part, strlen(part)) != NULL) {
            const char *count = memrchr(line, ':', (size_t)(next - line));
            int64_t n = 0;

            assert_true(parse_int64((struct str){count + 1, (int32_t)(next - count - 2)}, &n));
            lines++;
            *events += n;
        }
        line = next + 1;
    }
    return lines;
}

static void a_denial_is_written_at_once_and_its_repeats_are_counted(void **state)
{
    struct fixture *f = *state;
    long events;

    for (int i = 0; i < 1000; i++)
        record(f, AUDIT_DENIED, "User:alice", "192.0.2.1", "orders");
    test_env_run(&f->t);
    assert_string_equal(strstr(f->text, "\"event\""),
                        "\"event\":\"denied\",\"principal\":\"User:alice\",\"address\":"
                        "\"192.0.2.1\",\"operation\":\"Read\",\"resource_type\":\"Topic\","
                        "\"resource_name\":\"orders\",\"count\":1}\n");
    pass_seconds(f, 10);
    assert_int_equal(lines_with(f, "orders", &events), 2);
    assert_int_equal(events, 1000);
}

static void each_change_has_a_line(void **state)
{
    struct fixture *f = *state;
    long events;

    for (int i = 0; i < 500; i++)
        record(f, AUDIT_CHANGE, "User:admin", "192.0.2.1", "orders");
    test_env_run(&f->t);
    assert_int_equal(lines_with(f, "\"result\":\"OK\"", &events), 500);
}

/* A client needs no right to have a change refused, for example by naming a topic twice. */
static void refused_changes_do_not_hide_a_real_one(void **state)
{
    struct fixture *f = *state;
    char name[400];
    long events;

    for (int i = 0; i < 40000; i++) {
        (void)snprintf(name, sizeof name, "%390d", i);
        audit_record(f->audit, &(struct audit_event){.kind = AUDIT_CHANGE,
                                                     .principal = STR_LIT("User:mallory"),
                                                     .resource_name = str_from(name),
                                                     .result = ERR_INVALID_REQUEST});
    }
    record(f, AUDIT_CHANGE, "User:admin", "192.0.2.1", name);
    pass_seconds(f, 11);
    assert_int_equal(lines_with(f, "\"result\":\"OK\"", &events), 1);
    assert_int_equal(lines_with(f, "User:mallory", &events), AUDIT_DETAILS_PER_SOURCE_MAX + 1);
    assert_int_equal(events, 40000);
}

static void a_flood_does_not_hide_another_client(void **state)
{
    struct fixture *f = *state;
    char name[32];
    long events;

    for (int i = 0; i < 10000; i++) {
        (void)snprintf(name, sizeof name, "User:%d", i);
        record(f, AUDIT_DENIED, "User:mallory", "192.0.2.1", name);
        record(f, AUDIT_AUTHENTICATION_FAILED, name, "192.0.2.2", "");
    }
    record(f, AUDIT_DENIED, "User:alice", "192.0.2.1", "payroll");
    pass_seconds(f, 10);
    assert_int_equal(lines_with(f, "payroll", &events), 1);
    assert_int_equal(lines_with(f, "mallory", &events), AUDIT_DETAILS_PER_SOURCE_MAX + 1);
    assert_int_equal(events, 10000);
    assert_int_equal(lines_with(f, "192.0.2.2", &events), AUDIT_DETAILS_PER_SOURCE_MAX + 1);
    assert_int_equal(events, 10000);
}

static void events_from_more_addresses_than_the_limit_are_counted(void **state)
{
    struct fixture *f = *state;
    char address[32];
    long events;

    for (int i = 0; i < 3 * AUDIT_SOURCES_MAX; i++) {
        (void)snprintf(address, sizeof address, "2001:db8::%x", (unsigned)i);
        record(f, AUDIT_AUTHENTICATION_FAILED, "User:x", address, "");
    }
    pass_seconds(f, 10);
    assert_int_equal(lines_with(f, "authentication_failed", &events), AUDIT_SOURCES_MAX + 1);
    assert_int_equal(events, 3 * AUDIT_SOURCES_MAX);
}

static void a_full_disk_loses_details_but_no_count(void **state)
{
    struct fixture *f = *state;
    char name[400];
    long events;

    f->room = 50; /* it fills in the middle of a line */
    for (int i = 0; i < 40000; i++) {
        (void)snprintf(name, sizeof name, "%390d", i);
        record(f, AUDIT_CHANGE, "User:admin", "192.0.2.1", name);
        if (i % 1000 == 0)
            pass_seconds(f, 1);
    }
    pass_seconds(f, 10);
    f->room = SIZE_MAX;
    pass_seconds(f, 21);
    assert_true(f->size < AUDIT_PENDING_BYTES_MAX + 4096);
    assert_in_range(lines_with(f, "\"change\"", &events), 20000, 39999);
    assert_int_equal(events, 40000);
}

static void text_of_a_client_stays_inside_its_field(void **state)
{
    struct fixture *f = *state;
    char name[5000];

    record(f, AUDIT_DENIED, "User:a\"}\n{\"x\":\"\xff", "::1", "t");
    memset(name, '"', sizeof name - 1);
    name[sizeof name - 1] = '\0';
    record(f, AUDIT_DENIED, "User:b", "::1", name);
    audit_free(f->audit); /* it writes what is pending */
    f->audit = NULL;
    assert_non_null(strstr(f->text, "\"User:a\\\"}\\u000a{\\\"x\\\":\\\"\\\\xff\","));
    assert_non_null(strstr(f->text, "\\\"\\\"...\",\"count\":1}\n"));
}

int main(void)
{
#define TEST(name) cmocka_unit_test_setup_teardown(name, set_up, tear_down)
    const struct CMUnitTest tests[] = {
        TEST(a_denial_is_written_at_once_and_its_repeats_are_counted),
        TEST(each_change_has_a_line),
        TEST(refused_changes_do_not_hide_a_real_one),
        TEST(a_flood_does_not_hide_another_client),
        TEST(events_from_more_addresses_than_the_limit_are_counted),
        TEST(a_full_disk_loses_details_but_no_count),
        TEST(text_of_a_client_stays_inside_its_field),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
