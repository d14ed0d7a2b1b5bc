/* The rules of a share partition, by example. share_model_test.c compares it with a model. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdlib.h>

#include <cmocka.h>

#include "broker/share/share_pace.h"
#include "broker/share/share_partition.h"
#include "protocol/base/env.h"

#define BATCHES 8
#define LOCK_MS 30000

struct fixture {
    struct share_partition p;
    struct share_holder members[4];
    struct share_pace paces[4];
    int64_t batch_size, log_end;
    uint64_t now_ns;
    bool is_record_limit;
    struct share_acquired got[BATCHES];
};

static int set_up(void **state)
{
    struct fixture *f = *state = xcalloc(1, sizeof *f);

    share_partition_init(&f->p);
    f->p.settings = (struct share_settings){.lock_duration_ms = LOCK_MS,
                                            .delivery_count_limit = 5,
                                            .record_locks_max = 2000,
                                            .may_renew = true};
    share_partition_join(&f->p, &f->members[0]);
    f->batch_size = 100;
    f->log_end = 1000000;
    return 0;
}

static int tear_down(void **state)
{
    struct fixture *f = *state;

    share_partition_clear(&f->p);
    free(f);
    return 0;
}

/* Returns the number of acquired records. */
static int32_t fetch(struct fixture *f, int member, int32_t records_max)
{
    struct share_batch batches[BATCHES];
    struct share_acquisition a = {.batches = batches,
                                  .records_max = records_max,
                                  .is_record_limit = f->is_record_limit,
                                  .pace = &f->paces[member],
                                  .ranges = f->got,
                                  .range_capacity = BATCHES};

    share_partition_advance(&f->p, f->now_ns);
    a.read_offset = share_partition_next_offset(&f->p, f->log_end);
    if (a.read_offset < 0)
        return 0;
    for (int64_t at = a.read_offset - a.read_offset % f->batch_size;
         at < f->log_end && a.batch_count < BATCHES; at += f->batch_size)
        batches[a.batch_count++] =
            (struct share_batch){.first_offset = at, .last_offset = at + f->batch_size - 1};
    share_partition_acquire(&f->p, &f->members[member], &a, f->now_ns);
    return a.record_count;
}

static enum err ack(struct fixture *f, int member, int64_t first, int64_t last, int8_t type)
{
    return share_partition_acknowledge(&f->p, &f->members[member],
                                       &(struct share_ack){first, last, &type, 1}, 1, f->now_ns);
}

static void store(struct fixture *f)
{
    share_partition_on_durable(&f->p, f->p.version);
}

static void settle_last_fetch(struct fixture *f, int member, int8_t type)
{
    assert_int_equal(ack(f, member, f->got[0].first_offset, f->got[0].last_offset, type),
                     ERR_AGAIN);
    store(f);
}

static void only_the_default_mode_rounds_up_to_a_batch(void **state)
{
    struct fixture *f = *state;

    assert_int_equal(fetch(f, 0, 101), 200);
    f->is_record_limit = true;
    assert_int_equal(fetch(f, 0, 101), 101);
}

static void a_held_record_does_not_stop_the_partition(void **state)
{
    struct fixture *f = *state;

    assert_int_equal(fetch(f, 0, 1), 100);
    assert_int_equal(ack(f, 0, 1, 99, SHARE_ACK_ACCEPT), ERR_AGAIN);
    while (fetch(f, 0, 500) > 0)
        settle_last_fetch(f, 0, SHARE_ACK_ACCEPT);
    assert_int_equal(f->p.summary.start_offset, 0);
    assert_int_equal(share_partition_lag(&f->p, f->log_end), 1);
    assert_int_equal(f->p.spans.count, 1);
}

static void a_stuck_member_that_came_first_takes_nothing_from_the_others(void **state)
{
    struct fixture *f = *state;

    for (int i = 0; i < 5; i++)
        assert_int_equal(fetch(f, 0, 500), i < 4 ? 500 : 0);
    for (int m = 1; m < 4; m++)
        share_partition_join(&f->p, &f->members[m]);
    for (int m = 1; m < 4; m++)
        assert_int_equal(fetch(f, m, 800), 500);
    f->now_ns += ns_of_ms(LOCK_MS);
    assert_int_equal(fetch(f, 0, 800), 0); /* the expiry is not durable yet */
    store(f);
    for (int i = 0; i < 500; i++)
        assert_int_equal(fetch(f, 0, 800), 1); /* SH7 */
    assert_int_equal(fetch(f, 0, 800), 0);
}

/* The member accepts its last fetch after `took_ms`. */
static void finish(struct fixture *f, int member, int64_t took_ms)
{
    int32_t count = f->members[member].held;

    f->now_ns += ns_of_ms(took_ms);
    settle_last_fetch(f, member, SHARE_ACK_ACCEPT);
    share_pace_on_finished(&f->paces[member], count, false, LOCK_MS, f->now_ns);
}

static void let_expire(struct fixture *f)
{
    f->now_ns += ns_of_ms(LOCK_MS);
    share_partition_advance(&f->p, f->now_ns);
    store(f);
}

/* SH7: an earlier measurement does not count, because it may be of quicker jobs. */
static void after_an_expiry_a_quick_member_needs_five_fetches_for_a_full_one(void **state)
{
    static const int32_t sizes[] = {1, 4, 16, 64, 256};
    struct fixture *f = *state;

    f->now_ns = 1;
    share_partition_join(&f->p, &f->members[1]);
    assert_int_equal(fetch(f, 1, 500), 500);
    finish(f, 1, 0);
    assert_int_equal(fetch(f, 0, 100), 100);
    let_expire(f);
    for (size_t i = 0; i < ARRAY_COUNT(sizes); i++) {
        assert_int_equal(fetch(f, 1, 500), sizes[i]);
        if (i == 4) /* it has a range for each delivery count */
            f->got[0].last_offset = f->got[1].last_offset;
        finish(f, 1, 0);
    }
    assert_true(fetch(f, 1, 500) >= 500);
}

/* SH7 */
static void slow_jobs_of_one_batch_expire_only_once(void **state)
{
    struct fixture *f = *state;
    int32_t count = 0;

    f->log_end = f->batch_size = 1000;
    assert_int_equal(fetch(f, 0, 500), 1000);
    let_expire(f);
    while (f->p.summary.start_offset < 900) {
        count = fetch(f, 0, 500);
        assert_in_range(count, 1, LOCK_MS / 4 / 400);
        finish(f, 0, 400 * count);
    }
    assert_int_equal(count, LOCK_MS / 4 / 400);
    assert_int_equal(f->p.counts.expired, 1000);
}

/* SH7 */
static void single_slow_jobs_prepare_all_members_for_a_backlog(void **state)
{
    struct fixture *f = *state;

    f->now_ns = 1;
    f->batch_size = 1;
    for (int i = 0; i < 20; i++) {
        f->now_ns += ns_of_ms(LOCK_MS); /* idle time is not measured */
        assert_int_equal(fetch(f, 0, 1), 1);
        finish(f, 0, i < 19 ? 400 : 0);
    }
    f->batch_size = 1000;
    assert_in_range(fetch(f, 0, 500), 18, 25);
    share_partition_join(&f->p, &f->members[1]);
    assert_int_equal(fetch(f, 1, 500), 1);
}

/* SH7: no lock has expired, and the idle member was measured on quicker jobs. */
static void an_idle_member_starts_over_if_another_has_found_slow_jobs(void **state)
{
    struct fixture *f = *state;

    f->now_ns = 1;
    for (int member = 1; member <= 3; member++) {
        share_partition_join(&f->p, &f->members[member]);
        assert_int_equal(fetch(f, member, 500), 500);
        finish(f, member, 10);
    }
    f->now_ns += ns_of_ms(LOCK_MS);
    assert_int_equal(fetch(f, 1, 500), 500);
    finish(f, 1, 10);
    assert_int_equal(fetch(f, 2, 500), 500); /* the jobs are still quick */
    finish(f, 2, 10);
    assert_int_equal(fetch(f, 1, 100), 100);
    finish(f, 1, 20000);
    assert_int_equal(fetch(f, 3, 500), 1);
}

static void a_short_pause_does_not_shrink_a_quick_members_fetches(void **state)
{
    struct fixture *f = *state;

    f->now_ns = 1;
    assert_int_equal(fetch(f, 0, 1), 100);
    finish(f, 0, 2000);
    assert_int_equal(fetch(f, 0, 500), 500);
}

static void late_deliveries_shrink_as_in_kafka(void **state)
{
    static const int32_t sizes[] = {100, 100, 100, 50, 1, 1};
    struct fixture *f = *state;

    f->log_end = 100;
    for (size_t i = 0; i < ARRAY_COUNT(sizes); i++) {
        assert_int_equal(fetch(f, 0, 500), sizes[i]);
        settle_last_fetch(f, 0, SHARE_ACK_RELEASE);
    }
    assert_int_equal(f->p.summary.start_offset, 2);
    assert_int_equal(f->p.counts.archived, 2);
}

static void the_backoff_doubles_up_to_its_maximum(void **state)
{
    static const int64_t waits_ms[] = {100, 200, 300, 300};
    struct fixture *f = *state;

    f->log_end = f->batch_size = 1;
    f->p.settings.retry_backoff_ms = 100;
    f->p.settings.retry_backoff_max_ms = 300;
    assert_int_equal(fetch(f, 0, 1), 1);
    for (size_t i = 0; i < ARRAY_COUNT(waits_ms); i++) {
        settle_last_fetch(f, 0, SHARE_ACK_RELEASE);
        f->now_ns += ns_of_ms(waits_ms[i]) - 1;
        assert_int_equal(fetch(f, 0, 1), 0);
        f->now_ns++;
        assert_int_equal(fetch(f, 0, 1), 1);
    }
}

static void bad_acknowledgements_change_nothing(void **state)
{
    static const int8_t types[] = {SHARE_ACK_ACCEPT, SHARE_ACK_ACCEPT, SHARE_ACK_TYPES, -1};
    static const struct share_ack bad[] = {
        {9, 20, types, 1},   {20, 19, types, 1},        {20, 22, types, 2},
        {20, 20, types, 0},  {20, 22, types, 3},        {20, 20, &types[3], 1},
        {20, 100, types, 1}, {20, INT64_MAX, types, 1}, {INT64_MIN, INT64_MAX, types, 2},
    };
    struct fixture *f = *state;

    assert_int_equal(ack(f, 0, 0, INT64_MAX, SHARE_ACK_ACCEPT), ERR_INVALID_RECORD_STATE);
    assert_int_equal(fetch(f, 0, 1), 100);
    for (size_t i = 0; i < ARRAY_COUNT(bad); i++) {
        const struct share_ack both[] = {{0, 9, types, 1}, bad[i]};

        assert_int_equal(share_partition_acknowledge(&f->p, &f->members[0], both, 2, 0),
                         ERR_INVALID_REQUEST);
    }
    f->p.settings.may_renew = false;
    assert_int_equal(ack(f, 0, 0, 0, SHARE_ACK_RENEW), ERR_INVALID_RECORD_STATE);
    assert_int_equal(f->members[0].held, 100);
    assert_int_equal(f->p.version, 0);
}

/* SH1 */
static void a_repeated_acceptance_waits_for_the_first_one(void **state)
{
    struct fixture *f = *state;

    assert_int_equal(fetch(f, 0, 1), 100);
    assert_int_equal(ack(f, 0, 0, 99, SHARE_ACK_ACCEPT), ERR_AGAIN);
    assert_int_equal(ack(f, 0, 0, 99, SHARE_ACK_ACCEPT), ERR_AGAIN);
    store(f);
    assert_int_equal(ack(f, 0, 0, 99, SHARE_ACK_ACCEPT), ERR_NONE);
}

static void the_state_of_a_huge_batch_can_be_stored(void **state)
{
    struct fixture *f = *state;
    int8_t types[SHARE_HELD_MAX];
    struct share_state stored;

    f->batch_size = f->log_end;
    f->p.settings.has_dead_letter_topic = true;
    for (int m = 1; m < 4; m++)
        share_partition_join(&f->p, &f->members[m]);
    for (int m = 0; m < 4; m++)
        assert_int_equal(fetch(f, m, 1), m < 2 ? SHARE_HELD_MAX : 0);
    for (int i = 0; i < SHARE_HELD_MAX; i++)
        types[i] = i % 2 == 0 ? SHARE_ACK_RELEASE : SHARE_ACK_REJECT;

    const struct share_ack each = {0, SHARE_HELD_MAX - 1, types, SHARE_HELD_MAX};

    assert_int_equal(share_partition_acknowledge(&f->p, &f->members[0], &each, 1, 0), ERR_AGAIN);

    struct share_range *ranges = share_partition_snapshot(&f->p, &stored);

    assert_true(share_state_is_valid(&stored));
    assert_int_equal(stored.range_count, SHARE_HELD_MAX + 1);
    free(ranges);
}

static void an_oversized_state_is_shortened_and_skips_nothing(void **state)
{
    const struct share_range range = {5, INT64_MAX - 1, INT16_MAX, SHARE_RANGE_AVAILABLE};
    struct fixture *f = *state;

    share_partition_restore(
        &f->p,
        &(struct share_state){
            .start_offset = 5, .end_offset = INT64_MAX, .range_count = 1, .ranges = &range},
        INT64_MAX);
    assert_int_equal(share_partition_lag(&f->p, f->log_end), f->log_end - 5);
    assert_int_equal(fetch(f, 0, 500), 1);
}

/* ---- without a delivery limit (SH12) ---- */

static void use_defaults(struct fixture *f)
{
    struct share_settings s = f->p.settings;

    s.delivery_count_limit = SHARE_NO_DELIVERY_LIMIT;
    s.retry_backoff_ms = 1000;
    s.retry_backoff_max_ms = 60000;
    share_partition_configure(&f->p, &s);
    f->now_ns = 1;
}

/* The log has `count` records, and each has failed so many times. */
static void restore_failed(struct fixture *f, int64_t count, int16_t deliveries)
{
    const struct share_range range = {0, count - 1, deliveries, SHARE_RANGE_AVAILABLE};

    use_defaults(f);
    f->log_end = count;
    share_partition_restore(
        &f->p, &(struct share_state){.end_offset = count, .range_count = 1, .ranges = &range},
        count);
}

static void records_that_wait_for_a_retry_take_no_locks(void **state)
{
    struct fixture *f = *state;

    use_defaults(f);
    while (fetch(f, 0, 500) > 0)
        settle_last_fetch(f, 0, SHARE_ACK_RELEASE);
    assert_in_range(f->p.summary.unfinished, SHARE_UNFINISHED_MAX, SHARE_UNFINISHED_MAX + 500);
    assert_false(share_partition_has_backlog(&f->p, f->log_end));
}

static void only_failing_records_are_exempt_from_a_chosen_lock_limit(void **state)
{
    struct fixture *f = *state;

    f->p.settings.has_chosen_locks = true;
    restore_failed(f, 5000, SHARE_FAILING_COUNT);
    f->log_end = 1000000;
    while (fetch(f, 0, 500) > 0)
        settle_last_fetch(f, 0, SHARE_ACK_RELEASE);
    assert_int_equal(f->p.end_offset, 5000 + 2000);
}

static void failing_records_get_every_second_delivery_in_turn(void **state)
{
    struct fixture *f = *state;

    restore_failed(f, 100, SHARE_FAILING_COUNT);
    f->log_end = 1000000;
    for (int i = 0; i < 250; i++) {
        assert_int_equal(fetch(f, 0, 500), 500);
        settle_last_fetch(f, 0, SHARE_ACK_ACCEPT);
        assert_int_equal(fetch(f, 0, 500), 1);
        assert_int_equal(f->got[0].first_offset, i % 100);
        settle_last_fetch(f, 0, SHARE_ACK_RELEASE);
        f->now_ns += ns_of_ms(60000); /* so all of them are due again */
    }
    assert_int_equal(f->p.summary.failures.count, 100);
    assert_int_equal(f->p.summary.failures.first_delivery_count, SHARE_FAILING_COUNT + 3);
    assert_int_equal(f->p.counts.archived, 0);
}

static void after_an_outage_the_deliveries_double_until_one_fails(void **state)
{
    struct fixture *f = *state;

    restore_failed(f, 1000, 20);
    for (int size = 1; size <= 64; size *= 2) {
        assert_int_equal(fetch(f, 0, 500), size);
        settle_last_fetch(f, 0, size < 64 ? SHARE_ACK_ACCEPT : SHARE_ACK_RELEASE);
    }
    assert_int_equal(fetch(f, 0, 500), 1);
}

static void the_delivery_count_stops_at_its_maximum(void **state)
{
    struct fixture *f = *state;

    restore_failed(f, 100, INT16_MAX - 1);
    assert_int_equal(fetch(f, 0, 500), 1);
    settle_last_fetch(f, 0, SHARE_ACK_RELEASE);
    while (fetch(f, 0, 500) > 0)
        settle_last_fetch(f, 0, SHARE_ACK_ACCEPT);
    for (int i = 0; i < 3; i++) {
        f->now_ns += ns_of_ms(59999);
        assert_int_equal(fetch(f, 0, 500), 0);
        f->now_ns += ns_of_ms(1);
        assert_int_equal(fetch(f, 0, 500), 1);
        assert_int_equal(f->got[0].delivery_count, INT16_MAX);
        settle_last_fetch(f, 0, SHARE_ACK_RELEASE);
    }
}

static void a_large_state_slows_only_its_failing_records(void **state)
{
    struct fixture *f = *state;
    struct share_range ranges[1000];

    for (int64_t i = 0; i < 1000; i++)
        ranges[i] = (struct share_range){2 * i, 2 * i, SHARE_FAILING_COUNT, SHARE_RANGE_AVAILABLE};
    use_defaults(f);
    f->log_end = 2000;
    share_partition_restore(
        &f->p, &(struct share_state){.end_offset = 2000, .range_count = 1000, .ranges = ranges},
        2000);
    assert_int_equal(fetch(f, 0, 500), 1);
    settle_last_fetch(f, 0, SHARE_ACK_RELEASE);
    assert_int_equal(fetch(f, 0, 500), 0);
    f->log_end = 2100;
    assert_int_equal(fetch(f, 0, 500), 100);
    f->now_ns = f->p.summary.due_ns;
    assert_int_equal(fetch(f, 0, 500), 1);
    assert_int_equal(f->got[0].first_offset, 2);
}

static void a_later_limit_gives_a_failing_record_one_more_delivery(void **state)
{
    struct fixture *f = *state;
    const struct share_settings limited = f->p.settings;

    restore_failed(f, 100, 1000);
    share_partition_configure(&f->p, &limited);
    assert_int_equal(f->p.summary.failures.count, 0);
    assert_int_equal(fetch(f, 0, 500), 1);
    settle_last_fetch(f, 0, SHARE_ACK_RELEASE);
    assert_int_equal(f->p.counts.archived, 1);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, set_up, tear_down)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(only_the_default_mode_rounds_up_to_a_batch),
        TEST(a_held_record_does_not_stop_the_partition),
        TEST(a_stuck_member_that_came_first_takes_nothing_from_the_others),
        TEST(after_an_expiry_a_quick_member_needs_five_fetches_for_a_full_one),
        TEST(slow_jobs_of_one_batch_expire_only_once),
        TEST(single_slow_jobs_prepare_all_members_for_a_backlog),
        TEST(an_idle_member_starts_over_if_another_has_found_slow_jobs),
        TEST(a_short_pause_does_not_shrink_a_quick_members_fetches),
        TEST(late_deliveries_shrink_as_in_kafka),
        TEST(the_backoff_doubles_up_to_its_maximum),
        TEST(bad_acknowledgements_change_nothing),
        TEST(a_repeated_acceptance_waits_for_the_first_one),
        TEST(the_state_of_a_huge_batch_can_be_stored),
        TEST(an_oversized_state_is_shortened_and_skips_nothing),
        TEST(records_that_wait_for_a_retry_take_no_locks),
        TEST(only_failing_records_are_exempt_from_a_chosen_lock_limit),
        TEST(failing_records_get_every_second_delivery_in_turn),
        TEST(after_an_outage_the_deliveries_double_until_one_fails),
        TEST(the_delivery_count_stops_at_its_maximum),
        TEST(a_large_state_slows_only_its_failing_records),
        TEST(a_later_limit_gives_a_failing_record_one_more_delivery),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
