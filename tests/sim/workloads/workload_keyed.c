/* tests/sim/workloads/workload_keyed.c -- writes and configures the compacted topic of keyed.h. */
#include <inttypes.h>

#include "tests/sim/checkers/watch.h"
#include "tests/sim/drills.h"
#include "tests/sim/faults.h"
#include "tests/sim/outage.h"
#include "tests/sim/workloads/keyed.h"

#define TIMEOUT_MS 2000
#define HEALED_NS  SIM_S(40) /* for one step in a cluster without faults */
/* Time for a round, a higher removal offset, the delete horizon and another round. */
#define ABSENCE_NS SIM_S(5)

#define PICK(c, ...)                                                                               \
    ((const char *const[]){__VA_ARGS__}[client_below(c, sizeof(const char *const[]){__VA_ARGS__} / \
                                                            sizeof(const char *))])

void keyed_begin(struct client *c)
{
    struct keyed *k = xcalloc(1, sizeof *k);
    bool has_retention = client_chance(c, 0.2);
    struct topic_setting settings[6];

    /* One draw for each statement, because C does not order the parts of an initializer. */
    settings[0] = (struct topic_setting){"cleanup.policy", PICK(c, "compact", "compact,delete")};
    settings[1] = (struct topic_setting){"delete.retention.ms", PICK(c, "0", "100", "1000")};
    settings[2] = (struct topic_setting){"min.cleanable.dirty.ratio", PICK(c, "0", "0.1", "0.5")};
    settings[3] = (struct topic_setting){"min.compaction.lag.ms", PICK(c, "0", "0", "200")};
    settings[4] = (struct topic_setting){
        "segment.ms", drills_segment_ms(&c->run->plan, PICK(c, "200", "500", "2000"))};
    settings[5] = (struct topic_setting){"retention.bytes", has_retention ? "12000" : "-1"};
    k->partition_count = 1 + (int32_t)client_chance(c, 0.3);
    k->key_count = 4 + (int)client_below(c, KEYED_KEYS_MAX - 3);
    k->topic =
        workload_create_apart(c, "keyed", k->partition_count, settings, (int)ARRAY_COUNT(settings));
    if (has_retention)
        oracle_setting_changing(c->run->oracle, k->topic, SETTING_RETENTION_BYTES, true);
    for (int32_t i = 0; i < k->partition_count; i++) {
        struct keyed_partition *p = &k->partitions[i];

        p->model.sim = c->run->sim;
        p->needs_generation = true;
        (void)snprintf(p->model.name, sizeof p->model.name, "keyed-%d", i);
    }
    c->run->keyed = k;
}

int keyed_topic_or(struct client *c, int topic)
{
    return c->run->keyed != NULL && client_chance(c, 0.5) ? c->run->keyed->topic : topic;
}

/* ---- the writer ---- */

static bool begin_generation(struct client *c, struct keyed_partition *p)
{
    struct init_producer_id_request q;
    void *answer = NULL;

    codec_init(&init_producer_id_request_desc, &q);
    q.transactional_id = STR_NULL;
    q.transaction_timeout_ms = 60000;
    if (!client_connect(c, SIM_S(1)) ||
        client_call(c, API_INIT_PRODUCER_ID, &q, 0, &answer) != ERR_NONE)
        return false;

    const struct init_producer_id_response *a = answer;

    p->needs_generation =
        a->error_code != ERR_NONE || !keyed_model_begin(&p->model, a->producer_id);
    return !p->needs_generation;
}

static void make_batch(struct client *c, struct keyed_partition *p, double tombstone_share)
{
    struct keyed_record records[KEYED_KEYS_MAX];
    int32_t count = 1 + (int32_t)client_below(c, client_chance(c, 0.1) ? KEYED_KEYS_MAX : 5);
    int codec = client_chance(c, 0.8) ? COMPRESSION_NONE : (int)client_below(c, 5);

    for (int32_t i = 0; i < count; i++) {
        /* Low keys are written often, and high ones stay as they are for long. */
        uint64_t bound = 1 + client_below(c, (uint64_t)c->run->keyed->key_count);

        records[i].key = (uint8_t)client_below(c, bound);
        records[i].is_tombstone = client_chance(c, tombstone_share);
    }
    p->pending = keyed_model_send(&p->model, records, count, codec, client_unix_ms(c));
}

/* Returns NULL if there was no response. */
static const struct produce_response_partition_produce_response *send_pending(struct client *c,
                                                                              int32_t partition)
{
    const struct keyed *k = c->run->keyed;
    const struct iobuf *batch = k->partitions[partition].pending;
    struct produce_request q;
    struct produce_request_topic_produce_data t;
    struct produce_request_partition_produce_data d;
    void *answer = NULL;

    codec_init(&produce_request_desc, &q);
    codec_init(&produce_request_topic_produce_data_desc, &t);
    codec_init(&produce_request_partition_produce_data_desc, &d);
    d.index = partition;
    d.records = (struct records){batch->ptr, (int32_t)batch->len, NULL};
    t.topic_id = *oracle_topic_id(c->run->oracle, k->topic);
    t.partition_data.v = &d;
    t.partition_data.n = 1;
    q.transactional_id = STR_NULL;
    q.acks = -1;
    q.timeout_ms = TIMEOUT_MS;
    q.topic_data.v = &t;
    q.topic_data.n = 1;
    if (!client_connect_leader(c, k->topic, partition, SIM_S(1)) ||
        client_call(c, API_PRODUCE, &q, SIM_MS(TIMEOUT_MS), &answer) != ERR_NONE)
        return NULL;

    const struct produce_response *a = answer;

    CHECK(a->responses.n == 1 && a->responses.v[0].partition_responses.n == 1);
    client_check_error(c, API_PRODUCE, a->responses.v[0].partition_responses.v[0].error_code);
    return &a->responses.v[0].partition_responses.v[0];
}

/* Sends the pending batch again, or a new one. Returns true if it was acknowledged. */
static bool write_once(struct client *c, int32_t partition, double tombstone_share)
{
    struct keyed_partition *p = &c->run->keyed->partitions[partition];

    arena_reset(&c->arena);
    if (p->needs_generation && !begin_generation(c, p))
        return false;
    if (p->pending == NULL)
        make_batch(c, p, tombstone_share);

    const struct produce_response_partition_produce_response *r = send_pending(c, partition);

    if (r == NULL ||
        (r->error_code != ERR_NONE && r->error_code != ERR_OUT_OF_ORDER_SEQUENCE_NUMBER &&
         r->error_code != ERR_UNKNOWN_PRODUCER_ID)) {
        client_leader_moved(c, c->run->keyed->topic, partition, -1, -1);
        return false;
    }
    sim_trace(c->run->sim, "c%d: %s: generation %d: error %d, offset %" PRId64, c->number,
              p->model.name, p->model.generation_count - 1, r->error_code, r->base_offset);
    iobuf_unref(p->pending);
    p->pending = NULL;
    p->needs_generation =
        r->error_code != ERR_NONE || !keyed_model_acked(&p->model, r->base_offset);
    return r->error_code == ERR_NONE;
}

void keyed_writer(struct client *c)
{
    struct keyed *k = c->run->keyed;

    while (!c->run->stopping) {
        int32_t partition = (int32_t)client_below(c, (uint64_t)k->partition_count);

        client_think(c);
        if (!write_once(c, partition, 0.25))
            continue;
        sim_count(c->run->sim, "keyed batch produced");
        if (client_chance(c, 0.02))
            k->partitions[partition].needs_generation = true;
    }
}

/* ---- the operator ---- */

void keyed_operator(struct client *c)
{
    static const struct topic_setting changes[] = {
        {"cleanup.policy", "delete"},
        {"cleanup.policy", "compact"},
        {"cleanup.policy", "compact"},
        {"cleanup.policy", "compact,delete"},
        {"max.compaction.lag.ms", "400"},
        {"max.compaction.lag.ms", NULL},
        {"min.cleanable.dirty.ratio", "0.01"},
        {"compression.type", "lz4"},
        {"compression.type", NULL},
    };

    while (!c->run->stopping) {
        client_pause(c, SIM_S(3));

        const struct topic_setting *s = &changes[client_below(c, ARRAY_COUNT(changes))];

        if (!c->run->stopping && client_set_config(c, c->run->keyed->topic, s))
            sim_count(c->run->sim, "keyed topic reconfigured");
    }
}

/* ---- after healing ---- */

static void retry_until(struct client *c, uint64_t deadline, const char *what)
{
    if (sim_now(c->run->sim) >= deadline)
        sim_violation(c->run->sim, "H48o", "%s does not succeed in a healed cluster", what);
    fiber_sleep(c->run->sim, SIM_MS(50));
}

static void set_config(struct client *c, const struct topic_setting *s)
{
    uint64_t deadline = sim_now(c->run->sim) + HEALED_NS;

    while (!client_set_config(c, c->run->keyed->topic, s))
        retry_until(c, deadline, "a change of the keyed topic's config");
}

void keyed_clean_eagerly(struct client *c)
{
    set_config(c, &(struct topic_setting){"cleanup.policy", "compact"});
    set_config(c, &(struct topic_setting){"max.compaction.lag.ms", "400"});
}

static void write_batches(struct client *c, int count, double tombstone_share)
{
    uint64_t deadline = sim_now(c->run->sim) + HEALED_NS;

    for (int i = 0; i < count; i++)
        while (!write_once(c, 0, tombstone_share))
            retry_until(c, deadline, "a write to keyed-0");
}

static void reassign(struct client *c, uint32_t nodes)
{
    uint64_t deadline = sim_now(c->run->sim) + HEALED_NS;

    while (!client_reassign(c, c->run->keyed->topic, 0, nodes))
        retry_until(c, deadline, "a reassignment of keyed-0");
}

static uint32_t replicas_of(const struct run *r)
{
    return oracle_replica_nodes(r->oracle, r->keyed->topic, 0);
}

/* Returns one of `nodes` that the cluster can do without, or 0. */
static int pick_absentee(struct client *c, uint32_t nodes)
{
    int node;

    do
        node = 1 + (int)client_below(c, (uint64_t)c->run->node_count);
    while ((nodes & (1u << node)) == 0);
    return watch_can_spare(c->run->watch, node) ? node : 0;
}

static int64_t acknowledged_end(const struct run *r)
{
    const struct keyed_model *m = &r->keyed->partitions[0].model;
    const struct generation *g = &m->generations[m->generation_count - 1];

    return g->base_offset + g->acked_count;
}

static void check_removal_waits(struct client *c, int node, int64_t its_end)
{
    int64_t removal_offset = keyed_removal_offset(c);

    sim_checked(c->run->sim, "KV6");
    if (removal_offset > its_end)
        sim_violation(c->run->sim, "KV6",
                      "keyed-0: the removal offset is %" PRId64
                      ", but the log of the absent m%d ends at %" PRId64,
                      removal_offset, node, its_end);
}

static void delete_keys_without(struct client *c, int node)
{
    struct run *r = c->run;
    uint32_t replicas = replicas_of(r);
    /* The oracle does not follow a partition that is left with a single replica. */
    bool is_removed = __builtin_popcount(replicas) > 2 && client_chance(c, 0.5);
    int64_t its_end = acknowledged_end(r);

    faults_take_down(r->faults, node);
    c->shunned = node;
    if (is_removed)
        reassign(c, replicas & ~(1u << node));
    write_batches(c, 4, 1);
    fiber_sleep(r->sim, ABSENCE_NS);
    if (is_removed)
        reassign(c, replicas);
    else
        check_removal_waits(c, node, its_end);
    c->shunned = 0;
    faults_bring_back(r->faults, node);
    sim_count(r->sim, is_removed ? "replica added again with its old log"
                                 : "keys deleted while a replica was down");
}

/* The other replica removes values in favour of records that `node` lacks, and then goes down. */
static void elect_uncleanly(struct client *c, int node, int other)
{
    struct run *r = c->run;

    oracle_replication(r->oracle, r->keyed->topic, 2, 1);
    set_config(c, &(struct topic_setting){"min.insync.replicas", "1"});
    reassign(c, 1u << node | 1u << other);
    faults_take_down(r->faults, node);
    c->shunned = node;
    write_batches(c, 4, 0.25);
    fiber_sleep(r->sim, ABSENCE_NS / 2);
    faults_take_down(r->faults, other);
    faults_bring_back_alone(r->faults, node);
    c->shunned = other;
    write_batches(c, 1 + (int)client_below(c, 4), 0.25);
    c->shunned = 0;
    faults_bring_back(r->faults, other);
    sim_count(r->sim, "unclean election of a compacted partition");
}

void keyed_leave_one_behind(struct client *c)
{
    const struct run *r = c->run;
    int topic = r->keyed->topic;
    bool is_unclean = oracle_is_unclean(r->oracle, topic);

    if (client_chance(c, 0.4) || __builtin_popcount(replicas_of(r)) < 2 || !keyed_is_cleaned(c) ||
        oracle_was_ever_damaged(r->oracle, topic, 0) ||
        r->keyed->partitions[0].model.generation_count > KEYED_GENERATIONS_MAX - 8)
        return;

    int node = pick_absentee(c, replicas_of(r));
    int other = is_unclean ? pick_absentee(c, replicas_of(r) & ~(1u << node)) : 0;

    if (node == 0 || (other == 0 && !watch_serves_without(r->watch, topic, 0, node)))
        return;
    keyed_clean_eagerly(c);
    write_batches(c, 4, 0);
    if (other != 0)
        elect_uncleanly(c, node, other);
    else
        delete_keys_without(c, node);
}

/* ---- a replica is away around the removal of one tombstone ---- */

/* When the replica leaves. Until the tombstone, every replica has cleaned its whole log, so the
 * tombstone lies exactly at the removal offset. */
enum absence {
    ABSENT_BEFORE_TOMBSTONE,
    ABSENT_BEFORE_CLEANING, /* it has the tombstone and the value */
    ABSENT_BEFORE_REMOVAL,  /* the removal offset has just passed the tombstone */
    ABSENT_AND_UNASSIGNED,  /* before the tombstone; the removal offset does not wait for it */
    ABSENCE_COUNT
};

static void write_record(struct client *c, uint8_t key, bool is_tombstone)
{
    struct keyed_partition *p = &c->run->keyed->partitions[0];
    const struct keyed_record record = {.key = key, .is_tombstone = is_tombstone};
    uint64_t deadline = sim_now(c->run->sim) + HEALED_NS;

    while (p->needs_generation && !begin_generation(c, p))
        retry_until(c, deadline, "InitProducerId");
    CHECK(p->pending == NULL);
    p->pending = keyed_model_send(&p->model, &record, 1, COMPRESSION_NONE, client_unix_ms(c));
    write_batches(c, 1, 0);
}

static void await_removal_offset(struct client *c)
{
    uint64_t deadline = sim_now(c->run->sim) + HEALED_NS;

    while (keyed_removal_offset(c) < acknowledged_end(c->run))
        retry_until(c, deadline, "raising the removal offset of keyed-0");
}

static void miss_tombstone(struct client *c, int node, enum absence absence)
{
    struct run *r = c->run;
    uint32_t replicas = replicas_of(r);
    bool has_tombstone = absence == ABSENT_BEFORE_CLEANING || absence == ABSENT_BEFORE_REMOVAL;

    r->keyed->partitions[0].needs_generation = true;
    write_record(c, 0, false);
    write_record(c, 1, false);
    await_removal_offset(c);
    if (has_tombstone)
        write_record(c, 0, true);
    if (absence == ABSENT_BEFORE_REMOVAL)
        await_removal_offset(c);

    int64_t its_end = acknowledged_end(r);
    struct outage o = outage_begin(r, node, outage_draw_kind(r));

    outage_await_fence(&o);
    client_deinit(c); /* a connection to the node might never get a response */
    client_init(c, r, r->driver, CLIENT_NEWEST);
    c->shunned = node;
    if (absence == ABSENT_AND_UNASSIGNED)
        reassign(c, replicas & ~(1u << node));
    if (!has_tombstone)
        write_record(c, 0, true);
    if (client_chance(c, 0.25)) /* otherwise the tombstone is the last record */
        write_record(c, 1, false);
    fiber_sleep(r->sim, ABSENCE_NS);
    if (absence == ABSENT_AND_UNASSIGNED) {
        /* The last record of a log stays (K20), so only a further one lets the tombstone go. The
         * removal offset waits for the replica again, and does not pass that record. */
        reassign(c, replicas);
        write_record(c, 1, false);
        fiber_sleep(r->sim, ABSENCE_NS);
    } else {
        check_removal_waits(c, node, its_end);
    }
    c->shunned = 0;
    outage_end(&o);
    keyed_check_replicas(c);
    sim_count(r->sim, "replica away around a tombstone's removal");
}

void keyed_miss_tombstones(struct client *c)
{
    struct run *r = c->run;

    keyed_clean_eagerly(c);
    for (int absence = 0; absence < ABSENCE_COUNT; absence++) {
        outage_await_recovery(r, sim_now(r->sim));

        int node = pick_absentee(c, replicas_of(r));
        /* The oracle does not follow a partition that is left with a single replica. */
        int replicas_least = absence == ABSENT_AND_UNASSIGNED ? 3 : 2;

        if (node != 0 && __builtin_popcount(replicas_of(r)) >= replicas_least &&
            watch_serves_without(r->watch, r->keyed->topic, 0, node))
            miss_tombstone(c, node, (enum absence)absence);
    }
    set_config(c, &(struct topic_setting){"max.compaction.lag.ms", NULL});
    r->keyed->partitions[0].needs_generation = true; /* the writer leaves these keys as they are */
}
