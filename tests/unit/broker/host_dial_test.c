/* The host cache and the dial, with a manual clock. An address is one letter. */
#include "broker/os/host_dial.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

#include <cmocka.h>

#define DEADLINE_NS (2 * HOST_SECOND_NS)

struct fixture {
    struct host_cache cache;
    struct host_name *name;
    struct host_dial dial;
    uint64_t now_ns;
};

/* Ends the queued lookup. "" is a failure, and NULL means that the name does not exist. */
static void answer(struct fixture *f, const char *letters)
{
    struct host_address addresses[8] = {0};
    struct host_answer a = {.addresses = addresses, .is_missing = letters == NULL};

    for (; letters != NULL && letters[a.count] != '\0'; a.count++)
        addresses[a.count].text[0] = letters[a.count];
    assert_ptr_equal(host_cache_next_lookup(&f->cache), f->name);
    host_cache_on_answer(&f->cache, f->name, &a, f->now_ns);
}

static void begin(struct fixture *f)
{
    host_dial_begin(&f->dial, &f->cache, f->name, f->now_ns + DEADLINE_NS, f->now_ns);
}

/* With ERR_AGAIN, the address stays silent. */
static void tries(struct fixture *f, const char *address, enum err result)
{
    assert_int_equal(host_dial_poll(&f->dial, f->now_ns).action, HOST_DIAL_CONNECT);
    assert_string_equal(f->dial.address.text, address);
    if (result != ERR_AGAIN)
        host_dial_on_result(&f->dial, result);
}

static void waits(struct fixture *f, uint64_t ns)
{
    struct host_dial_step step = host_dial_poll(&f->dial, f->now_ns);

    assert_int_equal(step.action, HOST_DIAL_WAIT);
    assert_int_equal(step.wake_ns, f->now_ns + ns);
    f->now_ns += ns;
}

static void ends(struct fixture *f, enum err e)
{
    struct host_dial_step step = host_dial_poll(&f->dial, f->now_ns);

    assert_int_equal(step.action, HOST_DIAL_END);
    assert_int_equal(step.err, e);
}

/* The name has the address "a". */
static int set_up(void **state)
{
    struct fixture *f = *state = xcalloc(1, sizeof *f);

    host_cache_init(&f->cache, 1);
    f->name = host_cache_acquire(&f->cache, "host", false);
    host_cache_refresh(&f->cache, f->name, 0);
    answer(f, "a");
    return 0;
}

static int tear_down(void **state)
{
    struct fixture *f = *state;

    host_cache_deinit(&f->cache);
    free(f);
    return 0;
}

/* Asks for many names, and returns how many lookups begin. */
static int flood(struct fixture *f, enum host_urgency urgency)
{
    int begun = 0;

    for (int i = 0; i < 2 * HOST_NAMES_MAX; i++) {
        char text[32];

        (void)snprintf(text, sizeof text, "host%d", i);

        struct host_name *n = host_cache_acquire(&f->cache, text, false);

        host_cache_ask(&f->cache, n, urgency, f->now_ns);
        host_cache_release(n);
        begun += host_cache_next_lookup(&f->cache) != NULL;
    }
    return begun;
}

static void a_silent_name_server_costs_one_grace_period(void **state)
{
    struct fixture *f = *state;

    begin(f);
    tries(f, "a", ERR_REFUSED);
    waits(f, HOST_DIAL_GRACE_NS);
    ends(f, ERR_REFUSED);
    begin(f);
    tries(f, "a", ERR_NONE);
    ends(f, ERR_NONE);
}

static void an_unknown_name_waits_for_its_lookup(void **state)
{
    struct fixture *f = *state;

    f->name = host_cache_acquire(&f->cache, "new", false);
    begin(f);
    waits(f, DEADLINE_NS);
    ends(f, ERR_TIMED_OUT);
    begin(f);
    answer(f, "");
    ends(f, ERR_CLOSED);
}

static void a_new_address_replaces_the_old_one_whatever_that_does(void **state)
{
    struct fixture *f = *state;

    begin(f);
    tries(f, "a", ERR_NONE);
    answer(f, "b");
    tries(f, "b", ERR_NONE);
    ends(f, ERR_NONE);
    begin(f);
    tries(f, "b", ERR_AGAIN);
    answer(f, "c");
    tries(f, "c", ERR_REFUSED);
    ends(f, ERR_REFUSED);
    begin(f);
    tries(f, "c", ERR_REFUSED);
    answer(f, "d");
    tries(f, "d", ERR_CLOSED);
    ends(f, ERR_CLOSED);
}

static void a_failed_lookup_is_repeated_while_the_address_is_silent(void **state)
{
    struct fixture *f = *state;

    begin(f);
    tries(f, "a", ERR_AGAIN);
    answer(f, NULL);
    waits(f, HOST_DIAL_RETRY_NS);
    (void)host_dial_poll(&f->dial, f->now_ns);
    answer(f, "b");
    tries(f, "b", ERR_NONE);
}

static void the_last_good_address_comes_first_until_callers_keep_returning(void **state)
{
    struct fixture *f = *state;

    begin(f);
    tries(f, "a", ERR_AGAIN);
    answer(f, "ab");
    waits(f, DEADLINE_NS / 2);
    for (int i = 0; i < 4; i++) {
        tries(f, "b", ERR_NONE);
        ends(f, ERR_NONE);
        begin(f);
        answer(f, "ab");
    }
    tries(f, "a", ERR_NONE);
}

static void a_refusal_counts_only_if_every_usable_address_refuses(void **state)
{
    struct fixture *f = *state;

    begin(f);
    answer(f, "ab");
    tries(f, "a", ERR_NOT_FOUND);
    tries(f, "b", ERR_REFUSED);
    ends(f, ERR_REFUSED);
    begin(f);
    answer(f, "ab");
    tries(f, "a", ERR_CLOSED);
    tries(f, "b", ERR_REFUSED);
    ends(f, ERR_CLOSED);
}

static void a_late_answer_ends_a_connection_but_not_the_next_one(void **state)
{
    struct fixture *f = *state;

    begin(f);
    tries(f, "a", ERR_NONE);
    answer(f, "");
    ends(f, ERR_NONE);
    f->now_ns += HOST_DIAL_RETRY_NS;
    assert_int_equal(host_dial_review(&f->dial, f->now_ns), HOST_DIAL_UNCONFIRMED);
    answer(f, "b");
    assert_int_equal(host_dial_review(&f->dial, f->now_ns), HOST_DIAL_MOVED);
    begin(f);
    tries(f, "b", ERR_NONE);
    waits(f, HOST_DIAL_GRACE_NS);
    ends(f, ERR_NONE);
    answer(f, "c");
    assert_int_equal(host_dial_review(&f->dial, f->now_ns), HOST_DIAL_CONFIRMED);
}

static void only_a_name_that_stays_missing_loses_its_addresses(void **state)
{
    struct fixture *f = *state;

    for (int i = 0; i < 4; i++) {
        assert_int_equal(f->name->count, 1);
        f->now_ns += HOST_MISSING_NS;
        begin(f);
        answer(f, i < 2 ? "" : NULL);
    }
    ends(f, ERR_CLOSED);
}

static void a_refresh_comes_sooner_after_a_failure(void **state)
{
    struct fixture *f = *state;

    f->now_ns = HOST_REFRESH_NS;
    host_cache_refresh(&f->cache, f->name, f->now_ns - 1);
    assert_false(f->name->is_pending);
    host_cache_refresh(&f->cache, f->name, f->now_ns);
    answer(f, "");
    host_cache_refresh(&f->cache, f->name, f->now_ns + HOST_SECOND_NS);
    assert_true(f->name->is_pending);
}

static void names_and_lookups_are_bounded(void **state)
{
    struct fixture *f = *state;

    assert_int_equal(flood(f, HOST_BACKGROUND), HOST_BACKGROUND_LOOKUPS_MAX);
    host_cache_ask(&f->cache, f->name, HOST_BACKGROUND, 0);
    begin(f);
    answer(f, "b");
    assert_int_equal(flood(f, HOST_URGENT), HOST_LOOKUPS_MAX - HOST_BACKGROUND_LOOKUPS_MAX);
    assert_int_equal(f->cache.names.count, HOST_NAMES_MAX);
    tries(f, "b", ERR_NONE);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(a_silent_name_server_costs_one_grace_period, set_up,
                                        tear_down),
        cmocka_unit_test_setup_teardown(an_unknown_name_waits_for_its_lookup, set_up, tear_down),
        cmocka_unit_test_setup_teardown(a_new_address_replaces_the_old_one_whatever_that_does,
                                        set_up, tear_down),
        cmocka_unit_test_setup_teardown(a_failed_lookup_is_repeated_while_the_address_is_silent,
                                        set_up, tear_down),
        cmocka_unit_test_setup_teardown(
            the_last_good_address_comes_first_until_callers_keep_returning, set_up, tear_down),
        cmocka_unit_test_setup_teardown(a_refusal_counts_only_if_every_usable_address_refuses,
                                        set_up, tear_down),
        cmocka_unit_test_setup_teardown(a_late_answer_ends_a_connection_but_not_the_next_one,
                                        set_up, tear_down),
        cmocka_unit_test_setup_teardown(only_a_name_that_stays_missing_loses_its_addresses, set_up,
                                        tear_down),
        cmocka_unit_test_setup_teardown(a_refresh_comes_sooner_after_a_failure, set_up, tear_down),
        cmocka_unit_test_setup_teardown(names_and_lookups_are_bounded, set_up, tear_down),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
