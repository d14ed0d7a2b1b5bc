/* Mirrors on real logs (replication/replica_link.h, storage/log/log_link.h): Y1, Y4, Y5 and Y6.
 * Node 1 leads, and node 2 follows where a test adds it. */
#include "replication/replica_link.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <cmocka.h>

#include "protocol/records/crc32c.h"
#include "replication/replica_traffic.h"
#include "replication/replica_txn.h"
#include "storage/format/link_state.h"
#include "storage/log/log_link.h"
#include "storage/tools/verify.h"
#include "tests/support/c/cleaner_fixture.h"

#define TXN  RECORD_BATCH_TRANSACTIONAL
#define WIDE (INT64_C(1) << 33)

struct node {
    struct cleaner_fixture *c;
    struct replica_manager *m;
    struct replica *r;
    int32_t id;
};

struct fixture {
    struct node leader, follower;
    struct partition_state state;
    bool waits_for_start;
    int64_t follower_start; /* that it reports as stored */
};

static void on_alter_isr(void *ctx, const struct log_identity *id, const struct effect *e)
{
    (void)ctx;
    (void)id;
    (void)e;
}

static void on_offline(void *ctx, const struct log_identity *id, const char *why)
{
    (void)ctx;
    fail_msg("%s is offline: %s", id->topic, why);
}

static struct log *log_of(const struct node *n)
{
    return n->c->f.log;
}

static void add_replica(struct node *n)
{
    n->c->f.t.pool_at_once = false; /* a replica submits jobs with its lock held */
    n->m = replica_manager_new(&(struct replica_manager_options){.env = &n->c->f.t.env,
                                                                 .node_id = n->id,
                                                                 .on_alter_isr = on_alter_isr,
                                                                 .on_offline = on_offline});
    n->r = replica_manager_add(n->m, log_of(n), 0);
}

static void drop_replica(struct node *n)
{
    (void)test_env_run(&n->c->f.t);
    log_observe(log_of(n), &(struct log_observer){.ctx = NULL});
    replica_unref(n->r);
    replica_manager_free(n->m);
}

static void tell(struct fixture *f)
{
    f->state.partition_epoch++;
    replica_set_state(f->leader.r, &f->state);
    replica_set_state(f->follower.r, &f->state);
}

static void move_to(struct fixture *f, enum partition_link_mode mode)
{
    f->state.link_mode = mode;
    f->state.leader_epoch++;
    if (mode == PARTITION_LINK_PROMOTED)
        f->state.writable_epoch = f->state.leader_epoch;
    tell(f);
}

static int setup(void **state)
{
    struct fixture *f = xcalloc(1, sizeof *f);
    struct node *nodes[] = {&f->leader, &f->follower};

    for (int i = 0; i < 2; i++) {
        void *c;

        (void)cleaner_fixture_setup(&c);
        *nodes[i] = (struct node){.c = c, .id = i + 1};
        add_replica(nodes[i]);
    }
    f->state = (struct partition_state){.leader = 1,
                                        .replicas = {1, 2},
                                        .isr = {1, 2},
                                        .isr_broker_epochs = {10, 20},
                                        .live_broker_epochs = {10, 20},
                                        .replica_count = 2,
                                        .isr_count = 1,
                                        .effective_min_isr = 1,
                                        .link_mode = PARTITION_LINK_FETCHING};
    tell(f);
    *state = f;
    return 0;
}

static void assert_verifies(struct node *n)
{
    struct log_fixture *l = &n->c->f;
    struct verify_report report = {.v = NULL};
    struct partition_summary summary;
    struct partition_facts facts;
    struct log_dir_facts dir;
    char folder[1024];

    (void)snprintf(folder, sizeof folder, "%s/orders-0", l->dir);
    log_dir_facts_read(&dir, &l->t.env, l->dir, &report);
    log_dir_facts_of(&dir, "orders", 0, &facts);
    verify_partition(&l->t.env, folder, &facts, &(struct verify_options){.deep = true}, &report,
                     &summary);
    for (size_t i = 0; i < report.count; i++) {
        if (strstr(report.v[i].path, "-delete") == NULL) /* segments that wait for their removal */
            fail_msg("%s: %s", report.v[i].path, report.v[i].text);
    }
    verify_report_deinit(&report);
    log_dir_facts_deinit(&dir);
}

/* Every test ends with logs in which `fluxmq verify` finds nothing. */
static int teardown(void **state)
{
    struct fixture *f = *state;
    struct node *nodes[] = {&f->leader, &f->follower};

    for (int i = 0; i < 2; i++) {
        void *c = nodes[i]->c;

        drop_replica(nodes[i]);
        log_fixture_close(&nodes[i]->c->f);
        assert_verifies(nodes[i]);
        (void)cleaner_fixture_teardown(&c);
    }
    free(f);
    return 0;
}

/* The replica has no state afterwards, as before the node has an image. */
static void restart(struct node *n, bool is_clean)
{
    drop_replica(n);
    (is_clean ? log_fixture_close : log_fixture_crash)(&n->c->f);
    log_fixture_open(&n->c->f);
    add_replica(n);
}

static void has_room(struct log_room_waiter *w)
{
    list_node_init(&w->node);
}

static void wait_for_room(struct node *n, size_t size)
{
    struct log_room_waiter w = {.ready = has_room};

    log_wait_for_room(log_of(n), size, &w);
    (void)test_env_run(&n->c->f.t);
}

/* The source's batch has the leader epoch 99 there. */
static enum err copy_buf(struct fixture *f, int64_t offset, struct iobuf *b)
{
    const struct replica_link_append a = {f->state.leader_epoch, log_end_offset(log_of(&f->leader)),
                                          iobuf_bytes(b), b->len, f->leader.c->f.t.unix_ms};
    size_t taken, room;
    enum err e;

    record_batch_patch(iobuf_bytes(b), offset, 99);
    for (int i = 0; (e = replica_link_append(f->leader.r, &a, &taken, &room)) == ERR_AGAIN; i++) {
        assert_true(i < 6);
        wait_for_room(&f->leader, room);
    }
    assert_int_equal(taken, e == ERR_NONE ? b->len : 0);
    iobuf_unref(b);
    return e;
}

#define BATCH(text, ...)                                                                           \
    cleaner_fixture_batch((text), &(struct batch_spec){.records = 0, __VA_ARGS__})
#define COPY(f, offset, ...) assert_int_equal(copy_buf((f), (offset), BATCH(__VA_ARGS__)), ERR_NONE)

/* With a context, one marker is due: producer 7 has committed its first transaction. */
static bool next_marker(const void *ctx, uint64_t *decision, struct decided_marker *out)
{
    *out = (struct decided_marker){.marker = {.producer_id = 7, .serial = 1, .commit = true}};
    return ctx != NULL && (*decision)++ == 0;
}

/* Returns the base offset that the producer is told, or the negative error. */
static int64_t produce(struct fixture *f, struct iobuf *b)
{
    const struct replica_txn txn = {.due = {.next = next_marker}, .serial = 1};
    struct record_batch batch;
    struct replica_append_result out;
    enum err e;

    assert_int_equal(record_batch_parse(b->ptr, b->len, &batch), ERR_NONE);

    const struct replica_append a = {.batch = &batch,
                                     .bytes = iobuf_bytes(b),
                                     .acks = 1,
                                     .leader_epoch = -1,
                                     .txn = record_batch_is_transactional(&batch) ? &txn : NULL};

    for (int i = 0; (e = replica_append(f->leader.r, &a, &out)) == ERR_AGAIN; i++) {
        assert_true(i < 6);
        wait_for_room(&f->leader, b->len);
    }
    iobuf_unref(b);
    return e == ERR_NONE ? out.log.base_offset : -(int64_t)e;
}

static struct replica_view look(const struct node *n)
{
    struct replica_view v;

    replica_look(n->r, &v);
    return v;
}

static void take_batch(void *ctx, const struct record_batch *b)
{
    struct fixture *f = ctx;
    const struct replica_take t = {.leader_epoch = f->state.leader_epoch,
                                   .expected_end = log_end_offset(log_of(&f->follower)),
                                   .records = b->ptr,
                                   .records_size = (size_t)b->size_bytes,
                                   .leader_high_watermark = look(&f->leader).high_watermark};
    size_t taken, room;
    enum err e;

    for (int i = 0; (e = replica_take(f->follower.r, &t, &taken, &room)) == ERR_AGAIN; i++) {
        assert_true(i < 6);
        wait_for_room(&f->follower, room);
    }
    assert_int_equal(e, ERR_NONE);
}

/* The follower copies the rest, and acknowledges it. */
static void replicate(struct fixture *f)
{
    struct replica_read_result out = {.diverging_epoch = -1};

    cleaner_fixture_each(f->leader.c, log_end_offset(log_of(&f->follower)), take_batch, f);
    assert_int_equal(
        replica_on_fetch(f->leader.r,
                         &(struct replica_fetch){.replica = 2,
                                                 .broker_epoch = 20,
                                                 .leader_epoch = f->state.leader_epoch,
                                                 .log_start_offset = f->follower_start,
                                                 .fetch_offset = look(&f->follower).log_end_offset},
                         -1, &out),
        ERR_NONE);
}

static enum seal_wait seal(struct fixture *f, int64_t *end)
{
    const struct replica_link_seal s = {f->state.leader_epoch,
                                        f->state.link_mode == PARTITION_LINK_ABORTING, 1000,
                                        f->waits_for_start};
    enum seal_wait wait = SEAL_WAIT_SYNC;

    for (int i = 0; i < 5 && (wait == SEAL_WAIT_SYNC || wait == SEAL_WAIT_MARKERS); i++) {
        wait = replica_link_seal(f->leader.r, &s, end);
        (void)test_env_run(&f->leader.c->f.t);
    }
    return wait;
}

static int32_t last_sequence(const struct node *n, int64_t producer_id)
{
    return log_producer(log_of(n), producer_id).last_sequence;
}

/* ---- copying ---- */

static void a_batch_keeps_its_offset_and_gets_the_local_epoch(void **state)
{
    struct fixture *f = *state;
    struct replica_link_tail tail;
    struct traffic sum = {{0}};

    assert_int_equal(replica_link_tail(f->leader.r, &tail), ERR_NONE);
    assert_int_equal(tail.bytes, 0);
    COPY(f, 3, "a=1 b=1", );
    assert_string_equal(cleaner_fixture_text(f->leader.c), "3:a=1 4:b=1");
    assert_int_equal(log_latest_epoch(log_of(&f->leader)), 0);
    assert_int_equal(look(&f->leader).high_watermark, 5);
    assert_int_equal(replica_traffic_collect(f->leader.r, &sum).counts[TRAFFIC_RECORDS_IN], 2);
    assert_int_equal(replica_link_tail(f->leader.r, &tail), ERR_NONE);
    assert_int_equal(tail.offset, 3);
    assert_int_equal(copy_buf(f, 4, BATCH("c=1", )), ERR_OFFSET_OUT_OF_RANGE);
    f->state.leader_epoch++; /* the replica has not heard of it */
    assert_int_equal(copy_buf(f, 5, BATCH("c=1", )), ERR_FENCED_LEADER_EPOCH);
    move_to(f, PARTITION_LINK_SEALING);
    assert_int_equal(copy_buf(f, 5, BATCH("c=1", )), ERR_FENCED_LEADER_EPOCH);
}

static void an_epoch_begins_at_the_same_offset_on_every_replica(void **state)
{
    struct fixture *f = *state;

    COPY(f, 0, "a=1", );
    move_to(f, PARTITION_LINK_FETCHING);
    COPY(f, 10, "b=1", );
    COPY(f, 20, "c=1", );
    replicate(f);
    assert_string_equal(cleaner_fixture_text(f->follower.c), "0:a=1 | (1-1) | 10:b=1 | 20:c=1");
    assert_int_equal(log_leader_epoch_at(log_of(&f->follower), 1), 1);
}

static struct iobuf *with_attributes(struct iobuf *b, int16_t attributes)
{
    store_be16(iobuf_bytes(b) + RECORD_BATCH_CRC_START, (uint16_t)attributes);
    store_be32(iobuf_bytes(b) + 17,
               crc32c(0, b->ptr + RECORD_BATCH_CRC_START, b->len - RECORD_BATCH_CRC_START));
    return b;
}

static void odd_batches_and_wide_gaps_are_stored_recovered_and_cleaned(void **state)
{
    struct fixture *f = *state;
    struct node *nodes[] = {&f->leader, &f->follower};
    struct log_sum sums[2];

    COPY(f, WIDE, "a=1", .producer_id = INT64_MAX, .producer_epoch = -9, .sequence = -5);
    COPY(f, WIDE + 1, "b=1 a=2", .producer_id = 7, .sequence = INT32_MAX,
         .timestamp_ms = INT64_MAX - 9);
    COPY(f, 2 * WIDE, "b=2", .producer_id = -7, .timestamp_ms = INT64_MIN, .attributes = TXN);
    assert_int_equal(copy_buf(f, 2 * WIDE + 1, log_fixture_marker(8, -1, false, INT32_MIN)), 0);
    assert_int_equal(copy_buf(f, 3 * WIDE, BATCH("c=1", .producer_id = 7, .producer_epoch = -1)),
                     0);
    assert_int_equal(copy_buf(f, INT64_MAX, BATCH("c=2", )), ERR_INVALID_RECORD);
    assert_int_equal(copy_buf(f, 4 * WIDE,
                              with_attributes(log_fixture_batch(&(struct batch_spec){
                                                  .value_bytes = LOG_LINK_CONTROL_BYTES_MAX}),
                                              RECORD_BATCH_CONTROL)),
                     ERR_INVALID_RECORD);
    replicate(f);
    for (int i = 0; i < 2; i++) {
        restart(nodes[i], false);
        assert_int_equal(log_end_offset(log_of(nodes[i])), 3 * WIDE + 1);
        assert_int_equal(log_sum(log_of(nodes[i]), 0, INT64_MAX, INT64_MAX, &sums[i]), ERR_NONE);
        assert_int_equal(sums[i].batches, 5);
        cleaner_fixture_clean(nodes[i]->c);
        restart(nodes[i], false);
        assert_string_equal(cleaner_fixture_text(nodes[i]->c),
                            "(8589934592-8589934592) | 8589934594:a=2 | 17179869184:b=2 | "
                            "17179869185:abort | 25769803776:c=1");
    }
    assert_int_equal(sums[0].sum, sums[1].sum);
}

static void open_transactions_are_bounded(void **state)
{
    struct fixture *f = *state;
    int64_t most = LOG_LINK_OPEN_TRANSACTIONS_MAX;

    f->leader.c->f.config.segment_bytes = 1 << 30;
    log_configure(log_of(&f->leader), &f->leader.c->f.config);
    for (int64_t i = 0; i < most; i++)
        COPY(f, i, "a=1", .producer_id = i + 1, .attributes = TXN);
    assert_int_equal(copy_buf(f, most, BATCH("a=1", .producer_id = most + 1, .attributes = TXN)),
                     ERR_INVALID_RECORD);
    COPY(f, most, "a=1", .producer_id = 1, .sequence = 1, .attributes = TXN);
}

static void clients_cannot_write_to_a_mirror(void **state)
{
    struct fixture *f = *state;
    const struct marker_source none = {.next = next_marker};
    int64_t requested, low;

    COPY(f, 0, "a=1", .producer_id = 7, .attributes = TXN);

    struct producer_view open = log_producer(log_of(&f->leader), 7);

    assert_int_equal(replica_abort_unknown(f->leader.r, &none, &open, 0), ERR_POLICY_VIOLATION);
    for (int mode = PARTITION_LINK_FROZEN; mode <= PARTITION_LINK_ABORTING; mode++) {
        move_to(f, (enum partition_link_mode)mode);
        assert_int_equal(produce(f, BATCH("b=1", )), -ERR_POLICY_VIOLATION);
        assert_int_equal(replica_delete_records(f->leader.r, 1, NULL, &requested, &low),
                         ERR_POLICY_VIOLATION);
    }
    assert_string_equal(cleaner_fixture_text(f->leader.c), "0:a=1 T");
}

/* ---- the start (Y5) ---- */

static void a_skip_moves_the_start_when_it_is_replicated(void **state)
{
    struct fixture *f = *state;
    struct replica_link_view v;

    f->state.isr_count = 2;
    tell(f);
    COPY(f, 0, "a=1", .producer_id = 7, .attributes = TXN);
    assert_int_equal(replica_link_advance_start(f->leader.r, 0, 1), ERR_NONE);
    assert_int_equal(look(&f->leader).log_start_offset, 0);
    /* The open transaction's record is above the high watermark, so it cannot be deleted yet. */
    assert_int_equal(replica_link_restart(f->leader.r, 0, WIDE), ERR_AGAIN);
    replicate(f);
    assert_int_equal(replica_link_restart(f->leader.r, 0, WIDE), ERR_NONE);
    assert_true(replica_link_view(f->leader.r, &v) && v.is_empty);
    assert_int_equal(v.log_end_offset, WIDE);
    assert_int_equal(look(&f->leader).log_start_offset, 1);
    replicate(f);
    assert_int_equal(look(&f->leader).log_start_offset, WIDE);
    COPY(f, WIDE, "b=1", );
    replicate(f);
    assert_int_equal(look(&f->leader).last_stable_offset, WIDE + 1);
    assert_int_equal(look(&f->follower).log_start_offset, WIDE);
    restart(&f->follower, false);
    assert_int_equal(log_last_stable_offset(log_of(&f->follower), WIDE + 1), WIDE + 1);
}

/* K22 */
/* A clean stop writes a producer snapshot, so the next start does not replay the skip. */
static void a_restart_remembers_a_skip(void **state)
{
    struct fixture *f = *state;

    f->state.isr_count = 2;
    tell(f);
    assert_int_equal(replica_link_restart(f->leader.r, 0, 50), ERR_NONE);
    restart(&f->leader, true);
    f->state.leader_epoch++;
    tell(f);
    assert_int_equal(look(&f->leader).log_start_offset, 0);
    replicate(f);
    assert_int_equal(look(&f->leader).log_start_offset, 50);
}

static void a_tombstone_outlives_the_horizon_of_the_source(void **state)
{
    struct fixture *f = *state;
    struct cleaner_fixture *c = f->leader.c;

    COPY(f, 0, "a=- b=1", .attributes = RECORD_BATCH_DELETE_HORIZON);
    COPY(f, 2, "c=1", );
    log_set_removal_offset(c->f.log, 3);
    cleaner_fixture_clean(c);
    cleaner_fixture_clean(c);
    assert_string_equal(cleaner_fixture_text(c), "0:a=- 1:b=1 H | 2:c=1");
    c->f.t.unix_ms += CLEANER_FIXTURE_RETENTION_MS;
    cleaner_fixture_clean(c);
    assert_string_equal(cleaner_fixture_text(c), "1:b=1 H | 2:c=1");
}

/* ---- sealing ---- */

/* Y20: otherwise the next leader would serve the deleted records again. */
static void a_promotion_waits_until_the_isr_has_stored_the_start(void **state)
{
    struct fixture *f = *state;
    int64_t end = -1;

    f->state.isr_count = 2;
    tell(f);
    COPY(f, 0, "a=1 b=1 c=1", );
    replicate(f);
    assert_int_equal(replica_link_advance_start(f->leader.r, f->state.leader_epoch, 2), ERR_NONE);
    move_to(f, PARTITION_LINK_SEALING);
    replicate(f);
    assert_int_equal(seal(f, &end), SEAL_WAIT_NONE); /* a failover */
    f->waits_for_start = true;
    assert_int_equal(seal(f, &end), SEAL_WAIT_START);
    f->follower_start = 2;
    replicate(f);
    assert_int_equal(seal(f, &end), SEAL_WAIT_NONE);
    assert_int_equal(log_kept_start_offset(log_of(&f->leader)), 2);
}

static void sealing_waits_for_the_isr_and_aborts_what_is_open(void **state)
{
    struct fixture *f = *state;
    int64_t end;

    f->state.effective_min_isr = 2;
    tell(f);
    COPY(f, 0, "a=1", .producer_id = 7, .attributes = TXN);
    assert_int_equal(seal(f, &end), SEAL_WAIT_STATE);
    move_to(f, PARTITION_LINK_SEALING);
    assert_int_equal(seal(f, &end), SEAL_WAIT_MIN_ISR);
    assert_int_equal(replica_link_seal_wait(f->leader.r), SEAL_WAIT_MIN_ISR);
    f->state.isr_count = 2;
    tell(f);
    assert_int_equal(seal(f, &end), SEAL_WAIT_FOLLOWERS);
    replicate(f);
    assert_int_equal(seal(f, &end), SEAL_WAIT_NONE);
    assert_int_equal(end, 1);
    move_to(f, PARTITION_LINK_ABORTING);
    assert_int_equal(seal(f, &end), SEAL_WAIT_FOLLOWERS);
    replicate(f);
    assert_int_equal(seal(f, &end), SEAL_WAIT_NONE);
    assert_int_equal(look(&f->leader).durable_end_offset, 2);
    assert_string_equal(cleaner_fixture_text(f->follower.c), "0:a=1 T | 1:abort");
}

/* ---- the promotion (Y6) ---- */

/* Producers 7 and 8 have written at the source, and a local producer 7 writes at offset 3. */
static void promote_and_collide(struct fixture *f)
{
    COPY(f, 0, "a=1 b=1", .producer_id = 7);
    COPY(f, 2, "c=1", .producer_id = 8);
    assert_true(log_fixture_exists(&f->leader.c->f, FILE_LINK)); /* with the epoch 0 */
    move_to(f, PARTITION_LINK_PROMOTED);
    assert_int_equal(produce(f, BATCH("d=1 e=1", .producer_id = 7)), 3);
}

static void the_sources_producers_are_forgotten_once(void **state)
{
    struct fixture *f = *state;

    promote_and_collide(f);
    replicate(f);
    for (int round = 0; round < 4; round++) { /* a replay, a clean stop, and both after a roll */
        if (round == 2) {
            cleaner_fixture_roll(f->leader.c);
            cleaner_fixture_roll(f->follower.c);
        }
        restart(&f->leader, round % 2 == 1);
        restart(&f->follower, round % 2 == 1);
        assert_int_equal(last_sequence(&f->follower, 8), -1);
        f->state.leader_epoch++;
        tell(f);
        assert_int_equal(produce(f, BATCH("d=1 e=1", .producer_id = 7)), 3); /* a retry */
        assert_int_equal(produce(f, BATCH("f=1", )), 5 + round);
        replicate(f);
        assert_int_equal(last_sequence(&f->follower, 7), 1);
    }
}

static void a_truncation_below_the_promotion_forgets_them_again(void **state)
{
    struct fixture *f = *state;

    promote_and_collide(f);
    replicate(f);
    assert_int_equal(
        replica_cut(f->follower.r, &(struct replica_cut){.leader_epoch = 1, .offset = 3}),
        ERR_NONE);
    assert_int_equal(last_sequence(&f->follower, 8), 0);
    replicate(f);
    assert_int_equal(last_sequence(&f->follower, 8), -1);
}

/* After an unclean election, a log that has reached the writable epoch gets more foreign batches.
 */
static void a_leader_that_has_appended_nothing_forgets_them_again(void **state)
{
    struct fixture *f = *state;

    COPY(f, 0, "a=1", .producer_id = 7);
    replicate(f);
    COPY(f, 1, "b=1", .producer_id = 8);
    f->state.leader = f->state.isr[0] = 2;
    move_to(f, PARTITION_LINK_PROMOTED);
    assert_int_equal(last_sequence(&f->follower, 7), -1);
    f->state.leader = f->state.isr[0] = 1;
    f->state.leader_epoch++;
    tell(f);
    assert_int_equal(
        replica_cut(f->follower.r, &(struct replica_cut){.leader_epoch = 2, .offset = 1}),
        ERR_NONE);
    assert_int_equal(produce(f, BATCH("c=1", )), 2);
    replicate(f);
    assert_int_equal(last_sequence(&f->follower, 8), -1);
}

/* F10 */
static void begin_follower_at(struct fixture *f, int64_t offset)
{
    struct replica_cut cut = {f->state.leader_epoch, offset, .restart = true};
    uint8_t *producers = log_producers_before(log_of(&f->leader), offset, &cut.producers_size);

    cut.producers = producers;
    assert_int_equal(replica_cut(f->follower.r, &cut), ERR_NONE);
    free(producers);
    replicate(f);
}

static void a_new_replica_knows_the_local_producers_only(void **state)
{
    struct fixture *f = *state;

    promote_and_collide(f);
    assert_int_equal(produce(f, BATCH("f=1", )), 5);
    for (int64_t start = 2; start <= 5; start += start - 1) { /* before, at and after the cut */
        begin_follower_at(f, start);
        assert_int_equal(last_sequence(&f->follower, 7), 1);
        assert_int_equal(last_sequence(&f->follower, 8), -1);
    }
}

static void a_second_promotion_forgets_them_again(void **state)
{
    struct fixture *f = *state;

    promote_and_collide(f);
    move_to(f, PARTITION_LINK_FETCHING);
    COPY(f, 5, "f=1", .producer_id = 9);
    cleaner_fixture_roll(f->leader.c);
    move_to(f, PARTITION_LINK_PROMOTED);
    assert_int_equal(produce(f, BATCH("g=1", .producer_id = 9)), 6);
    restart(&f->leader, false);
    assert_int_equal(last_sequence(&f->leader, 7), -1);
    f->state.leader_epoch++;
    tell(f);
    assert_int_equal(produce(f, BATCH("g=1", .producer_id = 9)), 6);
}

/* R15. The source's last transaction is still open, as after an unclean election. */
static void a_foreign_transaction_does_not_affect_a_local_one(void **state)
{
    struct fixture *f = *state;
    const struct marker_source commit = {.next = next_marker, .ctx = f};

    assert_int_equal(copy_buf(f, 0, log_fixture_marker(7, 5, true, 40)), ERR_NONE);
    COPY(f, 1, "a=1", .producer_id = 7, .producer_epoch = 5, .attributes = TXN);
    move_to(f, PARTITION_LINK_PROMOTED);
    cleaner_fixture_roll(f->leader.c);
    assert_int_equal(produce(f, BATCH("b=1", .producer_id = 7, .attributes = TXN)), 3);
    assert_int_equal(replica_write_markers(f->leader.r, &commit, 1000), ERR_NONE);
    assert_string_equal(cleaner_fixture_text(f->leader.c),
                        "0:commit | 1:a=1 T | 2:abort | 3:b=1 T | 4:commit");
}

static void a_damaged_file_is_replaced(void **state)
{
    struct fixture *f = *state;

    promote_and_collide(f);
    log_fixture_flip(&f->leader.c->f, FILE_LINK, 27);
    restart(&f->leader, true);
    f->state.leader_epoch++;
    tell(f);
    assert_int_equal(produce(f, BATCH("d=1 e=1", .producer_id = 7)), 3);
    assert_int_equal(produce(f, BATCH("f=1", )), 5);
}

int main(void)
{
#define TEST(f) cmocka_unit_test_setup_teardown(f, setup, teardown)
    const struct CMUnitTest tests[] = {
        TEST(a_batch_keeps_its_offset_and_gets_the_local_epoch),
        TEST(an_epoch_begins_at_the_same_offset_on_every_replica),
        TEST(odd_batches_and_wide_gaps_are_stored_recovered_and_cleaned),
        TEST(open_transactions_are_bounded),
        TEST(clients_cannot_write_to_a_mirror),
        TEST(a_skip_moves_the_start_when_it_is_replicated),
        TEST(a_restart_remembers_a_skip),
        TEST(a_tombstone_outlives_the_horizon_of_the_source),
        TEST(a_promotion_waits_until_the_isr_has_stored_the_start),
        TEST(sealing_waits_for_the_isr_and_aborts_what_is_open),
        TEST(the_sources_producers_are_forgotten_once),
        TEST(a_truncation_below_the_promotion_forgets_them_again),
        TEST(a_leader_that_has_appended_nothing_forgets_them_again),
        TEST(a_new_replica_knows_the_local_producers_only),
        TEST(a_second_promotion_forgets_them_again),
        TEST(a_foreign_transaction_does_not_affect_a_local_one),
        TEST(a_damaged_file_is_replaced),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
