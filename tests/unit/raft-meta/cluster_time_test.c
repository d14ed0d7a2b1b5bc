/* Cluster time follows the leader's monotonic clock and no wall clock [H40]. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "raft-meta/image/cluster_time.h"

#define S      1000000000ULL
#define DAY_MS 86400000LL
#define FORMED 1750000000000LL

static void a_wrong_wall_clock_moves_nothing(void **state)
{
    struct cluster_time t = {0};

    (void)state;
    assert_int_equal(cluster_time_stamp(&t, 0, 5 * S, FORMED), FORMED);
    assert_int_equal(cluster_time_stamp(&t, FORMED, 6 * S, FORMED + 400 * DAY_MS), FORMED + 1000);
    assert_int_equal(cluster_time_stamp(&t, FORMED + 1000, 7 * S, 1), FORMED + 2000);
}

/* An earlier release has stored a time that is far ahead. */
static void time_goes_on_from_a_stored_time_in_the_future(void **state)
{
    const int64_t stored = FORMED + 400 * DAY_MS;
    struct cluster_time t = {0};

    (void)state;
    cluster_time_follow(&t, stored, 1 * S);
    assert_int_equal(cluster_time_stamp(&t, stored, 3 * S, FORMED), stored + 2000);
}

static void a_follower_counts_on_without_commands(void **state)
{
    struct cluster_time t = {0};

    (void)state;
    cluster_time_follow(&t, FORMED, 1 * S);
    assert_int_equal(cluster_time_age_ms(&t, FORMED, 71 * S), 70000);
    assert_int_equal(cluster_time_age_ms(&t, FORMED + DAY_MS, 71 * S), 0);
}

/* The other nodes were down for a day. What they commit now is not a day old. */
static void a_node_that_was_cut_off_takes_the_time_of_the_new_leader(void **state)
{
    struct cluster_time t = {0};

    (void)state;
    cluster_time_follow(&t, FORMED, 1 * S);
    cluster_time_follow(&t, FORMED + 5, 86401 * S);
    assert_int_equal(cluster_time_age_ms(&t, FORMED + 5, 86402 * S), 1000);
}

static void a_quiet_leader_records_the_time_once_a_minute(void **state)
{
    struct cluster_time t = {0};

    (void)state;
    cluster_time_follow(&t, FORMED, 0);
    assert_false(cluster_time_needs_record(&t, 59 * S));
    (void)cluster_time_stamp(&t, FORMED, 59 * S, FORMED);
    assert_false(cluster_time_needs_record(&t, 118 * S));
    assert_true(cluster_time_needs_record(&t, 119 * S));
    assert_false(cluster_time_needs_record(&t, 120 * S));
}

static void a_late_commit_makes_a_record_due(void **state)
{
    struct cluster_time t = {0};

    (void)state;
    cluster_time_follow(&t, FORMED, 0);
    cluster_time_lead(&t, FORMED + 1900, 2 * S);
    assert_false(cluster_time_needs_record(&t, 2 * S));
    cluster_time_lead(&t, FORMED + 1900, 3 * S);
    assert_true(cluster_time_needs_record(&t, 3 * S));
    assert_false(cluster_time_needs_record(&t, 4 * S));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_wrong_wall_clock_moves_nothing),
        cmocka_unit_test(time_goes_on_from_a_stored_time_in_the_future),
        cmocka_unit_test(a_follower_counts_on_without_commands),
        cmocka_unit_test(a_node_that_was_cut_off_takes_the_time_of_the_new_leader),
        cmocka_unit_test(a_quiet_leader_records_the_time_once_a_minute),
        cmocka_unit_test(a_late_commit_makes_a_record_due),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
