/* Retention by time waits until a record has been in the cluster for that long (AG1 to AG3). */
#include <setjmp.h>
#include <stdarg.h>
#include <stdlib.h>
#include <unistd.h>

#include <cmocka.h>

#include "storage/dir/log_manager.h"
#include "storage/log/log_age.h"
#include "storage/log/log_preview.h"
#include "tests/support/c/log_fixture.h"

#define AGES        "../" FILE_AGES
#define RETENTION_S 100
#define DAY_MS      INT64_C(86400000)

struct node {
    struct log_fixture f;
    int64_t cluster_offset_ms;
    bool is_below_level;
};

static bool cluster_offset(void *ctx, int64_t *offset_ms)
{
    const struct node *n = CONTAINER_OF(ctx, struct node, f);

    *offset_ms = n->cluster_offset_ms;
    return !n->is_below_level;
}

static void pass_s(struct node *n, int seconds)
{
    for (int i = 0; i < seconds; i++) {
        test_env_advance_ms(&n->f.t, 1000);
        (void)test_env_run(&n->f.t);
    }
}

static void start(struct node *n)
{
    log_fixture_open(&n->f);
    n->f.manager->options.cluster_offset = cluster_offset;
    pass_s(n, 1);
}

static int setup(void **state)
{
    struct node *nodes = xcalloc(2, sizeof *nodes);

    for (struct node *n = nodes; n < nodes + 2; n++) {
        log_fixture_init(&n->f);
        n->f.config.retention_ms = RETENTION_S * INT64_C(1000);
        n->f.config.counts_arrival = true;
        n->f.t.unix_ms = 20000 * DAY_MS; /* the fixture's timestamps are of 1970 */
    }
    start(nodes);
    *state = nodes;
    return 0;
}

static int teardown(void **state)
{
    struct node *nodes = *state;

    log_fixture_deinit(&nodes[0].f);
    log_fixture_deinit(&nodes[1].f);
    free(nodes);
    return 0;
}

static void append(struct node *n, int records, int32_t epoch)
{
    assert_int_equal(log_fixture_append(&n->f, .records = records, .leader_epoch = epoch), 0);
}

static int64_t start_after_s(struct node *n, int seconds)
{
    pass_s(n, seconds);
    (void)log_maintain(n->f.log, INT64_MAX, n->f.t.unix_ms);
    return log_start_offset(n->f.log);
}

static void an_old_timestamp_deletes_nothing_early(void **state)
{
    struct node *n = *state;

    append(n, 10, 0);
    assert_int_equal(start_after_s(n, RETENTION_S), 0);
    assert_int_equal(start_after_s(n, 2), 10);
}

static void a_clock_that_jumps_deletes_nothing_early(void **state)
{
    struct node *n = *state;

    assert_int_equal(log_fixture_append(&n->f, .timestamp_ms = n->f.t.unix_ms), 0);
    n->f.t.unix_ms += 8 * DAY_MS;
    assert_int_equal(start_after_s(n, 10), 0);
    log_fixture_close(&n->f);
    n->f.t.unix_ms += 8 * DAY_MS;
    start(n);
    assert_int_equal(start_after_s(n, RETENTION_S - 11), 0);
    assert_int_equal(start_after_s(n, 4), 1);
}

static void a_future_timestamp_still_keeps_a_record(void **state)
{
    struct node *n = *state;

    assert_int_equal(log_fixture_append(&n->f, .timestamp_ms = n->f.t.unix_ms + DAY_MS), 0);
    assert_int_equal(start_after_s(n, 2 * RETENTION_S), 0);
}

static void predictions_follow_the_rule(void **state)
{
    struct node *n = *state;
    struct log_config shorter = n->f.config, as_kafka = n->f.config;

    shorter.retention_ms = 20000;
    as_kafka.counts_arrival = false;
    append(n, 10, 0);
    assert_int_equal(log_preview_retention(n->f.log, &shorter, n->f.t.unix_ms), 0);
    assert_int_equal(log_preview_retention(n->f.log, &as_kafka, n->f.t.unix_ms), 10);
    pass_s(n, 20);
    assert_int_equal(log_preview_retention(n->f.log, &shorter, n->f.t.unix_ms), 10);
    assert_int_equal(log_start_soon(n->f.log, n->f.t.unix_ms), 0);
    pass_s(n, 75);
    assert_int_equal(log_start_soon(n->f.log, n->f.t.unix_ms), 10);
}

static void each_segment_has_its_own_time_and_few_marks(void **state)
{
    struct node *n = *state;

    for (int i = 0; i < 3 * RETENTION_S; i++) {
        assert_int_equal(log_fixture_append(&n->f, .value_bytes = 900), 0); /* ten a segment */
        assert_in_range(i + 1 - start_after_s(n, 1), MIN(i + 1, RETENTION_S), RETENTION_S + 12);
        assert_true(n->f.log->ages->marks.count <= 3 * log_segment_count(n->f.log) + 2);
    }
}

static void timestamps_that_stand_still_do_not_keep_a_segment(void **state)
{
    struct node *n = *state;

    n->f.config.segment_bytes = 1 << 20;
    n->f.config.segment_ms = 20000;
    log_configure(n->f.log, &n->f.config);
    for (int i = 0; i < RETENTION_S + 30; i++) {
        append(n, 1, 0);
        pass_s(n, 1);
    }
    assert_in_range(start_after_s(n, 0), 20, 30);
}

static void records_after_a_truncation_are_new(void **state)
{
    struct node *n = *state;

    append(n, 5, 0);
    append(n, 5, 0);
    pass_s(n, 90);
    assert_int_equal(log_truncate(n->f.log, 5), ERR_NONE);
    append(n, 5, 1);
    assert_int_equal(log_age_end(n->f.log, 80000), 5);
    assert_int_equal(start_after_s(n, 20), 0);
}

static void a_stored_age_does_not_pass_to_other_records(void **state)
{
    struct node *n = *state;

    append(n, 5, 0);
    append(n, 5, 0);
    pass_s(n, 90);
    assert_int_equal(log_truncate(n->f.log, 5), ERR_NONE);
    append(n, 5, 1);
    log_fixture_crash(&n->f);
    start(n);
    assert_int_equal(log_end_offset(n->f.log), 10);
    assert_int_equal(log_age_end(n->f.log, 80000), 5);
}

static void a_restart_counts_cluster_time(void **state)
{
    struct node *n = *state;

    append(n, 10, 0);
    pass_s(n, 70);
    log_fixture_crash(&n->f);
    n->cluster_offset_ms += 20000; /* the other nodes have gone on */
    start(n);
    assert_int_equal(start_after_s(n, 8), 0);
    assert_int_equal(start_after_s(n, 5), 10);
}

static void cluster_time_that_goes_back_ages_nothing(void **state)
{
    struct node *n = *state;

    n->cluster_offset_ms -= DAY_MS; /* the node applies old commands */
    append(n, 10, 0);
    pass_s(n, 70);
    log_fixture_crash(&n->f);
    n->cluster_offset_ms += DAY_MS;
    start(n);
    assert_int_equal(start_after_s(n, 20), 0);
}

static void restored_metadata_keeps_no_record_for_longer_than_again(void **state)
{
    struct node *n = *state;

    append(n, 10, 0);
    log_fixture_close(&n->f);
    n->cluster_offset_ms -= DAY_MS;
    start(n);
    assert_int_equal(start_after_s(n, RETENTION_S - 2), 0);
    assert_int_equal(start_after_s(n, 4), 10);
}

static void a_damaged_file_begins_the_time_again(void **state)
{
    struct node *n = *state;

    append(n, 10, 0);
    pass_s(n, 90);
    log_fixture_close(&n->f);
    log_fixture_flip(&n->f, AGES, 40);
    start(n);
    assert_int_equal(start_after_s(n, RETENTION_S - 1), 0);
    assert_int_equal(start_after_s(n, 3), 10);
}

static void records_from_before_the_level_count_from_their_timestamps(void **state)
{
    struct node *n = (struct node *)*state + 1;

    n->is_below_level = true;
    start(n);
    assert_int_equal(log_fixture_append(&n->f, .timestamp_ms = n->f.t.unix_ms - 70000), 0);
    log_fixture_close(&n->f);
    assert_false(log_fixture_exists(&n->f, AGES));
    start(n);
    n->is_below_level = false;
    pass_s(n, 1);
    log_fixture_crash(&n->f);
    n->f.t.unix_ms += 8 * DAY_MS;
    start(n);
    assert_int_equal(start_after_s(n, 25), 0);
    assert_int_equal(start_after_s(n, 5), 1);
}

static void an_idle_directory_writes_nothing(void **state)
{
    struct node *n = *state;
    char path[1024];

    append(n, 10, 0);
    pass_s(n, 62);
    assert_int_equal(unlink(log_fixture_path(&n->f, path, AGES)), 0);
    n->f.config.retention_ms = -1;
    log_configure(n->f.log, &n->f.config);
    pass_s(n, 400);
    assert_false(log_fixture_exists(&n->f, AGES));
}

static void offer(struct node *leader, struct node *follower, int64_t offset, bool has_earlier)
{
    struct buffer claims;

    buffer_init(&claims, LOG_AGE_OFFER_BYTES_MAX);
    log_age_offer(leader->f.log, offset, has_earlier, &claims);
    log_age_take_offer(follower->f.log, buffer_bytes(&claims));
    buffer_deinit(&claims);
}

static void a_follower_takes_the_ages_of_the_same_records_only(void **state)
{
    struct node *leader = *state, *follower = leader + 1;

    append(leader, 10, 0);
    pass_s(leader, 90);
    start(follower);
    offer(leader, follower, 0, false);
    append(follower, 4, 0);
    append(follower, 6, 1);
    pass_s(follower, 1);
    assert_int_equal(log_age_end(follower->f.log, 89000), 4);
    assert_int_equal(log_age_end(follower->f.log, 91000), 0);
}

static void a_new_replica_learns_the_ages_of_the_bucket(void **state)
{
    struct node *leader = *state, *follower = leader + 1;

    leader->f.config.is_tiered = follower->f.config.is_tiered = true;
    log_configure(leader->f.log, &leader->f.config);
    for (int i = 0; i < 1000; i++) {
        append(leader, 1, 0);
        assert_int_equal(log_advance_start(leader->f.log, i + 1), ERR_NONE);
        pass_s(leader, 1);
    }
    assert_true(leader->f.log->ages->marks.count < 250);
    start(follower);
    offer(leader, follower, 1000, true);
    assert_int_equal(log_restart(follower->f.log, 1000, NULL, 0), ERR_NONE);
    pass_s(follower, 1);
    assert_in_range(log_age_end(follower->f.log, 500000), 500 - 500 / 32 - 2, 501);
}

int main(void)
{
#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)
    const struct CMUnitTest tests[] = {
        TEST(an_old_timestamp_deletes_nothing_early),
        TEST(a_clock_that_jumps_deletes_nothing_early),
        TEST(a_future_timestamp_still_keeps_a_record),
        TEST(predictions_follow_the_rule),
        TEST(each_segment_has_its_own_time_and_few_marks),
        TEST(timestamps_that_stand_still_do_not_keep_a_segment),
        TEST(records_after_a_truncation_are_new),
        TEST(a_stored_age_does_not_pass_to_other_records),
        TEST(a_restart_counts_cluster_time),
        TEST(cluster_time_that_goes_back_ages_nothing),
        TEST(restored_metadata_keeps_no_record_for_longer_than_again),
        TEST(a_damaged_file_begins_the_time_again),
        TEST(records_from_before_the_level_count_from_their_timestamps),
        TEST(an_idle_directory_writes_nothing),
        TEST(a_follower_takes_the_ages_of_the_same_records_only),
        TEST(a_new_replica_learns_the_ages_of_the_bucket),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
