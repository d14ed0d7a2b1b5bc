/* When protocol/base/slow_calls.h calls a disk slow. */
#include "protocol/base/slow_calls.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <cmocka.h>

#define S UINT64_C(1000000000)

static void a_pause_of_the_process_is_no_slow_disk(void **state)
{
    struct slow_calls s = {0};

    (void)state;
    for (uint64_t thread = 0; thread < 8; thread++)
        slow_calls_note(&s, 10 * S, 30 * S + thread, true);
    assert_int_equal(slow_calls_recent_ms(&s, 31 * S), 0);
}

static void repeated_slow_calls_are_remembered_for_five_seconds(void **state)
{
    struct slow_calls s = {0};

    (void)state;
    slow_calls_note(&s, 10 * S, 12 * S, true);
    slow_calls_note(&s, 12 * S, 14 * S, false);
    assert_int_equal(slow_calls_recent_ms(&s, 19 * S), 2000);
    assert_int_equal(slow_calls_recent_ms(&s, 20 * S), 0);
    slow_calls_note(&s, 20 * S, 22 * S, true);
    assert_int_equal(slow_calls_recent_ms(&s, 22 * S), 0);
}

/* A fast write proves nothing, because it may only have reached the page cache. */
static void only_a_fast_sync_shows_that_the_disk_works(void **state)
{
    struct slow_calls s = {0};

    (void)state;
    for (uint64_t i = 10; i < 13; i++) {
        assert_false(slow_calls_are_constant(&s));
        slow_calls_note(&s, i * S, i * S, false);
        slow_calls_note(&s, i * S, (i + 1) * S, true);
    }
    assert_true(slow_calls_are_constant(&s));
    slow_calls_note(&s, 13 * S, 13 * S, true);
    assert_false(slow_calls_are_constant(&s));
}

/* In every two seconds, a short call ends within a long one. */
static void calls_that_overlap_hide_no_slow_time(void **state)
{
    struct slow_calls s = {0};

    (void)state;
    for (uint64_t i = 10; i < 14; i += 2) {
        slow_calls_note(&s, i * S, i * S + S / 2, true);
        assert_false(slow_calls_are_constant(&s));
        for (int thread = 0; thread < 3; thread++)
            slow_calls_note(&s, i * S, (i + 2) * S, true);
    }
    assert_true(slow_calls_are_constant(&s));
}

static void only_the_time_after_a_fast_sync_counts(void **state)
{
    struct slow_calls s = {0};

    (void)state;
    slow_calls_note(&s, 10 * S, 11 * S, true);
    slow_calls_note(&s, 14 * S, 14 * S, true);
    slow_calls_note(&s, 11 * S, 15 * S, true);
    assert_false(slow_calls_are_constant(&s));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_pause_of_the_process_is_no_slow_disk),
        cmocka_unit_test(repeated_slow_calls_are_remembered_for_five_seconds),
        cmocka_unit_test(only_a_fast_sync_shows_that_the_disk_works),
        cmocka_unit_test(calls_that_overlap_hide_no_slow_time),
        cmocka_unit_test(only_the_time_after_a_fast_sync_counts),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
