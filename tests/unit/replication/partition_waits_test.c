/* Which replicas a write waits for: acks=1 below the min ISR (R29), and stalled followers (R31). */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdlib.h>

#include <cmocka.h>

#include "replication/follower_stall.h"
#include "replication/partition.h"

#define MS      UINT64_C(1000000)
#define LAG_MAX (30000 * MS)

/* Broker 1 leads a synced partition. All three replicas are in sync at offset 100. */
struct fixture {
    struct partition *p;
    struct partition_state state;
    struct log_view log;
    struct effects effects; /* of the last event */
    uint64_t now_ns;
};

static const struct effect *effect(const struct fixture *f, enum effect_kind kind)
{
    for (int i = 0; i < f->effects.count; i++)
        if (f->effects.list[i].kind == kind)
            return &f->effects.list[i];
    return NULL;
}

/* Returns 0 if the last event has proposed nothing. */
static int proposed_count(const struct fixture *f)
{
    const struct effect *e = effect(f, EFFECT_ALTER_ISR);

    return e != NULL ? e->isr_count : 0;
}

/* The ISR becomes the first `count` replicas. */
static void commit_isr(struct fixture *f, int count)
{
    f->state.isr_count = count;
    f->state.partition_epoch++;
    partition_on_state(f->p, &f->state, &f->log, f->now_ns, &f->effects);
}

static void report(struct fixture *f, int32_t replica, int64_t end, int64_t synced)
{
    const struct replica_fetch q = {
        .replica = replica, .broker_epoch = 7, .fetch_offset = end, .durable_end_offset = synced};

    assert_int_equal(partition_on_replica_fetch(f->p, &q, &f->log, f->now_ns, &f->effects),
                     ERR_NONE);
}

static void set_log(struct fixture *f, int64_t end, int64_t synced)
{
    f->log.log_end_offset = end;
    f->log.durable_end_offset = synced;
    partition_on_log(f->p, &f->log, f->now_ns, &f->effects);
}

static void tick_after(struct fixture *f, uint64_t ns)
{
    f->now_ns += ns;
    partition_on_tick(f->p, &f->log, LAG_MAX, f->now_ns, &f->effects);
}

static int setup(void **state)
{
    struct fixture *f = xcalloc(1, sizeof *f);

    f->now_ns = 100000 * MS;
    f->log = (struct log_view){.log_end_offset = 100,
                               .durable_end_offset = 100,
                               .durable_wanted = true,
                               .durable_counts = true};
    f->state = (struct partition_state){.leader = 1,
                                        .replicas = {1, 2, 3},
                                        .replica_count = 3,
                                        .isr = {1, 2, 3},
                                        .isr_broker_epochs = {7, 7, 7},
                                        .live_broker_epochs = {7, 7, 7},
                                        .effective_min_isr = 2,
                                        .durable = true,
                                        .drops_stalled = true};
    f->p = partition_new(1, 100);
    commit_isr(f, 3);
    report(f, 2, 100, 100);
    report(f, 3, 100, 100);
    *state = f;
    return 0;
}

static int teardown(void **state)
{
    struct fixture *f = *state;

    partition_free(f->p);
    free(f);
    return 0;
}

/* ---- R29 ---- */

static void acks_one_waits_for_every_sync_below_the_min_isr(void **state)
{
    struct fixture *f = *state;

    f->state.effective_min_isr = 3;
    f->state.live_broker_epochs[2] = -1;
    commit_isr(f, 2);
    partition_await_isr(f->p, 110);
    set_log(f, 110, 110);
    report(f, 2, 110, 100);
    assert_int_equal(partition_in_sync_end(f->p), 100);
    report(f, 2, 110, 110);
    assert_non_null(effect(f, EFFECT_ISR_REACHED));
    assert_int_equal(partition_in_sync_end(f->p), 110);
    assert_int_equal(partition_high_watermark(f->p), 100);
}

static void a_follower_joins_only_with_the_acknowledged_records(void **state)
{
    struct fixture *f = *state;

    f->state.live_broker_epochs[1] = f->state.live_broker_epochs[2] = -1;
    commit_isr(f, 1);
    partition_await_isr(f->p, 110);
    set_log(f, 110, 110);
    f->state.live_broker_epochs[1] = 7;
    commit_isr(f, 1);
    assert_int_equal(proposed_count(f), 0);
    report(f, 2, 110, 110);
    assert_int_equal(proposed_count(f), 2);
}

/* The log may have been truncated in between. */
static void a_new_leadership_forgets_the_in_sync_end(void **state)
{
    struct fixture *f = *state;

    f->state.live_broker_epochs[1] = f->state.live_broker_epochs[2] = -1;
    commit_isr(f, 1);
    partition_await_isr(f->p, 110);
    set_log(f, 110, 110);
    f->state.leader = 2;
    f->state.leader_epoch++;
    commit_isr(f, 2);
    set_log(f, 100, 100);
    f->state.leader = 1;
    f->state.leader_epoch++;
    commit_isr(f, 2);
    assert_int_equal(partition_in_sync_end(f->p), 100);
}

/* ---- R31 ---- */

/* Replica 3 alone does not sync the next batch. */
static void hold_up(struct fixture *f)
{
    int64_t end = f->log.log_end_offset + 10;

    set_log(f, end, end);
    report(f, 3, end, end - 10);
    report(f, 2, end, end);
}

static void stall_and_drop(struct fixture *f)
{
    hold_up(f);
    tick_after(f, STALL_NS - 1);
    assert_int_equal(proposed_count(f), 0);
    assert_true(partition_suspects_stall(f->p, &f->log, f->now_ns));
    tick_after(f, 1);
    assert_int_equal(proposed_count(f), 2);
    assert_true(partition_high_watermark(f->p) < f->log.log_end_offset); /* R7 */
    commit_isr(f, 2);
    assert_int_equal(proposed_count(f), 0);
    assert_int_equal(partition_high_watermark(f->p), f->log.log_end_offset);
}

static void catch_up(struct fixture *f)
{
    report(f, 3, f->log.log_end_offset, f->log.log_end_offset);
}

static void a_stalled_follower_leaves_and_returns(void **state)
{
    struct fixture *f = *state;

    stall_and_drop(f);
    catch_up(f);
    assert_int_equal(proposed_count(f), 3);
}

static void a_follower_that_relapses_stays_out(void **state)
{
    struct fixture *f = *state;

    stall_and_drop(f);
    catch_up(f);
    commit_isr(f, 3);
    stall_and_drop(f);
    catch_up(f);
    assert_int_equal(proposed_count(f), 0);
    hold_up(f);
    assert_int_equal(partition_high_watermark(f->p), f->log.log_end_offset);
    f->now_ns += STALL_BAR_NS;
    catch_up(f);
    assert_int_equal(proposed_count(f), 3);
}

static void the_min_isr_lifts_the_bar(void **state)
{
    struct fixture *f = *state;

    stall_and_drop(f);
    catch_up(f);
    commit_isr(f, 3);
    stall_and_drop(f);
    catch_up(f);
    f->state.live_broker_epochs[1] = -1;
    commit_isr(f, 1);
    assert_int_equal(proposed_count(f), 2);
}

static void a_stall_outside_the_isr_is_no_relapse(void **state)
{
    struct fixture *f = *state;

    stall_and_drop(f);
    set_log(f, 120, 120);
    report(f, 2, 120, 120);
    report(f, 3, 120, 115); /* the high watermark waits for it again */
    tick_after(f, 1);
    tick_after(f, STALL_NS);
    catch_up(f);
    assert_int_equal(proposed_count(f), 3);
}

static void expect_no_drop(struct fixture *f)
{
    for (int i = 0; i < 3; i++) {
        tick_after(f, STALL_NS);
        assert_int_equal(proposed_count(f), 0);
    }
}

static void a_follower_stays_if_the_min_isr_needs_it(void **state)
{
    struct fixture *f = *state;

    set_log(f, 110, 110);
    expect_no_drop(f);
}

static void acks_one_drops_a_stalled_follower_below_the_min_isr(void **state)
{
    struct fixture *f = *state;

    f->state.effective_min_isr = 3;
    commit_isr(f, 3);
    partition_await_isr(f->p, 110);
    set_log(f, 110, 100);
    set_log(f, 110, 110);
    report(f, 2, 110, 110);
    tick_after(f, STALL_NS - 1);
    tick_after(f, 1);
    assert_int_equal(proposed_count(f), 2);
    commit_isr(f, 2);
    assert_int_equal(partition_in_sync_end(f->p), 110);
    assert_int_equal(partition_high_watermark(f->p), 100);
}

static void one_slow_sync_of_the_leader_prolongs_no_stall(void **state)
{
    struct fixture *f = *state;
    static const uint64_t syncs_ms[] = {5, 300, 5};

    for (size_t i = 0; i < ARRAY_COUNT(syncs_ms); i++) {
        int64_t end = f->log.log_end_offset + 10;

        set_log(f, end, end - 10);
        report(f, 2, end, end);
        report(f, 3, end, end);
        f->now_ns += syncs_ms[i] * MS;
        set_log(f, end, end);
    }
    stall_and_drop(f);
}

static void a_stalled_leader_drops_no_follower(void **state)
{
    struct fixture *f = *state;

    f->state.effective_min_isr = 1;
    commit_isr(f, 3);
    set_log(f, 110, 100);
    report(f, 2, 110, 110);
    expect_no_drop(f);
    set_log(f, 110, 110); /* the others have needed 3 s */
    expect_no_drop(f);
}

static void a_follower_stays_if_all_disks_have_stalled(void **state)
{
    struct fixture *f = *state;

    hold_up(f);
    f->log.is_disk_stalled = true;
    expect_no_drop(f);
}

/* It holds up the second batch from the moment when it has synced the first. */
static void a_follower_stays_among_slow_disks(void **state)
{
    struct fixture *f = *state;

    set_log(f, 120, 100);
    f->now_ns += STALL_NS / 2;
    set_log(f, 120, 120);
    report(f, 2, 120, 120);
    report(f, 3, 120, 110);
    expect_no_drop(f);
}

/* It joins just before the leader's sync ends, so it has seen only a little of that sync. */
static void a_follower_stays_if_it_joins_during_a_slow_sync(void **state)
{
    struct fixture *f = *state;

    f->state.live_broker_epochs[2] = -1;
    commit_isr(f, 2);
    set_log(f, 110, 110);
    report(f, 2, 110, 110);
    f->state.live_broker_epochs[2] = 7;
    commit_isr(f, 2);
    set_log(f, 120, 110);
    f->now_ns += STALL_NS / 2;
    report(f, 3, 120, 110);
    commit_isr(f, 3);
    report(f, 2, 120, 120);
    set_log(f, 120, 120);
    expect_no_drop(f);
    tick_after(f, 3 * STALL_NS + MS);
    assert_int_equal(proposed_count(f), 2);
}

static void a_follower_stays_if_it_begins_an_epoch_behind(void **state)
{
    struct fixture *f = *state;

    f->state.leader_epoch++;
    commit_isr(f, 3);
    set_log(f, 110, 110);

    struct replica_fetch q = {.replica = 2, .broker_epoch = 7, .leader_epoch = 1};

    for (q.fetch_offset = 110; q.replica <= 3; q.replica++) {
        q.durable_end_offset = q.replica == 2 ? 110 : 100;
        assert_int_equal(partition_on_replica_fetch(f->p, &q, &f->log, f->now_ns, &f->effects),
                         ERR_NONE);
    }
    expect_no_drop(f);
}

static void a_slow_follower_stays_while_it_makes_progress(void **state)
{
    struct fixture *f = *state;

    hold_up(f);
    for (int64_t synced = 101; synced < 110; synced++) {
        tick_after(f, STALL_NS / 2);
        tick_after(f, STALL_NS / 2 - 1);
        assert_int_equal(proposed_count(f), 0);
        report(f, 3, 110, synced);
    }
}

static void the_first_tick_after_a_pause_drops_no_follower(void **state)
{
    struct fixture *f = *state;

    hold_up(f);
    tick_after(f, 5 * STALL_NS);
    assert_int_equal(proposed_count(f), 0);
}

static void an_unsynced_topic_keeps_the_lag_time(void **state)
{
    struct fixture *f = *state;

    f->state.durable = f->log.durable_wanted = f->log.durable_counts = false;
    commit_isr(f, 3);
    hold_up(f);
    expect_no_drop(f);
}

/* The node's other partitions need not wait for a second each, until that disk reports a sync. */
static void a_known_stall_drops_the_follower_at_once(void **state)
{
    struct fixture *f = *state, *other = NULL;

    hold_up(f);
    tick_after(f, 1);
    tick_after(f, STALL_NS);
    assert_non_null(effect(f, EFFECT_STALLED_DISK));
    (void)setup((void **)&other);
    other->log.stalled_disk = effect(f, EFFECT_STALLED_DISK)->disk;
    other->state.directories[2] = 1;
    commit_isr(other, 3);
    hold_up(other);
    assert_int_equal(proposed_count(other), 0);
    catch_up(other);
    other->state.directories[2] = 0;
    commit_isr(other, 3);
    hold_up(other);
    assert_int_equal(proposed_count(other), 2);
    catch_up(other);
    assert_non_null(effect(other, EFFECT_STALLED_DISK));
    assert_int_equal(effect(other, EFFECT_STALLED_DISK)->disk, 0);
    (void)teardown((void **)&other);
}

/* The partition that has found a stall may lose its leadership, and so never see the stall end. */
static void a_known_stall_expires_unless_the_controller_confirms_it(void **state)
{
    struct fixture *f = *state, *other = NULL;

    hold_up(f);
    tick_after(f, 1);
    tick_after(f, STALL_NS);
    (void)setup((void **)&other);
    other->log.stalled_disk = effect(f, EFFECT_STALLED_DISK)->disk;
    other->now_ns = f->now_ns + 4 * STALL_NS;
    hold_up(other);
    assert_int_equal(proposed_count(other), 0);
    catch_up(other);
    other->state.is_stuck[2] = true;
    commit_isr(other, 3);
    hold_up(other);
    assert_int_equal(proposed_count(other), 2);
    (void)teardown((void **)&other);
}

int main(void)
{
#define t(name) cmocka_unit_test_setup_teardown(name, setup, teardown)
    const struct CMUnitTest tests[] = {
        t(acks_one_waits_for_every_sync_below_the_min_isr),
        t(a_follower_joins_only_with_the_acknowledged_records),
        t(a_new_leadership_forgets_the_in_sync_end),
        t(a_stalled_follower_leaves_and_returns),
        t(a_follower_that_relapses_stays_out),
        t(the_min_isr_lifts_the_bar),
        t(a_stall_outside_the_isr_is_no_relapse),
        t(a_follower_stays_if_the_min_isr_needs_it),
        t(a_stalled_leader_drops_no_follower),
        t(one_slow_sync_of_the_leader_prolongs_no_stall),
        t(acks_one_drops_a_stalled_follower_below_the_min_isr),
        t(a_follower_stays_if_all_disks_have_stalled),
        t(a_follower_stays_among_slow_disks),
        t(a_follower_stays_if_it_joins_during_a_slow_sync),
        t(a_follower_stays_if_it_begins_an_epoch_behind),
        t(a_slow_follower_stays_while_it_makes_progress),
        t(the_first_tick_after_a_pause_drops_no_follower),
        t(an_unsynced_topic_keeps_the_lag_time),
        t(a_known_stall_drops_the_follower_at_once),
        t(a_known_stall_expires_unless_the_controller_confirms_it),
    };
    cmocka_set_test_filter(getenv("FLUXMQ_TEST"));
    return cmocka_run_group_tests(tests, NULL, NULL);
}
