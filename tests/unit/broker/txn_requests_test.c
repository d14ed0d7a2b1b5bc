/* The transaction coordinator from the handler to the image: its rules for connections and leaders,
 * its timers, and its place in the worker's batch. The connection and the quorum are stand-ins.
 * tests/cluster/transactions/coordinator_test.py checks the error codes. */
#include "tests/support/c/meta_fixture.h"

#include "broker/context/node_context.h"
#include "broker/groups/coordinator.h"
#include "broker/handlers/handlers.h"
#include "broker/network/conn.h"
#include "broker/network/dispatch.h"
#include "broker/txn/txn_service.h"
#include "raft-meta/fsm/command_work.h"
#include "raft-meta/fsm/fsm_txn.h"
#include "tests/support/c/test_env.h"

#define TIMEOUT_MS 10000
#define EXPIRY_MS  7200000

struct conn {
    uint64_t live_index;
};

/* Node 1 coordinates everything and leads topic "t". The transactional id is "id". */
struct fixture {
    struct test_env t;
    struct meta *m;
    struct config *config;
    struct node node;
    struct worker worker, *workers[1];
    struct conn conn;
    struct request r;
    void (*posted)(struct request *r);
    int end; /* enum fixture_end */
    int posts, pool_jobs;
    struct image *lagging; /* if set, requests see it until the next barrier */
    struct logger logger;
    char line[1024]; /* the last one that was logged */
    bool disk_is_full;
    int commands;
    int32_t items[8]; /* the body cases of the last command */
};

#include "tests/support/c/fake_request.h"

const struct image *request_image(const struct request *r)
{
    const struct fixture *f = fixture_of(r);

    return f->lagging != NULL ? f->lagging : f->m->image;
}

void handle_init_producer_id(struct request *r)
{
    (void)r;
    fail();
}

uint64_t conn_live_index(const struct conn *c)
{
    return c->live_index;
}

void conn_set_live_index(struct conn *c, uint64_t index)
{
    c->live_index = index;
}

struct image *worker_image(struct worker *w)
{
    return CONTAINER_OF(w, struct fixture, worker)->m->image;
}

bool worker_first_offence(struct worker *w, const char *host, const char *reason)
{
    (void)w, (void)host, (void)reason;
    return false;
}

bool worker_turn_is_long(const struct worker *w)
{
    (void)w;
    return false;
}

int64_t node_broker_epoch(const struct node *n)
{
    return image_broker(CONTAINER_OF(n, const struct fixture, node)->m->image, 1)->epoch;
}

static int64_t now_ms(const struct fixture *f)
{
    return (int64_t)(f->t.now_ns / 1000000);
}

void raft_node_propose(struct raft_node *n, struct proposal *p)
{
    struct fixture *f = (struct fixture *)n;
    const MetaGroupBatch *batch = p->command->txn_batch;
    bool only_frees = true;

    f->commands++;
    for (size_t i = 0; i < batch->n_items; i++) {
        only_frees = only_frees && txn_item_frees(batch->items[i]);
        if (i < ARRAY_COUNT(f->items))
            f->items[i] = (int32_t)batch->items[i]->body_case;
    }
    p->err = f->disk_is_full && !only_frees ? ERR_NO_SPACE : ERR_NONE;
    if (p->err == ERR_NONE) {
        uint8_t *bytes = xmalloc(meta_command__get_packed_size(p->command));
        MetaCommand *c = meta_command__unpack(NULL, meta_command__pack(p->command, bytes), bytes);

        free(bytes);
        c->node = 1;
        f->m->now_ms = now_ms(f);
        (void)meta_do(f->m, c);
        p->outcome = f->m->outcome;
        txn_service_on_image(&f->node);
    }
    p->done(p);
}

void proposal_release(struct proposal *p)
{
    (void)p;
}

void raft_node_barrier(struct raft_node *n, struct barrier_wait *w)
{
    ((struct fixture *)n)->lagging = NULL;
    w->err = ERR_NONE;
    w->done(w);
}

/* ---- requests ---- */

static void *request(struct fixture *f, int16_t api, int16_t version, struct conn *conn)
{
    arena_deinit(&f->r.arena);
    f->r =
        (struct request){.worker = &f->worker, .home = &f->node, .version = version, .conn = conn};
    f->r.api = api_find(api);
    arena_init(&f->r.arena, 1 << 20);
    f->r.body = arena_alloc(&f->r.arena, f->r.api->request->size);
    codec_init(f->r.api->request, f->r.body);
    f->end = PENDING;
    return f->r.body;
}

static const struct txn_image *txn(const struct fixture *f)
{
    return txn_table_find(image_txns(f->m->image), STR_LIT("id"));
}

static void pass_ms(struct fixture *f, int64_t ms)
{
    test_env_advance_ms(&f->t, ms);
    (void)test_env_run(&f->t);
}

static struct image *edit(struct fixture *f)
{
    struct image *i = image_edit(f->m->image);

    image_unref(f->m->image);
    f->m->image = i;
    return i;
}

static void begin_init_of(struct fixture *f, const char *id)
{
    struct init_producer_id_request *in = request(f, API_INIT_PRODUCER_ID, 5, &f->conn);

    in->transactional_id = str_from(id);
    in->transaction_timeout_ms = TIMEOUT_MS;
    handle_init_transactions(&f->r);
    (void)test_env_run(&f->t);
}

static void begin_init(struct fixture *f)
{
    begin_init_of(f, "id");
}

static int16_t init_error(const struct fixture *f)
{
    assert_int_equal(f->end, SENT);
    return ((const struct init_producer_id_response *)f->r.response)->error_code;
}

static void begin_add_partition(struct fixture *f, struct conn *conn, int32_t partition)
{
    struct add_partitions_to_txn_request *in = request(f, API_ADD_PARTITIONS_TO_TXN, 3, conn);

    in->v3_and_below_transactional_id = STR_LIT("id");
    in->v3_and_below_producer_id = txn(f)->producer_id;
    in->v3_and_below_producer_epoch = txn(f)->producer_epoch;
    assert_true(CODEC_ARRAY(&f->r.arena, in->v3_and_below_topics, 1,
                            add_partitions_to_txn_request_add_partitions_to_txn_topic));
    in->v3_and_below_topics.v[0].name = STR_LIT("t");
    assert_true(CODEC_ARRAY_PLAIN(&f->r.arena, in->v3_and_below_topics.v[0].partitions, 1));
    in->v3_and_below_topics.v[0].partitions.v[0] = partition;
    handle_add_partitions_to_txn(&f->r);
    (void)test_env_run(&f->t);
}

static int16_t add_error(const struct fixture *f)
{
    const struct add_partitions_to_txn_response *out = f->r.response;

    assert_int_equal(f->end, SENT);
    return out->results_by_topic_v3_and_below.v[0].results_by_partition.v[0].partition_error_code;
}

static void add_partition(struct fixture *f, struct conn *conn, int32_t partition)
{
    begin_add_partition(f, conn, partition);
    assert_int_equal(add_error(f), ERR_NONE);
}

static void begin_commit(struct fixture *f, struct conn *conn)
{
    struct end_txn_request *in = request(f, API_END_TXN, 4, conn);

    *in = (struct end_txn_request){.transactional_id = STR_LIT("id"),
                                   .producer_id = txn(f)->producer_id,
                                   .producer_epoch = txn(f)->producer_epoch,
                                   .committed = true};
    handle_end_txn(&f->r);
}

static int16_t commit_error(struct fixture *f)
{
    (void)test_env_run(&f->t);
    assert_int_equal(f->end, SENT);
    return ((const struct end_txn_response *)f->r.response)->error_code;
}

static int16_t commit(struct fixture *f, struct conn *conn)
{
    begin_commit(f, conn);
    return commit_error(f);
}

/* The leader of partition 0 has appended its markers, and may also have synced them. */
static void report_markers(struct fixture *f, bool retired)
{
    struct image *i = edit(f);
    struct topic_partition p = {image_topic(i, STR_LIT("t"))->id, 0};

    txn_table_report(
        image_edit_txns(i), &p,
        (struct due_report){.retired = retired ? UINT64_MAX : 0, .written = UINT64_MAX});
    txn_service_on_image(&f->node);
    (void)test_env_run(&f->t);
}

static const struct api_row rows[] = {
    [API_INIT_PRODUCER_ID] = {.rule = {RULE_EACH, ACL_WRITE, ACL_TRANSACTIONAL_ID, 0}},
    [API_ADD_PARTITIONS_TO_TXN] = {.rule = {RULE_EACH, ACL_WRITE, ACL_TRANSACTIONAL_ID, 0}},
};
static const struct api_table apis = {.rows = rows, .count = ARRAY_COUNT(rows)};

static void keep_line(void *ctx, const char *line, size_t size)
{
    struct fixture *f = ctx;

    (void)snprintf(f->line, sizeof f->line, "%.*s", (int)size, line);
}

static int setup(void **state)
{
    const char *overrides[] = {"node.id=1", "transactional.id.expiration.ms=7200000"};
    struct config_arguments a = {.override_count = 2, .overrides = overrides};
    struct fixture *f = xcalloc(1, sizeof *f);
    struct errmsg why;

    test_env_init(&f->t);
    f->t.now_ns = 1000000000; /* cluster time is this clock */
    f->m = meta_new(2);

    struct image *i = image_edit(f->m->image);

    image_put_feature(i, STR_LIT("fluxmq.version"), TRANSACTIONS_LEVEL);
    image_unref(f->m->image);
    f->m->image = i;
    assert_int_equal(meta_do(f->m, fence(f->m, 2)), ERR_NONE);
    assert_int_equal(meta_do(f->m, create_topic("t", 2, 1)), ERR_NONE);
    assert_int_equal(config_load(&a, &f->config, &why), ERR_NONE);
    f->node.env = &f->t.env;
    logger_init(&f->logger, &f->t.env, LOG_INFO, false, keep_line, f);
    f->node.logger = &f->logger;
    f->node.config = f->config;
    f->node.raft = (struct raft_node *)f;
    f->node.workers = f->workers;
    f->node.worker_count = 1;
    f->workers[0] = &f->worker;
    f->worker.node = &f->node;
    f->worker.options.apis = &apis;
    f->worker.loop = test_env_loop(&f->t);
    f->worker.coordinator = coordinator_new(&f->worker);
    coordinator_start(f->worker.coordinator);
    txn_service.create(&f->worker);
    txn_service.start(&f->worker);
    arena_init(&f->r.arena, 1 << 20);
    begin_init(f);
    assert_int_equal(init_error(f), ERR_NONE);
    *state = f;
    return 0;
}

static int teardown(void **state)
{
    struct fixture *f = *state;

    coordinator_close(f->worker.coordinator);
    txn_service.close(&f->worker);
    (void)test_env_run(&f->t);
    coordinator_free(f->worker.coordinator);
    txn_service.destroy(&f->worker);
    config_free(f->config);
    arena_deinit(&f->r.arena);
    meta_free(f->m);
    test_env_deinit(&f->t);
    free(f);
    return 0;
}

/* ---- the older protocol ---- */

/* X4, M38 */
static void an_abandoned_connection_cannot_end_the_next_transaction(void **state)
{
    struct fixture *f = *state;
    struct conn abandoned = {0};

    add_partition(f, &abandoned, 0);
    f->conn.live_index = image_index(f->m->image); /* the client connects again */
    assert_int_equal(commit(f, &f->conn), ERR_NONE);
    add_partition(f, &f->conn, 1);
    assert_int_equal(commit(f, &abandoned), ERR_CONCURRENT_TRANSACTIONS);
    assert_int_equal(commit(f, NULL), ERR_CONCURRENT_TRANSACTIONS);
    assert_int_equal(txn(f)->state, TXN_ONGOING);
    assert_int_equal(commit(f, &abandoned), ERR_NONE); /* a client that was there after all */
}

/* X5, M90 */
static void a_partition_is_added_when_its_leader_knows_the_last_decision(void **state)
{
    struct fixture *f = *state;

    add_partition(f, &f->conn, 0);
    assert_int_equal(commit(f, &f->conn), ERR_NONE);
    begin_add_partition(f, &f->conn, 0);
    assert_int_equal(f->end, PENDING);
    pass_ms(f, 1000);
    assert_int_equal(add_error(f), ERR_CONCURRENT_TRANSACTIONS);
    begin_add_partition(f, &f->conn, 0);
    assert_int_equal(f->end, PENDING);
    report_markers(f, false);
    assert_int_equal(add_error(f), ERR_NONE);
}

/* ---- waits and timers ---- */

static void init_waits_for_the_markers_of_its_id(void **state)
{
    struct fixture *f = *state;

    add_partition(f, &f->conn, 0);
    begin_init(f);
    report_markers(f, false);
    assert_int_equal(f->end, PENDING);
    pass_ms(f, 5000);
    assert_int_equal(init_error(f), ERR_CONCURRENT_TRANSACTIONS);
    begin_init(f);
    report_markers(f, true);
    assert_int_equal(init_error(f), ERR_NONE);
}

static void init_does_not_wait_for_the_sync_of_a_replicated_marker(void **state)
{
    struct fixture *f = *state;
    struct topic_partition p = {image_topic(f->m->image, STR_LIT("t"))->id, 0};

    add_partition(f, &f->conn, 0);
    assert_int_equal(commit(f, &f->conn), ERR_NONE);
    txn_table_report(image_edit_txns(edit(f)), &p, (struct due_report){.replicated = UINT64_MAX});
    begin_init(f);
    assert_int_equal(init_error(f), ERR_NONE);
}

static void init_logs_that_it_has_fenced_an_open_transaction(void **state)
{
    struct fixture *f = *state;

    begin_init(f);
    assert_string_equal(f->line, "");
    add_partition(f, &f->conn, 0);
    begin_init(f);
    assert_non_null(strstr(f->line, "id: InitProducerId from "));
    assert_non_null(strstr(f->line, "which had an open transaction"));
    report_markers(f, true);
}

static void init_logs_the_partition_that_it_waits_for(void **state)
{
    struct fixture *f = *state;

    add_partition(f, &f->conn, 1);
    for (int waits = 0; waits <= 12; waits++) {
        begin_init(f);
        pass_ms(f, 5000);
        assert_int_equal(strstr(f->line, "waits for the marker in t-1") != NULL, waits % 12 == 0);
        f->line[0] = '\0';
    }
}

static void a_node_that_stops_ends_its_waits(void **state)
{
    struct fixture *f = *state;

    add_partition(f, &f->conn, 0);
    begin_init(f);
    txn_service.close(&f->worker);
    assert_int_equal(init_error(f), ERR_CONCURRENT_TRANSACTIONS);
    assert_true(txn_service.is_quiet(&f->worker));
    assert_null(strstr(f->line, "waits for the marker"));
}

/* M49 */
static void a_transaction_times_out_in_a_quiet_cluster(void **state)
{
    struct fixture *f = *state;

    add_partition(f, &f->conn, 0);
    pass_ms(f, TIMEOUT_MS);
    assert_int_equal(txn(f)->state, TXN_ONGOING);
    pass_ms(f, 1000);
    assert_int_equal(txn(f)->state, TXN_ABORTED);
}

static void an_idle_id_expires(void **state)
{
    struct fixture *f = *state;

    pass_ms(f, EXPIRY_MS - 1);
    assert_non_null(txn(f));
    pass_ms(f, 3600000);
    assert_null(txn(f));
}

/* KAFKA-20785 */
static void a_commit_after_the_timeout_is_fenced(void **state)
{
    struct fixture *f = *state;
    struct end_txn_request late = {.transactional_id = STR_LIT("id"),
                                   .producer_id = txn(f)->producer_id,
                                   .producer_epoch = txn(f)->producer_epoch,
                                   .committed = true};

    add_partition(f, &f->conn, 0);
    pass_ms(f, TIMEOUT_MS + 1000);
    for (int16_t version = 0; version <= 5; version++) {
        *(struct end_txn_request *)request(f, API_END_TXN, version, &f->conn) = late;
        handle_end_txn(&f->r);
        assert_int_equal(commit_error(f),
                         version < 2 ? ERR_INVALID_PRODUCER_EPOCH : ERR_PRODUCER_FENCED);
    }
    late.producer_epoch++; /* in the new epoch there is nothing to commit */
    *(struct end_txn_request *)request(f, API_END_TXN, 5, &f->conn) = late;
    handle_end_txn(&f->r);
    assert_int_equal(commit_error(f), ERR_INVALID_TXN_STATE);
}

static void pass_seconds(struct fixture *f, int seconds)
{
    for (int i = 0; i < seconds * 100; i++)
        pass_ms(f, 10);
}

static void set_expiration(struct fixture *f, const char *ms)
{
    image_put_config(edit(f), CONFIG_BROKER, STR_EMPTY, STR_LIT("transactional.id.expiration.ms"),
                     str_from(ms));
}

static void a_shorter_expiration_takes_effect_at_once(void **state)
{
    struct fixture *f = *state;

    set_expiration(f, "5000");
    pass_seconds(f, 4);
    assert_non_null(txn(f));
    pass_seconds(f, 7);
    assert_null(txn(f));
}

static void an_id_does_not_expire_before_its_transaction_is_complete(void **state)
{
    struct fixture *f = *state;

    add_partition(f, &f->conn, 0);
    assert_int_equal(commit(f, &f->conn), ERR_NONE);
    set_expiration(f, "1");
    pass_seconds(f, 3);
    assert_non_null(txn(f));
    report_markers(f, true);
    pass_seconds(f, 2);
    assert_null(txn(f));
}

static bool is_known(const struct fixture *f, const char *id)
{
    return txn_table_find(image_txns(f->m->image), str_from(id)) != NULL;
}

/* "id" has been idle longest. The ids count as if they had used up their room. */
static void a_flood_of_ids_makes_room_at_its_own_cost(void **state)
{
    struct fixture *f = *state;
    char id[32];

    image_put_feature(edit(f), STR_LIT("fluxmq.version"), TXN_FAIRNESS_LEVEL);
    for (int i = 0; i < 100; i++) {
        (void)snprintf(id, sizeof id, "sink-%d", i);
        pass_ms(f, 1);
        begin_init_of(f, id);
    }
    image_edit_txns(edit(f))->id_bytes = TXN_IDS_BYTES_MAX;
    begin_init_of(f, "payments");
    assert_int_equal(f->end, PENDING);
    pass_seconds(f, 1);
    assert_int_equal(init_error(f), ERR_NONE);
    assert_true(is_known(f, "id") && !is_known(f, "sink-0") && is_known(f, "sink-20"));
    assert_non_null(strstr(f->line, "ids like sink-12 are evicted"));
}

/* ---- the worker's batch ---- */

struct other_item {
    struct group_ticket ticket;
    MetaCommitOffsets commit;
    MetaGroupChange change;
    MetaTxnOffsets offsets;
    enum err error;
};

static void on_other_done(struct group_ticket *t, enum err e)
{
    CONTAINER_OF(t, struct other_item, ticket)->error = e;
}

static void add_item(struct fixture *f, struct other_item *o, bool is_pending_offset)
{
    *o = (struct other_item){.ticket.done = on_other_done,
                             .commit = META_COMMIT_OFFSETS__INIT,
                             .change = META_GROUP_CHANGE__INIT,
                             .offsets = META_TXN_OFFSETS__INIT};
    group_ticket_change(&o->ticket, &o->change);
    if (is_pending_offset) {
        o->offsets.commit = &o->commit;
        o->ticket.item.body_case = META_GROUP_BATCH__ITEM__BODY_TXN_OFFSETS;
        o->ticket.item.txn_offsets = &o->offsets;
    }
    group_batch_add(coordinator_batch(f->worker.coordinator), &o->ticket);
}

/* B11, M47 */
static void a_rebalance_does_not_overtake_a_pending_offset(void **state)
{
    struct fixture *f = *state;
    struct other_item offsets, rebalance;

    f->commands = 0;
    add_item(f, &offsets, true);
    assert_true(group_batch_concerns(coordinator_batch(f->worker.coordinator), STR_EMPTY));
    add_item(f, &rebalance, false);
    (void)test_env_run(&f->t);
    assert_int_equal(f->commands, 1);
    assert_int_equal(f->items[0], META_GROUP_BATCH__ITEM__BODY_TXN_OFFSETS);
    assert_int_equal(f->items[1], META_GROUP_BATCH__ITEM__BODY_CHANGE);
    assert_int_equal(offsets.error, ERR_INVALID_REQUEST); /* it is not made retriable */
}

/* Q4. An EndTxn has a few bytes, however many partitions its transaction has. */
static void the_ends_of_large_transactions_go_in_several_commands(void **state)
{
    struct fixture *f = *state;
    struct other_item others[2];

    add_partition(f, &f->conn, 0);

    struct txn_table *table = image_edit_txns(edit(f));
    struct txn_image *x = txn_table_modify(table, STR_LIT("id"));
    struct topic_partition p = {image_topic(f->m->image, STR_LIT("t"))->id, 0};
    MetaTxnProducer stale = META_TXN_PRODUCER__INIT;
    MetaTxnEnd end = META_TXN_END__INIT;

    for (p.partition = 1; p.partition < ENTRY_WORK_MAX; p.partition++)
        txn_table_enrol_partition(table, x, &p);
    stale.transactional_id = proto_borrow(STR_LIT("id"));
    end.producer = &stale;
    f->commands = 0;
    for (size_t k = 0; k < ARRAY_COUNT(others); k++) {
        add_item(f, &others[k], false);
        others[k].ticket.item.body_case = META_GROUP_BATCH__ITEM__BODY_TXN_END;
        others[k].ticket.item.txn_end = &end;
    }
    (void)test_env_run(&f->t);
    assert_int_equal(f->commands, ARRAY_COUNT(others));
}

/* M48 */
static void a_full_disk_refuses_no_decision(void **state)
{
    struct fixture *f = *state;
    struct other_item other;

    add_partition(f, &f->conn, 0);
    f->disk_is_full = true;
    add_item(f, &other, false);
    begin_commit(f, &f->conn);
    assert_int_equal(commit_error(f), ERR_NONE);
    assert_int_equal(other.error, ERR_COORDINATOR_NOT_AVAILABLE);
    begin_add_partition(f, &f->conn, 1);
    assert_int_equal(add_error(f), ERR_COORDINATOR_NOT_AVAILABLE);
}

/* The stand-in for the refusal fails the test. */
static void a_coordinator_that_lags_behind_the_upgrade_refuses_no_producer(void **state)
{
    struct fixture *f = *state;
    struct image *before_upgrade = image_new();

    f->lagging = before_upgrade;
    begin_init(f);
    assert_int_equal(init_error(f), ERR_NONE);
    image_unref(before_upgrade);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(an_abandoned_connection_cannot_end_the_next_transaction),
        TEST(a_partition_is_added_when_its_leader_knows_the_last_decision),
        TEST(init_waits_for_the_markers_of_its_id),
        TEST(init_does_not_wait_for_the_sync_of_a_replicated_marker),
        TEST(init_logs_that_it_has_fenced_an_open_transaction),
        TEST(init_logs_the_partition_that_it_waits_for),
        TEST(a_coordinator_that_lags_behind_the_upgrade_refuses_no_producer),
        TEST(a_node_that_stops_ends_its_waits),
        TEST(a_transaction_times_out_in_a_quiet_cluster),
        TEST(an_idle_id_expires),
        TEST(the_ends_of_large_transactions_go_in_several_commands),
        TEST(a_commit_after_the_timeout_is_fenced),
        TEST(a_shorter_expiration_takes_effect_at_once),
        TEST(an_id_does_not_expire_before_its_transaction_is_complete),
        TEST(a_flood_of_ids_makes_room_at_its_own_cost),
        TEST(a_rebalance_does_not_overtake_a_pending_offset),
        TEST(a_full_disk_refuses_no_decision),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
