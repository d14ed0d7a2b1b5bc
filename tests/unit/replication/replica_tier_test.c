/* One tiered replica on a real log: TS3 (storage/log/log_tier.h) and TS5
 * (replication/replica_tier.h). The replica is on node 1. */
#include "replication/replica_tier.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdlib.h>
#include <cmocka.h>

#include "replication/replica_txn.h"
#include "storage/cleaner/due.h"
#include "storage/dir/log_dir_salvage.h"
#include "storage/os/disk_posix.h"
#include "tests/support/c/cleaner_fixture.h"

#define TXN RECORD_BATCH_TRANSACTIONAL

struct fixture {
    struct cleaner_fixture *c;
    struct replica_manager *m;
    struct replica *r;
    struct log_config config;
    int32_t partition_epoch;
};

static void on_alter_isr(void *ctx, const struct log_identity *id, const struct effect *e)
{
    (void)ctx, (void)id, (void)e;
}

static void on_offline(void *ctx, const struct log_identity *id, const char *why)
{
    (void)ctx, (void)id, (void)why;
}

static struct log *log_of(const struct fixture *f)
{
    return f->c->f.log;
}

static void run(struct fixture *f)
{
    (void)test_env_run(&f->c->f.t);
}

static void add_replica(struct fixture *f, int64_t high_watermark)
{
    f->c->f.t.pool_at_once = false; /* a replica submits jobs with its lock held */
    f->m = replica_manager_new(&(struct replica_manager_options){.env = &f->c->f.t.env,
                                                                 .node_id = 1,
                                                                 .on_alter_isr = on_alter_isr,
                                                                 .on_offline = on_offline});
    f->r = replica_manager_add(f->m, log_of(f), high_watermark);
}

static void drop_replica(struct fixture *f)
{
    run(f);
    log_observe(log_of(f), &(struct log_observer){.ctx = NULL});
    replica_unref(f->r);
    replica_manager_free(f->m);
}

static void crash(struct fixture *f)
{
    drop_replica(f);
    log_fixture_crash(&f->c->f);
    log_fixture_open(&f->c->f);
    add_replica(f, 0);
}

/* With `waits`, node 2 is in the ISR, and holds a leader's high watermark back. */
static void tell(struct fixture *f, int32_t leader, int32_t leader_epoch, bool waits)
{
    replica_set_state(f->r, &(struct partition_state){.leader = leader,
                                                      .leader_epoch = leader_epoch,
                                                      .partition_epoch = ++f->partition_epoch,
                                                      .replicas = {1, 2},
                                                      .isr = {1, 2},
                                                      .isr_broker_epochs = {10, 20},
                                                      .live_broker_epochs = {10, 20},
                                                      .replica_count = 2,
                                                      .isr_count = waits ? 2 : 1,
                                                      .effective_min_isr = 1});
}

/* The log is empty, has no replica yet, and keeps nothing that the bucket has. */
static int setup(void **state)
{
    struct fixture *f = *state = xcalloc(1, sizeof *f);
    void *c;

    (void)cleaner_fixture_setup(&c);
    f->c = c;
    f->config = f->c->f.config;
    f->config.is_tiered = f->config.cleanup_delete = true;
    f->config.cleanup_compact = false;
    f->config.retention_bytes = 0;
    f->c->f.config = f->config;
    log_configure(log_of(f), &f->config);
    return 0;
}

static int teardown(void **state)
{
    struct fixture *f = *state;
    void *c = f->c;

    if (f->r != NULL)
        drop_replica(f);
    (void)cleaner_fixture_teardown(&c);
    free(f);
    return 0;
}

/* Each segment has two records. */
static void fill(struct fixture *f, int64_t end, int32_t leader_epoch)
{
    while (log_end_offset(log_of(f)) < end) {
        cleaner_fixture_put(f->c, "k=v", .leader_epoch = leader_epoch);
        if (log_end_offset(log_of(f)) % 2 == 0)
            cleaner_fixture_roll(f->c);
    }
}

/* Returns the local start. */
static int64_t configure(struct fixture *f, int64_t start, int64_t limit)
{
    f->config.tier_start_offset = start;
    f->config.tier_limit_offset = limit;
    replica_configure(f->r, &f->config);
    run(f);
    return log_start_offset(log_of(f));
}

static int64_t tick(struct fixture *f)
{
    assert_true(replica_manager_tick(f->m, UINT64_C(30000000000)));
    run(f);
    return log_start_offset(log_of(f));
}

/* ---- TS3 ---- */

static void retention_stays_below_the_limit(void **state)
{
    struct fixture *f = *state;

    fill(f, 10, 0);
    assert_int_equal(log_maintain(log_of(f), 10, f->c->f.t.unix_ms), 0);
    f->config.tier_limit_offset = 5;
    log_configure(log_of(f), &f->config);
    assert_int_equal(log_maintain(log_of(f), 10, f->c->f.t.unix_ms), 2);
    assert_int_equal(log_start_offset(log_of(f)), 4);
}

static void an_upload_frees_the_disk_at_once(void **state)
{
    struct fixture *f = *state;

    fill(f, 10, 0);
    add_replica(f, 10);
    assert_int_equal(configure(f, 0, 0), 0);
    assert_int_equal(configure(f, 0, 7), 6);
    assert_false(log_fixture_exists(&f->c->f, "00000000000000000004.log"));
    assert_int_equal(log_start_soon(log_of(f), f->c->f.t.unix_ms), 0); /* clients lose nothing */
}

/* Without a local retention, only the start offset deletes. */
static void the_local_start_follows_as_far_as_the_high_watermark_allows(void **state)
{
    struct fixture *f = *state;
    size_t taken, room;

    fill(f, 10, 0);
    add_replica(f, 3);
    tell(f, 2, 0, true);
    f->config.retention_bytes = -1;
    assert_int_equal(configure(f, 0, 10), 0);
    assert_int_equal(configure(f, 7, 10), 3);
    assert_int_equal(tick(f), 3);
    assert_int_equal(
        replica_take(f->r, &(struct replica_take){.expected_end = 10, .leader_high_watermark = 10},
                     &taken, &room),
        ERR_NONE);
    assert_int_equal(tick(f), 7);
}

static void ignore_wake(struct replica_wait *w, enum replica_event event)
{
    (void)w;
    assert_int_equal(event, REPLICA_ADVANCED);
}

static void a_new_start_wakes_requests_even_below_the_local_start(void **state)
{
    struct fixture *f = *state;
    struct replica_wait w = {.offset = 11, .wake = ignore_wake};

    fill(f, 10, 0);
    add_replica(f, 10);
    assert_int_equal(configure(f, 0, 8), 8);

    uint64_t moves = replica_wait_add(f->r, &w);

    assert_int_equal(configure(f, 0, 9), 8);
    assert_non_null(w.replica);
    assert_int_equal(configure(f, 3, 9), 8);
    assert_null(w.replica);
    assert_true(replica_moves(f->r) > moves);
}

/* These records may be the last copy of what an unclean election has dropped (SV1). */
static void a_log_that_missed_an_unclean_election_deletes_nothing(void **state)
{
    struct fixture *f = *state;

    fill(f, 10, 3);
    add_replica(f, 10);
    f->config.tier_recovering_epoch = 4;
    assert_int_equal(configure(f, 2, 8), 0);
    assert_int_equal(log_maintain(log_of(f), 10, f->c->f.t.unix_ms), 0);
    tell(f, 1, 4, false);
    assert_int_equal(tick(f), 8);
}

static void a_new_leader_keeps_the_start_when_tiering_ends(void **state)
{
    struct fixture *f = *state;

    fill(f, 10, 0);
    add_replica(f, 3);
    tell(f, 1, 1, true);
    f->config.retention_bytes = -1;
    assert_int_equal(configure(f, 7, 7), 3);
    f->config.is_tiered = false;
    assert_int_equal(configure(f, 0, 0), 7);
}

/* R21: otherwise a slow follower would restart its log again and again. The wait has a limit. */
static void the_local_retention_waits_for_an_overtaken_follower(void **state)
{
    struct fixture *f = *state;
    const struct replica_read stale = {.log = {.offset = 0, .bytes_max = 1000},
                                       .leader_epoch = -1,
                                       .last_fetched_epoch = -1,
                                       .replica_id = 2};
    struct replica_read_result result;

    fill(f, 10, 0);
    add_replica(f, 10);
    tell(f, 1, 1, false);
    assert_int_equal(configure(f, 0, 4), 4);
    assert_int_equal(tick(f), 4);
    assert_int_equal(replica_read(f->r, &stale, &result), ERR_OFFSET_OUT_OF_RANGE);
    ioqueue_deinit(&result.data.data);
    assert_int_equal(configure(f, 0, 8), 4);
    assert_int_equal(log_maintain(log_of(f), 10, f->c->f.t.unix_ms), 0);

    f->c->f.t.now_ns += UINT64_C(89000000000); /* the lag time is 30 s, and a minute follows */
    assert_int_equal(tick(f), 4);
    f->c->f.t.now_ns += UINT64_C(2000000000);
    assert_int_equal(tick(f), 8);
}

static void the_cleaner_skips_a_tiered_log(void **state)
{
    struct fixture *f = *state;

    f->config.cleanup_compact = true;
    log_configure(log_of(f), &f->config);
    assert_false(cleanable_is_compacted(log_of(f)));
    f->config.is_tiered = false;
    log_configure(log_of(f), &f->config);
    assert_true(cleanable_is_compacted(log_of(f)));
}

/* ---- TS5 ---- */

/* The election of epoch 9 was unclean, unless a test says otherwise. */
static struct tier_facts facts(int64_t start, int64_t end, int32_t end_epoch, int32_t open)
{
    return (struct tier_facts){.leader_epoch = 9,
                               .recovering_epoch = 9,
                               .start_offset = start,
                               .end_offset = end,
                               .end_epoch = end_epoch,
                               .open_transactions = open};
}

static struct tier_needs needs(struct fixture *f, struct tier_facts c)
{
    return replica_tier_needs(f->r, &c);
}

static size_t salvage_entries(struct fixture *f, struct salvage_entry out[2])
{
    return log_manager_salvage_list(f->c->f.manager, "", out, 2);
}

static void a_log_must_continue_the_bucket(void **state)
{
    struct fixture *f = *state;

    fill(f, 4, 1);
    fill(f, 10, 3);
    add_replica(f, 0);
    assert_int_equal(needs(f, facts(0, 0, -1, 0)).mismatch, TIER_MISMATCH_NONE);
    assert_int_equal(needs(f, facts(0, 4, 1, 0)).mismatch, TIER_MISMATCH_NONE);
    assert_int_equal(needs(f, facts(0, 10, 3, 0)).mismatch, TIER_MISMATCH_NONE);
    assert_int_equal(needs(f, facts(0, 11, 3, 0)).mismatch, TIER_MISMATCH_SHORT);
    assert_int_equal(needs(f, facts(11, 4, 1, 0)).mismatch, TIER_MISMATCH_SHORT);
    assert_int_equal(needs(f, facts(0, 5, 1, 0)).mismatch, TIER_MISMATCH_EPOCH);
    assert_int_equal(needs(f, facts(0, 5, 4, 0)).mismatch, TIER_MISMATCH_EPOCH);
    assert_int_equal(needs(f, facts(5, 5, 4, 0)).mismatch, TIER_MISMATCH_NONE); /* all deleted */

    assert_int_equal(log_advance_start(log_of(f), 6), ERR_NONE);
    assert_int_equal(needs(f, facts(0, 6, 2, 0)).mismatch, TIER_MISMATCH_NONE); /* it cannot tell */
    assert_int_equal(needs(f, facts(0, 6, 4, 0)).mismatch, TIER_MISMATCH_EPOCH);
}

static void a_restart_salvages_and_is_not_repeated(void **state)
{
    struct fixture *f = *state;
    struct tier_facts c = facts(0, 6, 4, 0);
    struct salvage_entry entries[2];

    fill(f, 10, 3);
    add_replica(f, 10);
    tell(f, -1, 8, false);
    assert_int_equal(replica_tier_restart(f->r, &c), ERR_FENCED_LEADER_EPOCH);
    tell(f, -1, 9, false);
    assert_int_equal(replica_tier_restart(f->r, &c), ERR_NONE);
    assert_int_equal(salvage_entries(f, entries), 1);
    assert_int_equal(entries[0].manifest.start_offset, 0);
    assert_int_equal(entries[0].manifest.end_offset, 10);
    crash(f);
    assert_int_equal(log_start_offset(log_of(f)), 6);
    assert_int_equal(log_end_offset(log_of(f)), 6);
    assert_false(log_wants_producers(log_of(f)));
    assert_int_equal(needs(f, c).mismatch, TIER_MISMATCH_NONE);

    fill(f, 8, 9);
    crash(f);
    c.leader_epoch = c.recovering_epoch = 12;
    assert_int_equal(needs(f, c).mismatch, TIER_MISMATCH_NONE);
    assert_int_equal(log_leader_epoch_at(log_of(f), 5), -1); /* only the manifest knows */
    assert_int_equal(log_leader_epoch_at(log_of(f), 6), 9);
}

/* A single replica has lost records in a power failure, after they were uploaded. */
static void a_prefix_of_the_bucket_is_not_salvaged(void **state)
{
    struct fixture *f = *state;
    struct tier_facts c = facts(0, 20, 3, 0);
    struct salvage_entry entries[2];

    c.recovering_epoch = 0;
    fill(f, 10, 3);
    add_replica(f, 10);
    tell(f, -1, 9, false);
    assert_int_equal(replica_tier_restart(f->r, &c), ERR_NONE);
    assert_int_equal(log_end_offset(log_of(f)), 20);
    assert_int_equal(salvage_entries(f, entries), 0);
}

static const struct tier_result results[] = {
    {.producer_id = 7, .producer_epoch = 5},
    {.producer_id = 8, .producer_epoch = 5, .is_aborted = true},
    {.producer_id = 9, .producer_epoch = 5},
};

/* Returns how many of the first `count` markers were missing. */
static int32_t write_markers(struct fixture *f, const struct tier_facts *c, int32_t count)
{
    int32_t written;

    assert_int_equal(replica_tier_write_markers(f->r, c, results, count, &written), ERR_NONE);
    return written;
}

/* The log is that of a follower to which the first leader has replicated one marker. */
static void a_second_leader_writes_the_rest_of_the_markers(void **state)
{
    struct fixture *f = *state;
    struct tier_facts c = facts(0, 20, 3, 3);

    add_replica(f, 0);
    tell(f, -1, 9, false);
    assert_true(needs(f, c).markers);
    assert_int_equal(replica_tier_restart(f->r, &c), ERR_NONE);
    assert_true(needs(f, c).markers);
    assert_int_equal(write_markers(f, &c, 1), 1);
    crash(f);
    tell(f, -1, ++c.leader_epoch, false);
    assert_int_equal(needs(f, c).mismatch, TIER_MISMATCH_NONE);
    assert_true(needs(f, c).markers);
    assert_int_equal(write_markers(f, &c, 3), 2);
    assert_string_equal(cleaner_fixture_text(f->c), "20:commit | 21:abort | 22:commit");
    assert_false(needs(f, c).markers);
    assert_int_equal(write_markers(f, &c, 3), 0);
}

static bool next_marker(const void *ctx, uint64_t *decision, struct decided_marker *out)
{
    (void)ctx;
    *out = (struct decided_marker){.marker = {.producer_id = 77, .serial = 1, .commit = true}};
    return (*decision)++ == 0;
}

static enum err read_as_consumer(struct fixture *f)
{
    const struct replica_read q = {.log = {.offset = 20, .bytes_max = 1000},
                                   .leader_epoch = -1,
                                   .last_fetched_epoch = -1,
                                   .replica_id = -1};
    struct replica_read_result out;
    enum err e = replica_read(f->r, &q, &out);

    ioqueue_deinit(&out.data.data);
    return e;
}

/* R26: if this leader failed now, a marker would put its epoch into the next leader's report. */
static void nothing_is_written_or_read_before_the_report(void **state)
{
    struct fixture *f = *state;
    struct tier_facts c = facts(0, 20, 3, 3);
    const struct marker_source due = {.next = next_marker};

    add_replica(f, 0);
    tell(f, -1, 9, false);
    assert_int_equal(replica_tier_restart(f->r, &c), ERR_NONE);
    replica_set_state(f->r, &(struct partition_state){.leader = 1,
                                                      .leader_epoch = 9,
                                                      .partition_epoch = ++f->partition_epoch,
                                                      .replicas = {1},
                                                      .isr = {1},
                                                      .replica_count = 1,
                                                      .isr_count = 1,
                                                      .effective_min_isr = 1,
                                                      .recovering = true,
                                                      .reports_log = true});
    for (int attempt = 0; attempt < 3; attempt++, run(f))
        assert_int_equal(replica_write_markers(f->r, &due, 0), ERR_AGAIN);
    assert_int_equal(read_as_consumer(f), ERR_NOT_LEADER_OR_FOLLOWER);
    assert_int_equal(log_end_offset(log_of(f)), 20);

    assert_true(needs(f, c).markers);
    tell(f, 1, 9, false);
    assert_int_equal(read_as_consumer(f), ERR_NONE);
    assert_int_equal(replica_write_markers(f->r, &due, 0), ERR_NONE);
    assert_int_equal(log_end_offset(log_of(f)), 21);
}

/* After a restore, the cluster gives the same id to a new producer, with a lower epoch. */
static void the_markers_leave_their_producers_unknown(void **state)
{
    struct fixture *f = *state;
    struct tier_facts c = facts(0, 20, 3, 3);

    add_replica(f, 0);
    tell(f, -1, 9, false);
    assert_int_equal(replica_tier_restart(f->r, &c), ERR_NONE);
    assert_int_equal(write_markers(f, &c, 3), 3);
    crash(f);
    assert_int_equal(log_producer(log_of(f), 7).coordinator_epoch, -1); /* any serial may follow */
    assert_int_equal(log_fixture_append(&f->c->f, .producer_id = 7, .leader_epoch = 9), ERR_NONE);
    assert_int_equal(
        log_fixture_append(&f->c->f, .producer_id = 8, .sequence = 40, .leader_epoch = 9),
        ERR_NONE);
}

/* Otherwise the leader would abort the committed transaction as unknown. */
static void a_log_that_has_lost_only_markers_keeps_its_records(void **state)
{
    struct fixture *f = *state;
    struct tier_facts c = facts(0, 3, 0, 3);

    cleaner_fixture_put(f->c, "a=1", .producer_id = 7, .attributes = TXN);
    cleaner_fixture_put(f->c, "b=1", .producer_id = 8, .attributes = TXN);
    cleaner_fixture_put(f->c, "c=1", .producer_id = 9, .attributes = TXN);
    cleaner_fixture_end_transaction(f->c, 9, true);
    cleaner_fixture_put(f->c, "c=2", .producer_id = 9, .sequence = 1, .attributes = TXN);
    cleaner_fixture_put(f->c, "d=1");
    add_replica(f, 0);
    tell(f, -1, 9, false);
    assert_int_equal(needs(f, c).mismatch, TIER_MISMATCH_NONE);
    assert_true(needs(f, c).markers);
    assert_int_equal(write_markers(f, &c, 3), 2);
    assert_string_equal(
        cleaner_fixture_text(f->c),
        "0:a=1 T | 1:b=1 T | 2:c=1 T | 3:commit | 4:c=2 T | 5:d=1 | 6:commit | 7:abort");
    assert_false(needs(f, c).markers);
    assert_int_equal(log_producer(log_of(f), 7).producer_epoch, 5);
}

static void a_mirror_and_deleted_records_need_no_markers(void **state)
{
    struct fixture *f = *state;
    struct tier_facts mirror = facts(0, 20, 3, 3);

    mirror.has_foreign_txns = true;
    add_replica(f, 0);
    assert_int_equal(needs(f, mirror).mismatch, TIER_MISMATCH_SHORT);
    assert_false(needs(f, mirror).markers);
    assert_false(needs(f, facts(20, 20, 3, 3)).markers);
}

static int calls_left;

static enum err rename_until_gone(struct env *env, const char *from, const char *to,
                                  struct errmsg *why)
{
    return calls_left-- > 0 ? disk_posix_ops.rename(env, from, to, why) : ERR_IO;
}

static enum err open_until_gone(struct env *env, const char *path, unsigned flags,
                                struct file **out, struct errmsg *why)
{
    return calls_left-- > 0 ? disk_posix_ops.open(env, path, flags, out, why) : ERR_IO;
}

static enum err unlink_until_gone(struct env *env, const char *path, struct errmsg *why)
{
    return calls_left-- > 0 ? disk_posix_ops.unlink(env, path, why) : ERR_IO;
}

static enum err settle(struct fixture *f, const struct tier_facts *c)
{
    struct tier_needs n = needs(f, *c);
    enum err e = ERR_NONE;
    int32_t written;

    tell(f, -1, c->leader_epoch, false);
    if (n.mismatch != TIER_MISMATCH_NONE)
        e = replica_tier_restart(f->r, c);
    return e == ERR_NONE && n.markers ? replica_tier_write_markers(f->r, c, results, 3, &written)
                                      : e;
}

static void a_crash_at_any_step_gives_the_same_log(void **state)
{
    bool is_done = false;

    for (int calls = 0; !is_done; calls++) {
        struct fixture *f = *state;
        struct tier_facts c = facts(0, 3, 4, 3);
        struct salvage_entry entries[2];

        fill(f, 5, 3);
        add_replica(f, 5);
        calls_left = calls;
        f->c->f.t.disk.rename = rename_until_gone;
        f->c->f.t.disk.open = open_until_gone;
        f->c->f.t.disk.unlink = unlink_until_gone;
        is_done = settle(f, &c) == ERR_NONE;
        crash(f);
        c.leader_epoch++;
        assert_int_equal(settle(f, &c), ERR_NONE);
        assert_string_equal(cleaner_fixture_text(f->c), "3:commit | 4:abort | 5:commit");
        assert_int_equal(salvage_entries(f, entries), 1);
        assert_int_equal(entries[0].manifest.start_offset, 0);
        assert_int_equal(entries[0].manifest.end_offset, 5);
        (void)teardown(state);
        (void)setup(state);
    }
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(retention_stays_below_the_limit),
        TEST(an_upload_frees_the_disk_at_once),
        TEST(the_local_start_follows_as_far_as_the_high_watermark_allows),
        TEST(a_new_start_wakes_requests_even_below_the_local_start),
        TEST(a_log_that_missed_an_unclean_election_deletes_nothing),
        TEST(a_new_leader_keeps_the_start_when_tiering_ends),
        TEST(the_local_retention_waits_for_an_overtaken_follower),
        TEST(the_cleaner_skips_a_tiered_log),
        TEST(a_log_must_continue_the_bucket),
        TEST(a_restart_salvages_and_is_not_repeated),
        TEST(a_prefix_of_the_bucket_is_not_salvaged),
        TEST(a_second_leader_writes_the_rest_of_the_markers),
        TEST(nothing_is_written_or_read_before_the_report),
        TEST(the_markers_leave_their_producers_unknown),
        TEST(a_log_that_has_lost_only_markers_keeps_its_records),
        TEST(a_mirror_and_deleted_records_need_no_markers),
        TEST(a_crash_at_any_step_gives_the_same_log),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
