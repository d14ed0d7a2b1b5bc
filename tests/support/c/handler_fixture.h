/* tests/support/c/handler_fixture.h -- handlers of the data path without sockets, disk and quorum:
 * the request's functions, the image and the logs are stand-ins; replicas, sessions and everything
 * between are real. It defines the functions, so that the real ones are not linked.
 *
 * The node is broker 1. Topics "a" (id 1) and "b" (id 2) have partitions 0 and 1 here, which broker
 * 1 leads in epoch 5; "elsewhere" (id 3) has one that broker 2 leads. Each log is 0..100.
 *
 * Include it once per test, after cmocka.h.
 */
#ifndef FLUXMQ_TESTS_HANDLER_FIXTURE_H
#define FLUXMQ_TESTS_HANDLER_FIXTURE_H

#include "broker/config/config_share.h"
#include "broker/config/config.h"
#include "broker/config/config_schemas.h"
#include "broker/handlers/handlers.h"
#include "broker/network/worker.h"
#include "broker/node.h"
#include "broker/security/principal.h"
#include "broker/network/client_quota.h"
#include "broker/network/conn_attachment.h"
#include "broker/txn/txn_enrol.h"
#include "broker/replicas/scrubber.h"
#include "broker/config/topic_settings_cache.h"
#include "protocol/records/compress.h"
#include "raft-meta/image/kept_table.h"
#include "raft-meta/image/link_table.h"
#include "raft-meta/image/schema_table.h"
#include "raft-meta/image/txn_table.h"
#include "replication/fetch_memo.h"
#include "tests/support/c/test_env.h"
#include "tests/support/c/fake_log.h"
#include "tests/support/c/fake_tiers.h"

#define FIXTURE_LOGS 4 /* a-0 a-1 b-0 b-1 */

struct image {
    struct topic_image topics[3];
    int count;
    uint64_t index;
    struct partition_image here, there;
    struct broker_image brokers[2];
    struct endpoint_image endpoints[2];
    struct txn_table txns;
    struct schema_table schemas;
    struct schema_validation validation; /* of every topic */
    int16_t level;                       /* of every feature */
};

struct fixture {
    struct test_env t;
    struct node node;
    struct worker worker;
    struct config config;
    struct listener_config listener;
    struct topic_settings settings; /* of every topic */
    struct image image;
    struct log logs[FIXTURE_LOGS];
    struct partition_state states[FIXTURE_LOGS];
    /* The request under test. */
    struct request r;
    struct iobuf *frame;
    struct api_desc api;
    struct principal *principal;
    struct fetch_memo *memo;
    int end; /* enum fixture_end */
    int appended, pool_jobs, posts, proposals, isr_proposals;
    enum job_class pool_class; /* of the last job */
    bool turns_are_long, has_peer_ended;
    void (*posted)(struct request *r);
    void (*deadline)(struct request *r);
    uint64_t deadline_ns;
    void (*proposed)(struct request *r);
    const MetaCommand *command; /* the last proposal, in the request's memory */
    struct barrier_wait *barrier;
    void (*enrolled)(struct request *r, enum err e);
    int32_t enrolling; /* partitions */
};

#include "tests/support/c/fake_request.h"

/* ---- broker/network/request.h ---- */

void request_finish_silent(struct request *r, bool failed)
{
    assert_int_equal(fixture_of(r)->end, PENDING);
    fixture_of(r)->end = failed ? SILENT_FAILED : SILENT;
}

void request_appended(struct request *r)
{
    fixture_of(r)->appended++;
}

void request_park(struct request *r, uint64_t deadline_ns, void (*resume)(struct request *r))
{
    fixture_of(r)->deadline_ns = deadline_ns;
    fixture_of(r)->deadline = resume;
}

void client_quota_resume(struct request *r, UNUSED uint64_t job_ns, void (*step)(struct request *r))
{
    step(r);
}

void request_unpark(struct request *r)
{
    fixture_of(r)->deadline = NULL;
}

void request_on_pool(struct request *r, enum job_class class, void (*work)(struct request *r),
                     void (*resume)(struct request *r))
{
    fixture_of(r)->pool_class = class;
    fixture_of(r)->pool_jobs++;
    work(r);
    request_post(r, resume);
}

void request_propose(struct request *r, MetaCommand *command, int32_t timeout_ms,
                     void (*done)(struct request *r))
{
    assert_non_null(command);
    assert_true(timeout_ms > 0);
    fixture_of(r)->proposals++;
    fixture_of(r)->proposed = done;
    fixture_of(r)->command = command;
}

const struct image *request_image(const struct request *r)
{
    return &fixture_of(r)->image;
}

struct image *request_keep_image(struct request *r)
{
    return &fixture_of(r)->image;
}

const struct listener_config *request_listener(const struct request *r)
{
    return &fixture_of(r)->listener;
}

bool conn_is_ending(const struct conn *c)
{
    return ((const struct fixture *)c)->has_peer_ended;
}

struct fetch_memo *conn_fetch_memo(struct conn *c)
{
    return ((struct fixture *)c)->memo;
}

bool worker_first_offence(struct worker *w, const char *host, const char *reason)
{
    (void)w;
    (void)host;
    (void)reason;
    return false;
}

struct image *worker_image(struct worker *w)
{
    return &CONTAINER_OF(w, struct fixture, worker)->image;
}

bool worker_turn_is_long(const struct worker *w)
{
    return CONTAINER_OF((struct worker *)(uintptr_t)w, struct fixture, worker)->turns_are_long;
}

int64_t node_broker_epoch(const struct node *n)
{
    (void)n;
    return 1001;
}

void scrubber_suspect(struct scrubber *s, const struct log_identity *id, int64_t offset,
                      size_t bytes)
{
    (void)s, (void)id, (void)offset, (void)bytes;
}

/* A sum that says what was asked for. */
void scrubber_sum(struct scrubber *s, struct sum_task *t)
{
    (void)s;
    t->err = ERR_NONE;
    t->sum = (struct log_sum){.from = t->from,
                              .to = t->limit,
                              .bytes = t->bytes,
                              .batches = 3,
                              .sum = 77,
                              .first_crc = 7};
    t->done(t);
}

/* ---- the quorum ---- */

void raft_node_barrier(struct raft_node *n, struct barrier_wait *w)
{
    ((struct fixture *)n)->barrier = w;
}

bool txn_enrol_partitions(struct request *r, const struct txn_producer *producer,
                          const struct topic_partition *partitions, int32_t count,
                          void (*done)(struct request *r, enum err e))
{
    (void)producer;
    (void)partitions;
    fixture_of(r)->enrolling = count;
    fixture_of(r)->enrolled = done;
    return true;
}

/* ---- the image ---- */

const struct txn_table *image_txns(const struct image *i)
{
    return &i->txns;
}

const struct schema_table *image_schemas(const struct image *i)
{
    return &i->schemas;
}

void config_schema_validation(const struct image *i, struct str topic,
                              struct schema_validation *out)
{
    (void)topic;
    *out = i->validation;
}

int16_t image_feature(const struct image *i, const char *name)
{
    (void)name;
    return i->level;
}

struct image *image_ref(struct image *i)
{
    return i;
}

void image_unref(struct image *i)
{
    (void)i;
}

uint64_t image_index(const struct image *i)
{
    return i->index;
}

int32_t image_topic_count(const struct image *i)
{
    return i->count;
}

uint64_t image_configs_index(const struct image *i)
{
    return i->index;
}

const struct topic_image *image_topic(const struct image *i, struct str name)
{
    for (int t = 0; t < i->count; t++)
        if (str_eq(i->topics[t].name, name))
            return &i->topics[t];
    return NULL;
}

const struct topic_image *image_topic_by_id(const struct image *i, const struct uuid *id)
{
    for (int t = 0; t < i->count; t++)
        if (uuid_eq(&i->topics[t].id, id))
            return &i->topics[t];
    return NULL;
}

const struct partition_image *topic_partition(const struct topic_image *t, int32_t partition)
{
    /* "elsewhere" stands last and knows only broker 2. */
    const struct image *i = CONTAINER_OF((struct topic_image *)(uintptr_t)(t - (t->id.b[0] - 1)),
                                         struct image, topics[0]);

    if (partition < 0 || partition >= t->partition_count)
        return NULL;
    return str_eq_lit(t->name, "elsewhere") ? &i->there : &i->here;
}

const struct kept_table *image_kept(const struct image *i)
{
    static const struct kept_table none;

    (void)i;
    return &none;
}

const struct link_table *image_links(const struct image *i)
{
    static const struct link_table none;

    (void)i;
    return &none;
}

/* The image holds no dynamic configs. */
bool image_config_get(const struct image *i, enum config_resource type, struct str name,
                      struct str key, struct str *value)
{
    (void)i;
    (void)type;
    (void)name;
    (void)key;
    (void)value;
    return false;
}

const struct broker_image *image_broker(const struct image *i, int32_t id)
{
    return id == 1 || id == 2 ? &i->brokers[id - 1] : NULL;
}

const struct endpoint_image *node_endpoint(const struct broker_image *b, const char *listener)
{
    (void)listener;
    return b->endpoint_count > 0 ? b->endpoints : NULL;
}

static struct topic_settings *fixture_settings(const struct config *c)
{
    return &CONTAINER_OF((struct config *)(uintptr_t)c, struct fixture, config)->settings;
}

void config_topic_settings(const struct config *c, const struct image *i, struct str topic,
                           struct topic_settings *out)
{
    (void)i;
    (void)topic;
    *out = *fixture_settings(c);
}

bool config_accepts_dead_letters(const struct image *i, struct str topic)
{
    (void)i;
    (void)topic;
    return false;
}

/* ---- set-up ---- */

static void on_alter_isr(void *ctx, const struct log_identity *id, const struct effect *e)
{
    (void)id;
    (void)e;
    ((struct fixture *)ctx)->isr_proposals++;
}

static void on_offline(void *ctx, const struct log_identity *id, const char *why)
{
    (void)ctx;
    (void)id;
    (void)why;
}

static void fixture_add_topic(struct fixture *f, const char *name, int32_t partitions)
{
    int n = f->image.count++;

    f->image.topics[n] = (struct topic_image){
        .id = {{(uint8_t)(n + 1)}}, .name = str_from(name), .partition_count = partitions};
}

static struct replica *fixture_replica(struct fixture *f, int log)
{
    struct replica *r = replica_manager_find(f->node.replicas, &f->logs[log].id.topic_id,
                                             f->logs[log].id.partition);

    assert_non_null(r);
    return r;
}

static void fixture_tell_state(struct fixture *f, int log)
{
    struct replica *r = fixture_replica(f, log);

    replica_set_state(r, &f->states[log]);
    replica_unref(r);
}

static void fixture_add_log(struct fixture *f, int n)
{
    struct log *l = &f->logs[n];

    *l = (struct log){
        .refs = 1, .end = 100, .durable_end = 100, .unstable = INT64_MAX, .found = {-1, -1, -1}};
    l->id = (struct log_identity){.topic_id = {{(uint8_t)(n / 2 + 1)}}, .partition = n % 2};
    l->id.topic = n / 2 == 0 ? "a" : "b";
    f->states[n] = (struct partition_state){
        .leader = 1,
        .leader_epoch = 5,
        .partition_epoch = 10,
        .replicas = {1},
        .isr = {1},
        .isr_broker_epochs = {1001},
        .live_broker_epochs = {1001},
        .replica_count = 1,
        .isr_count = 1,
        .effective_min_isr = 1,
    };
    replica_unref(replica_manager_add(f->node.replicas, l, 0));
    fixture_tell_state(f, n);
}

/* Broker 2 joins the ISR of the log: nothing is committed by broker 1 alone any more. */
static void fixture_add_follower(struct fixture *f, int log)
{
    struct partition_state *s = &f->states[log];

    s->partition_epoch++;
    s->replicas[1] = s->isr[1] = 2;
    s->isr_broker_epochs[1] = s->live_broker_epochs[1] = 2001;
    s->replica_count = s->isr_count = 2;
    fixture_tell_state(f, log);
}

/* It leaves again: everything is committed. */
static void fixture_drop_follower(struct fixture *f, int log)
{
    f->states[log].partition_epoch++;
    f->states[log].isr_count = 1;
    test_env_advance_ms(&f->t, 60000); /* nor is it about to join */
    fixture_tell_state(f, log);
}

static void fixture_move_leader(struct fixture *f, int log)
{
    f->states[log].partition_epoch++;
    f->states[log].leader_epoch++;
    f->states[log].leader = 2;
    fixture_tell_state(f, log);
}

/* The image forgets it first, then the replica goes, as in a node. */
static void fixture_delete_topic_b(struct fixture *f)
{
    f->image.topics[1].name = STR_EMPTY;
    f->image.topics[1].id = (struct uuid){{99}};
    f->image.index++;
    replica_manager_remove(f->node.replicas, &f->logs[2].id.topic_id, 0);
    replica_manager_remove(f->node.replicas, &f->logs[3].id.topic_id, 1);
}

static int fixture_setup(void **state)
{
    struct fixture *f = xcalloc(1, sizeof *f);

    test_env_init(&f->t);
    fake_tiers = (struct tier_table){0};
    f->t.now_ns = 1000000000;
    f->t.unix_ms = 1700000000000;
    f->image.index = 1;
    fixture_add_topic(f, "a", 2);
    fixture_add_topic(f, "b", 2);
    fixture_add_topic(f, "elsewhere", 1);
    f->image.here = (struct partition_image){.leader = 1, .leader_epoch = 5};
    f->image.there = (struct partition_image){.leader = 2, .leader_epoch = 8};
    f->image.endpoints[1] = (struct endpoint_image){.host = STR_LIT("two.example"), .port = 9093};
    for (int i = 0; i < 2; i++)
        f->image.brokers[i] = (struct broker_image){.id = i + 1,
                                                    .rack = STR_NULL,
                                                    .endpoints = &f->image.endpoints[i],
                                                    .endpoint_count = 1};
    f->settings = (struct topic_settings){
        .max_message_bytes = 1000000,
        .compression_type = RECORD_COMPRESSION_PRODUCER,
        .compression_level = COMPRESSION_LEVEL_DEFAULT,
        .timestamp_before_max_ms = INT64_MAX,
        .timestamp_after_max_ms = INT64_MAX,
        .max_decompressed_bytes = 100000000,
    };
    f->config.fetch_max_bytes = 1000000;
    f->node.env = &f->t.env;
    f->node.config = &f->config;
    f->principal = principal_new_anonymous("test");
    f->node.raft = (struct raft_node *)f;
    f->node.replicas =
        replica_manager_new(&(struct replica_manager_options){.env = &f->t.env,
                                                              .node_id = 1,
                                                              .throttle_samples = 11,
                                                              .throttle_sample_ns = 1000000000,
                                                              .on_alter_isr = on_alter_isr,
                                                              .on_offline = on_offline,
                                                              .ctx = f});
    f->node.fetch_sessions =
        fetch_session_cache_new(&f->t.env, (struct fetch_limits){10, FETCH_SLOTS_PARTITIONS_MIN});
    f->worker.node = &f->node;
    f->worker.loop = test_env_loop(&f->t);
    f->frame = iobuf_new(1);
    f->node.fetch_memo_room = FETCH_MEMO_NODE_PARTITIONS_MAX;
    f->memo = fetch_memo_new(&f->t.env, 1, &f->node.fetch_memo_room);
    list_init(&f->worker.producer_id_waiters);
    f->worker.topic_settings = topic_settings_cache_new(&f->config, 1);
    f->worker.decompressor = xmalloc(sizeof *f->worker.decompressor);
    decompressor_init(f->worker.decompressor);
    for (int i = 0; i < FIXTURE_LOGS; i++)
        fixture_add_log(f, i);
    arena_init(&f->r.arena, 64 * 1024 * 1024);
    *state = f;
    return 0;
}

static int fixture_teardown(void **state)
{
    struct fixture *f = *state;

    arena_deinit(&f->r.arena);
    replica_manager_free(f->node.replicas);
    for (int i = 0; i < FIXTURE_LOGS; i++)
        assert_int_equal(f->logs[i].refs, 1);
    assert_int_equal(f->frame->refs, 1);
    iobuf_unref(f->frame);
    principal_unref(f->principal);
    fetch_memo_unref(f->memo);
    assert_int_equal(f->node.fetch_memo_room, FETCH_MEMO_NODE_PARTITIONS_MAX);
    txn_table_drop(&f->image.txns);
    fetch_session_cache_free(f->node.fetch_sessions);
    topic_settings_cache_free(f->worker.topic_settings);
    decompressor_deinit(f->worker.decompressor);
    free(f->worker.decompressor);
    decompressor_spares_clear(&f->worker.pool_decompressors);
    test_env_deinit(&f->t);
    free(f);
    return 0;
}

/* ---- running a request ---- */

/* A new request of this API; its body with the schema's defaults. The one before must have ended.
 */
static void *fixture_request(struct fixture *f, int16_t api, int16_t version)
{
    assert_null(f->posted);
    arena_deinit(&f->r.arena);
    f->r = (struct request){.conn = (struct conn *)f, /* there is one, and nobody looks into it */
                            .worker = &f->worker,
                            .home = &f->node,
                            .version = version};
    f->r.principal = f->principal;
    f->r.frame = f->frame;
    f->r.api = api_find(api);
    assert_true(version >= f->r.api->version_min && version <= f->r.api->version_max);
    arena_init(&f->r.arena, 64 * 1024 * 1024);
    f->r.started_ns = f->t.now_ns;
    f->r.body = arena_alloc(&f->r.arena, f->r.api->request->size);
    codec_init(f->r.api->request, f->r.body);
    f->end = PENDING;
    f->appended = f->pool_jobs = f->posts = 0;
    f->deadline = NULL;
    return f->r.body;
}

/* Delivers what was posted to the worker. */
static void fixture_run(struct fixture *f)
{
    for (;;) {
        if (f->t.pool_at_once && f->r.api != NULL && f->r.api->key == API_PRODUCE)
            (void)test_env_run(&f->t); /* the reports of its appends */
        if (f->posted == NULL)
            return;

        void (*resume)(struct request *) = f->posted;

        f->posted = NULL;
        resume(&f->r);
    }
}

/* The deadline, if one is set. */
static void fixture_expire(struct fixture *f)
{
    void (*deadline)(struct request *) = f->deadline;

    assert_non_null(deadline);
    f->t.now_ns = MAX(f->t.now_ns, f->deadline_ns);
    f->deadline = NULL;
    deadline(&f->r);
    fixture_run(f);
}

/* Whatever ends a request leaves no timer and no message behind. */
static void expect_end(struct fixture *f, enum fixture_end end)
{
    assert_int_equal(f->end, end);
    if (end != PENDING) {
        assert_null(f->deadline);
        assert_null(f->posted);
    }
}

#define fixture_test(name) cmocka_unit_test_setup_teardown(name, fixture_setup, fixture_teardown)

#endif
