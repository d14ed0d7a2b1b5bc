/* A leader's markers and transactional batches, with a real log, replica and image. The quorum is a
 * stand-in. The node is broker 1, and broker 2 is in the ISR. */
#include "broker/cluster/marker_writer.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "broker/cluster/unknown_txns.h"
#include "broker/replicas/due_markers.h"
#include "raft-meta/fsm/feature_levels.h"
#include "raft-meta/image/image_edit.h"
#include "tests/support/c/log_fixture.h"

#define PRODUCER 9

struct fixture {
    struct log_fixture l;
    struct node node;
    struct config config;
    struct image *image;
    struct topic_partition id;
    struct partition_state state;
    int32_t lossy_epoch;
    struct replica *replica;
    struct marker_writer *writer;
    struct unknown_txns *unknown;
    struct proposal *proposal; /* the one that has no outcome yet */
    struct barrier_wait *barrier;
};

/* ---- stand-ins ---- */

void raft_node_propose(struct raft_node *n, struct proposal *p)
{
    struct fixture *f = (struct fixture *)n;

    assert_null(f->proposal);
    f->proposal = p;
}

void proposal_release(struct proposal *p)
{
    (void)p;
}

void raft_node_barrier(struct raft_node *n, struct barrier_wait *w)
{
    ((struct fixture *)n)->barrier = w;
}

int64_t config_number(const struct config *c, const struct image *i, const char *key)
{
    (void)c;
    (void)i;
    assert_string_equal(key, "transaction.max.timeout.ms");
    return 1000;
}

static void on_alter_isr(void *ctx, const struct log_identity *id, const struct effect *e)
{
    (void)ctx;
    (void)id;
    (void)e;
}

/* ---- the image ---- */

static struct txn_table *edit(struct fixture *f)
{
    struct image *next = image_edit(f->image);

    image_unref(f->image);
    f->image = next;
    return image_edit_txns(next);
}

/* Delivers the results of the jobs that have appended markers. */
static void end_writes(struct fixture *f)
{
    if (f->l.t.pool_at_once)
        (void)test_env_run(&f->l.t);
}

static void publish(struct fixture *f)
{
    struct image *before = image_slot_acquire(&f->node.images);

    image_slot_publish(&f->node.images, f->image);
    marker_writer_on_txns(f->writer, image_txns(before), f->image);
    image_unref(before);
    end_writes(f);
}

/* In the image alone: the writer has not heard of it yet. */
static void add_decision(struct fixture *f, int32_t serial, bool commit, bool same_epoch)
{
    struct txn_table *t = edit(f);

    txn_table_add_marker(t, &f->id,
                         &(struct due_marker){.decision = ++t->decisions,
                                              .producer_id = PRODUCER,
                                              .serial = serial,
                                              .commit = commit,
                                              .same_epoch = same_epoch});
}

static void decide(struct fixture *f, int32_t serial, bool commit)
{
    add_decision(f, serial, commit, false);
    publish(f);
}

static void pass_time(struct fixture *f)
{
    for (int i = 0; i < 10; i++) {
        test_env_advance_ms(&f->l.t, 1);
        (void)test_env_run(&f->l.t);
    }
}

/* The replica follows the image with a delay, as in a node. */
static void set_leader(struct fixture *f, int32_t leader)
{
    int32_t replicas[] = {1, 2};
    struct uuid directories[2] = {0};

    f->state.leader = leader;
    f->state.leader_epoch++;
    f->state.partition_epoch++;
    (void)edit(f);

    const struct partition_image p = {.replicas = replicas,
                                      .replica_count = 2,
                                      .directories = directories,
                                      .leader = leader,
                                      .leader_epoch = f->state.leader_epoch,
                                      .lossy_epoch = f->lossy_epoch};

    if (f->state.leader_epoch == 1)
        image_add_partition(f->image, &f->id.topic, &p);
    else
        image_put_partition(f->image, &f->id.topic, 0, &p);
    image_slot_publish(&f->node.images, f->image);
    marker_writer_on_leaders(f->writer);
    test_env_advance_ms(&f->l.t, 1);
    replica_set_state(f->replica, &f->state);
    pass_time(f);
}

/* ---- the partition ---- */

static enum err produce_as(struct fixture *f, int32_t serial, int16_t epoch, int32_t sequence,
                           bool bumps_epoch)
{
    struct iobuf *bytes = log_fixture_batch(&(struct batch_spec){
        .producer_id = PRODUCER,
        .producer_epoch = epoch,
        .sequence = sequence,
        .attributes = RECORD_BATCH_TRANSACTIONAL,
    });
    struct replica_txn txn = {marker_source_of(f->image, &f->id), serial, bumps_epoch};
    struct replica_append_result result;
    struct record_batch batch;

    assert_int_equal(record_batch_parse(bytes->ptr, bytes->len, &batch), ERR_NONE);

    enum err e = replica_append(
        f->replica,
        &(struct replica_append){
            .batch = &batch, .bytes = iobuf_bytes(bytes), .leader_epoch = -1, .txn = &txn},
        &result);

    iobuf_unref(bytes);
    return e;
}

static void produce(struct fixture *f, int32_t serial, int32_t sequence)
{
    assert_int_equal(produce_as(f, serial, 0, sequence, false), ERR_NONE);
}

static void replicate(struct fixture *f)
{
    struct replica_read_result ignored = {.diverging_epoch = -1};
    const struct replica_fetch fetch = {.replica = 2,
                                        .broker_epoch = 20,
                                        .leader_epoch = f->state.leader_epoch,
                                        .fetch_offset = log_end_offset(f->l.log)};

    assert_int_equal(replica_on_fetch(f->replica, &fetch, -1, &ignored), ERR_NONE);
}

static void sync_log(struct fixture *f)
{
    log_request_sync(f->l.log);
    (void)test_env_run(&f->l.t);
}

static int64_t last_stable_offset(struct fixture *f)
{
    struct replica_view view;

    replica_look(f->replica, &view);
    return view.last_stable_offset;
}

static int64_t open_offset(struct fixture *f)
{
    return log_producer(f->l.log, PRODUCER).current_txn_start_offset;
}

static void tick(struct fixture *f)
{
    assert_true(replica_manager_tick(f->node.replicas, UINT64_MAX / 2));
    marker_writer_tick(f->writer);
    unknown_txns_tick(f->unknown);
    end_writes(f);
}

/* Ends the proposal. The quorum applies it if `taken`. */
static void expect_report(struct fixture *f, uint64_t retire, uint64_t written, bool taken)
{
    struct proposal *p = f->proposal;

    CHECK(p != NULL);
    assert_int_equal(p->command->retire_markers->n_items, 1);
    assert_int_equal(p->command->retire_markers->items[0]->leader_epoch, f->state.leader_epoch);
    assert_int_equal(p->command->retire_markers->items[0]->decision, retire);
    assert_int_equal(p->command->retire_markers->items[0]->written, written);
    if (taken) {
        struct txn_table *t = edit(f);

        txn_table_report(
            t, &f->id,
            (struct due_report){retire, written, p->command->retire_markers->items[0]->replicated});
        publish(f);
    }
    f->proposal = NULL;
    p->done(p);
}

static void end_barrier(struct fixture *f, enum err e)
{
    struct barrier_wait *w = f->barrier;

    CHECK(w != NULL);
    f->barrier = NULL;
    w->err = e;
    w->done(w);
    end_writes(f);
}

/* The log begins with one plain record. */
static int setup(void **state)
{
    struct fixture *f = xcalloc(1, sizeof *f);

    log_fixture_init(&f->l);
    f->l.config.segment_bytes = 1 << 20;
    log_fixture_open(&f->l);
    assert_int_equal(log_fixture_append(&f->l, .records = 1), ERR_NONE);
    f->id = (struct topic_partition){f->l.id.topic_id, 0};
    f->config.node_id = 1;
    f->node.env = &f->l.t.env;
    f->node.config = &f->config;
    f->node.raft = (struct raft_node *)f;
    f->node.meta_loop = test_env_loop(&f->l.t);
    f->node.replicas =
        replica_manager_new(&(struct replica_manager_options){.env = f->node.env,
                                                              .node_id = 1,
                                                              .throttle_samples = 11,
                                                              .throttle_sample_ns = 1000000000,
                                                              .on_alter_isr = on_alter_isr});
    image_slot_init(&f->node.images, f->node.env);
    f->image = image_new();
    image_put_feature(f->image, STR_LIT("fluxmq.version"), TRANSACTIONS_LEVEL);
    image_put_topic(f->image, &f->id.topic, STR_LIT("orders"), 1);
    image_slot_publish(&f->node.images, f->image);
    f->unknown = unknown_txns_new(&f->node);
    f->writer = marker_writer_new(&f->node);
    marker_writer_start(f->writer);
    f->replica = replica_manager_add(f->node.replicas, f->l.log, 0);
    f->state = (struct partition_state){.replicas = {1, 2},
                                        .isr = {1, 2},
                                        .isr_broker_epochs = {10, 20},
                                        .live_broker_epochs = {10, 20},
                                        .replica_count = 2,
                                        .isr_count = 2,
                                        .effective_min_isr = 2,
                                        .recovering_epoch = -1};
    set_leader(f, 1);
    *state = f;
    return 0;
}

static int teardown(void **state)
{
    struct fixture *f = *state;

    marker_writer_end(f->writer);
    if (f->proposal != NULL)
        f->proposal->done(f->proposal);
    unknown_txns_end(f->unknown);
    (void)test_env_run(&f->l.t);
    marker_writer_free(f->writer);
    unknown_txns_free(f->unknown);
    log_observe(f->l.log, &(struct log_observer){.ctx = NULL});
    replica_unref(f->replica);
    replica_manager_free(f->node.replicas);
    image_unref(f->image);
    image_slot_deinit(&f->node.images);
    log_fixture_deinit(&f->l);
    free(f);
    return 0;
}

/* ---- markers ---- */

static void on_wake(struct replica_wait *w, enum replica_event event)
{
    (void)event;
    w->offset = 0;
}

/* M11. A read_committed Fetch waits as `wait` does. */
static void a_decision_becomes_visible_when_its_marker_is_replicated(void **state)
{
    struct fixture *f = *state;
    struct replica_wait wait = {.offset = 3, .wake = on_wake};

    produce(f, 1, 0);
    replicate(f);
    (void)replica_wait_add(f->replica, &wait);
    decide(f, 1, true);
    assert_int_equal(log_end_offset(f->l.log), 3);
    assert_int_equal(last_stable_offset(f), 1);
    replicate(f);
    assert_int_equal(last_stable_offset(f), 3);
    assert_int_equal(wait.offset, 0);
    assert_null(f->proposal);
}

/* M42 */
static void a_marker_is_retired_when_it_is_replicated_and_synced(void **state)
{
    struct fixture *f = *state;

    decide(f, 1, true);
    replicate(f);
    tick(f);
    assert_null(f->proposal);
    sync_log(f);
    decide(f, 2, true); /* it is not safe yet, and does not hold the first one back */
    expect_report(f, 1, 0, true);
    sync_log(f);
    tick(f);
    assert_null(f->proposal);
    replicate(f);
    tick(f);
    expect_report(f, 2, 0, false);
    tick(f);
    expect_report(f, 2, 0, true);
    tick(f);
    assert_null(f->proposal);
}

static void many_due_markers_get_an_early_sync(void **state)
{
    struct fixture *f = *state;

    for (int32_t serial = 1; serial < DUE_MARKERS_SYNC; serial++)
        decide(f, serial, true);
    pass_time(f);
    assert_int_equal(log_durable_end_offset(f->l.log), 0);
    decide(f, DUE_MARKERS_SYNC, true);
    replicate(f);
    pass_time(f);
    expect_report(f, DUE_MARKERS_SYNC, 0, true);
}

static void a_waiting_init_producer_id_gets_an_early_sync(void **state)
{
    struct fixture *f = *state;

    decide(f, 1, false);
    edit(f)->urgent_decision = 1;
    publish(f);
    replicate(f);
    pass_time(f);
    expect_report(f, 1, 0, true);
}

static void a_marker_of_the_older_protocol_is_reported_at_once(void **state)
{
    struct fixture *f = *state;

    add_decision(f, 1, true, true);
    publish(f);
    expect_report(f, 0, 1, false);
    tick(f);
    expect_report(f, 0, 1, true);
    tick(f);
    assert_null(f->proposal);
}

static void expect_replicated(struct fixture *f, uint64_t decision, bool taken)
{
    CHECK(f->proposal != NULL);
    assert_int_equal(f->proposal->command->retire_markers->items[0]->replicated, decision);
    expect_report(f, 0, 0, taken);
}

static void a_replicated_marker_is_reported_before_it_is_synced(void **state)
{
    struct fixture *f = *state;

    (void)edit(f);
    image_put_feature(f->image, STR_LIT("fluxmq.version"), REPLICATED_MARKERS_LEVEL);
    decide(f, 1, true);
    pass_time(f);
    assert_null(f->proposal);
    replicate(f);
    decide(f, 2, true); /* it is not replicated, and does not hold the first one back */
    expect_replicated(f, 1, false);
    tick(f);
    expect_replicated(f, 1, true);
    assert_true(txn_table_has_unreplicated(image_txns(f->image), PRODUCER));
    replicate(f);
    pass_time(f);
    pass_time(f);
    assert_null(f->proposal); /* such reports keep their distance */
    for (int i = 0; i < 15; i++)
        pass_time(f);
    expect_replicated(f, 2, true);
    assert_false(txn_table_has_unreplicated(image_txns(f->image), PRODUCER));
    assert_int_equal(log_durable_end_offset(f->l.log), 0);
}

static void a_waiting_init_producer_id_ends_the_pause_between_reports(void **state)
{
    struct fixture *f = *state;

    (void)edit(f);
    image_put_feature(f->image, STR_LIT("fluxmq.version"), REPLICATED_MARKERS_LEVEL);
    decide(f, 1, true);
    replicate(f);
    pass_time(f);
    expect_replicated(f, 1, true);
    decide(f, 2, true);
    replicate(f);
    assert_null(f->proposal);
    edit(f)->urgent_decision = 2;
    publish(f);
    expect_replicated(f, 2, true);
}

/* M15 */
static void a_new_leader_writes_the_markers_that_it_lacks(void **state)
{
    struct fixture *f = *state;

    produce(f, 1, 0);
    set_leader(f, 2);
    decide(f, 1, true);
    assert_int_equal(open_offset(f), 1);
    set_leader(f, 1);
    assert_int_equal(open_offset(f), -1);
}

/* M41 */
static void a_new_leader_does_not_repeat_a_marker(void **state)
{
    struct fixture *f = *state;

    decide(f, INT32_MAX, false);
    produce(f, 0, 0); /* the serial has wrapped */
    set_leader(f, 2);
    set_leader(f, 1);
    assert_int_equal(open_offset(f), 2);
    decide(f, 0, true);
    assert_int_equal(open_offset(f), -1);
    assert_int_equal(log_end_offset(f->l.log), 4);
}

static void markers_wait_for_room(void **state)
{
    struct fixture *f = *state;

    f->l.t.pool_at_once = false;
    for (int32_t serial = 1; serial <= 1000; serial++)
        add_decision(f, serial, true, false);
    publish(f);
    assert_true(log_end_offset(f->l.log) < 1001);
    pass_time(f);
    assert_int_equal(log_end_offset(f->l.log), 1001);
    f->l.t.pool_at_once = true;
}

/* ---- batches ---- */

/* M95 */
static void a_batch_does_not_pass_the_due_marker_of_its_producer(void **state)
{
    struct fixture *f = *state;

    produce(f, 1, 0);
    add_decision(f, 1, false, true);
    produce(f, 2, 1);
    publish(f);
    assert_int_equal(open_offset(f), 3);
    assert_int_equal(log_end_offset(f->l.log), 4);
}

/* M39 */
static void a_batch_does_not_follow_the_marker_of_its_transaction(void **state)
{
    struct fixture *f = *state;

    produce(f, 1, 0);
    decide(f, 1, false);
    assert_int_equal(produce_as(f, 1, 0, 1, false), ERR_TRANSACTION_COORDINATOR_FENCED);
    assert_int_equal(open_offset(f), -1);
}

/* M44 */
static void a_second_batch_does_not_pass_a_refused_first_one(void **state)
{
    struct fixture *f = *state;
    const struct record_batch first = {.producer_id = PRODUCER, .base_sequence = 7};

    assert_int_equal(produce_as(f, 1, 0, 1, true), ERR_OUT_OF_ORDER_SEQUENCE_NUMBER);
    replica_manager_note_refusal(f->node.replicas, STR_LIT("orders"), 0, &first);
    assert_int_equal(produce_as(f, 1, 0, 8, false), ERR_NOT_ENOUGH_REPLICAS);
    replica_manager_note_refusal(f->node.replicas, STR_LIT("orders"), 0, &first);
    assert_int_equal(produce_as(f, 1, 0, 8, false), ERR_NOT_ENOUGH_REPLICAS);
    produce(f, 1, 7); /* a producer that has expired here continues its sequence */
    produce(f, 1, 8);
}

static void a_refused_batch_that_never_returns_costs_one_retry(void **state)
{
    struct fixture *f = *state;
    const struct record_batch first = {.producer_id = PRODUCER, .base_sequence = 7};

    replica_manager_note_refusal(f->node.replicas, STR_LIT("orders"), 0, &first);
    assert_int_equal(produce_as(f, 1, 0, 8, false), ERR_NOT_ENOUGH_REPLICAS);
    produce(f, 1, 8);
}

/* S17. The producer had expired here, and then aborted a transaction before it wrote to it. */
static void a_marker_alone_does_not_reset_the_sequence(void **state)
{
    struct fixture *f = *state;

    decide(f, 1, false);
    assert_int_equal(produce_as(f, 2, 0, 7, true), ERR_OUT_OF_ORDER_SEQUENCE_NUMBER);
    produce(f, 2, 7);
    assert_int_equal(produce_as(f, 2, 0, 9, false), ERR_OUT_OF_ORDER_SEQUENCE_NUMBER);
}

/* ---- transactions that the quorum does not know ---- */

static void set_ongoing(struct fixture *f)
{
    struct txn_table *t = edit(f);

    txn_table_put(
        t, &(struct txn_image){.id = STR_LIT("tx"), .producer_id = PRODUCER, .state = TXN_ONGOING});
    txn_table_enrol_partition(t, txn_table_modify(t, STR_LIT("tx")), &f->id);
    publish(f);
}

static void an_unknown_transaction_is_aborted_after_a_barrier(void **state)
{
    struct fixture *f = *state;

    produce(f, 1, 0);
    tick(f);
    end_barrier(f, ERR_REQUEST_TIMED_OUT);
    assert_int_equal(open_offset(f), 1);
    tick(f);
    end_barrier(f, ERR_NONE);
    assert_int_equal(open_offset(f), -1);
    produce(f, 1, 1); /* the marker has used up no serial */
}

static void an_image_that_lags_aborts_nothing(void **state)
{
    struct fixture *f = *state;

    produce(f, 1, 0);
    tick(f);
    set_ongoing(f);
    end_barrier(f, ERR_NONE);
    tick(f);
    assert_null(f->barrier);
    assert_int_equal(open_offset(f), 1);
}

static void a_due_commit_comes_before_the_abort(void **state)
{
    struct fixture *f = *state;

    produce(f, 1, 0);
    tick(f);
    add_decision(f, 1, true, false);
    image_slot_publish(&f->node.images, f->image);
    end_barrier(f, ERR_NONE);
    assert_int_equal(log_producer(f->l.log, PRODUCER).coordinator_epoch, 1);
    assert_int_equal(log_end_offset(f->l.log), 3);
}

static void a_newer_epoch_does_not_join_an_open_transaction(void **state)
{
    struct fixture *f = *state;

    produce(f, 1, 0);
    assert_int_equal(produce_as(f, 2, 1, 0, true), ERR_NONE);
    assert_int_equal(open_offset(f), 3);
}

/* ---- after an election that may have lost a retired marker (R28) ---- */

static void elect_lossily(struct fixture *f)
{
    f->lossy_epoch = f->state.leader_epoch + 1;
    set_leader(f, 1);
}

/* The number of markers that a commit of this serial appends. A second one is the abort. */
static int64_t markers_of_commit(struct fixture *f, int32_t serial, int16_t epoch, bool same_epoch)
{
    int64_t end = log_end_offset(f->l.log);
    struct txn_table *t = edit(f);

    txn_table_add_marker(t, &f->id,
                         &(struct due_marker){.decision = ++t->decisions,
                                              .producer_id = PRODUCER,
                                              .serial = serial,
                                              .producer_epoch = epoch,
                                              .commit = true,
                                              .same_epoch = same_epoch});
    publish(f);
    assert_int_equal(open_offset(f), -1);
    return log_end_offset(f->l.log) - end;
}

/* M811 */
static void the_next_commit_does_not_end_a_transaction_that_lost_its_marker(void **state)
{
    struct fixture *f = *state;

    produce(f, 1, 0);
    elect_lossily(f);
    assert_int_equal(markers_of_commit(f, 2, 0, true), 2);
    assert_int_equal(log_producer(f->l.log, PRODUCER).coordinator_epoch, 2);
    /* Here the epoch shows it. */
    assert_int_equal(produce_as(f, 3, 1, 0, true), ERR_NONE);
    elect_lossily(f);
    assert_int_equal(markers_of_commit(f, 4, 3, false), 2);
}

static void the_next_batch_does_not_join_a_transaction_that_lost_its_marker(void **state)
{
    struct fixture *f = *state;

    produce(f, 1, 0);
    elect_lossily(f);
    produce(f, 2, 1);
    assert_int_equal(open_offset(f), 3);
    produce(f, 2, 2);
    assert_int_equal(markers_of_commit(f, 2, 0, true), 1);
}

static void a_transaction_that_is_known_to_own_its_records_commits(void **state)
{
    struct fixture *f = *state;

    produce(f, 1, 0);
    elect_lossily(f);
    produce(f, 1, 1);
    assert_int_equal(markers_of_commit(f, 1, 0, true), 1); /* no serial is missing */
    produce(f, 5, 2);
    set_leader(f, 1);
    assert_int_equal(markers_of_commit(f, 5, 0, true), 1); /* this election has lost nothing */
    assert_int_equal(produce_as(f, 9, 1, 0, true), ERR_NONE);
    elect_lossily(f);
    assert_int_equal(produce_as(f, 9, 1, 1, true), ERR_NONE);
    assert_int_equal(markers_of_commit(f, 9, 2, false), 1); /* the epoch names it */
    assert_int_equal(log_end_offset(f->l.log), 9);
}

static void expect_metric(struct metrics *m, const char *line)
{
    size_t size;
    char *text = metrics_scrape(m, &size);

    assert_non_null(strstr(text, line));
    free(text);
}

static void metrics_show_a_late_transaction(void **state)
{
    struct fixture *f = *state;
    struct metrics *m = metrics_new(f->node.env);

    replica_manager_register_metrics(f->node.replicas, m);
    set_ongoing(f);
    produce(f, 1, 0);
    produce(f, 1, 1);
    replicate(f);
    tick(f);
    expect_metric(m, "\nfluxmq_last_stable_offset_lag 2\n");
    expect_metric(m, "partitionswithlatetransactionscount 0\n");
    f->l.t.now_ns += ns_of_ms(301001);
    tick(f);
    expect_metric(m, "partitionswithlatetransactionscount 1\n");
    metrics_free(m);
}

int main(void)
{
#define TEST(fn) cmocka_unit_test_setup_teardown(fn, setup, teardown)
    const struct CMUnitTest tests[] = {
        TEST(a_decision_becomes_visible_when_its_marker_is_replicated),
        TEST(a_marker_is_retired_when_it_is_replicated_and_synced),
        TEST(many_due_markers_get_an_early_sync),
        TEST(a_waiting_init_producer_id_gets_an_early_sync),
        TEST(a_marker_of_the_older_protocol_is_reported_at_once),
        TEST(a_replicated_marker_is_reported_before_it_is_synced),
        TEST(a_waiting_init_producer_id_ends_the_pause_between_reports),
        TEST(a_new_leader_writes_the_markers_that_it_lacks),
        TEST(a_new_leader_does_not_repeat_a_marker),
        TEST(markers_wait_for_room),
        TEST(a_batch_does_not_pass_the_due_marker_of_its_producer),
        TEST(a_batch_does_not_follow_the_marker_of_its_transaction),
        TEST(a_second_batch_does_not_pass_a_refused_first_one),
        TEST(a_refused_batch_that_never_returns_costs_one_retry),
        TEST(a_marker_alone_does_not_reset_the_sequence),
        TEST(an_unknown_transaction_is_aborted_after_a_barrier),
        TEST(an_image_that_lags_aborts_nothing),
        TEST(a_due_commit_comes_before_the_abort),
        TEST(a_newer_epoch_does_not_join_an_open_transaction),
        TEST(the_next_commit_does_not_end_a_transaction_that_lost_its_marker),
        TEST(the_next_batch_does_not_join_a_transaction_that_lost_its_marker),
        TEST(a_transaction_that_is_known_to_own_its_records_commits),
        TEST(metrics_show_a_late_transaction),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
