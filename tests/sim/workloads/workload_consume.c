/* tests/sim/workloads/workload_consume.c -- who reads: consumers by assignment, offset lookups,
 * DeleteRecords, and the reader of everything at the end.
 *
 * A consumer keeps some partitions with a position each, and fetches by name or topic id, with a
 * session (KIP-227) for each node or without, with limits from one byte to megabytes; now and then
 * it starts again from the log's start, its end, or anywhere. It reads from leaders, from the
 * replica that the leader prefers for its rack (KIP-392), or, as a debugging consumer, from any
 * replica up to the log's end.
 */
#include <stdlib.h>
#include <string.h>

#include "broker/context/node_context.h"
#include "tests/sim/checkers/excuses.h"
#include "tests/sim/checkers/oracle_txn.h"
#include "tests/sim/tier/tiered.h"
#include "tests/sim/workloads/client.h"
#include "tests/sim/world/env_sim.h"

#define CURSORS_MAX 6
/* Within this time of peace a fetch that waits for a record has it. */
#define WAKE_BOUND_NS SIM_MS(500)

struct cursor {
    int topic;
    int32_t partition;
    int64_t position;
    int node;                /* whom it is read from; 0: to be found */
    bool follows;            /* that is no leader (KIP-392) */
    uint32_t sessions;       /* bits by node: that know it */
    struct oracle_mark mark; /* of the fetch under way */
    int64_t tiered_limit;    /* when that fetch was sent; the tiering may end before it returns */
    bool dirty;              /* the session does not know the position yet */
    bool lost;               /* the topic is gone */
    bool shown;              /* in the answer */
};

struct session {
    int32_t id, epoch;
};

struct consumer {
    struct client *c;
    struct cursor cursors[CURSORS_MAX];
    int count;
    bool session, debugging;
    bool slow; /* its answers wait at the node, while logs are cut and deleted under them [H10] */
    char rack[16];                          /* "": none */
    struct session sessions[NODES_MAX + 1]; /* by node */
    int node;                               /* that is asked now */
    struct env *asked_env;                  /* of its process when it was asked, or NULL */
    int32_t max_wait_ms, min_bytes, max_bytes, partition_max_bytes;
    int8_t isolation;
};

static struct oracle *oracle_of(struct client *c)
{
    return c->run->oracle;
}

/* ---- ListOffsets ---- */

bool client_ask_offset(struct client *c, int topic, int32_t partition, int32_t replica_id,
                       int64_t timestamp, struct client_offset *out)
{
    struct list_offsets_request q;
    struct list_offsets_request_list_offsets_topic t;
    struct list_offsets_request_list_offsets_partition p;
    const struct list_offsets_response *a;
    void *answer = NULL;

    codec_init(&list_offsets_request_desc, &q);
    codec_init(&list_offsets_request_list_offsets_topic_desc, &t);
    codec_init(&list_offsets_request_list_offsets_partition_desc, &p);
    p.partition_index = partition;
    p.timestamp = timestamp;
    t.name = client_topic_name(c, topic);
    t.partitions.v = &p;
    t.partitions.n = 1;
    q.replica_id = replica_id;
    q.topics.v = &t;
    q.topics.n = 1;
    if (client_call(c, API_LIST_OFFSETS, &q, 0, &answer) != ERR_NONE)
        return false;
    a = answer;
    if (a->topics.n != 1 || a->topics.v[0].partitions.n != 1)
        sim_violation(c->run->sim, "P9", "ListOffsets of one partition is answered with another");
    *out = (struct client_offset){.error_code = a->topics.v[0].partitions.v[0].error_code,
                                  .offset = a->topics.v[0].partitions.v[0].offset,
                                  .timestamp = a->topics.v[0].partitions.v[0].timestamp};
    client_check_error(c, API_LIST_OFFSETS, out->error_code);
    return true;
}

/* Of the leader. False without an answer; *offset is -1 after an error. */
static bool list_offset(struct client *c, int topic, int32_t partition, int64_t timestamp,
                        int64_t *offset, int64_t *found_timestamp)
{
    struct client_offset found;
    struct oracle_mark mark;

    *offset = -1;
    if (!client_connect_leader(c, topic, partition, SIM_S(2)))
        return false;
    mark = oracle_mark(oracle_of(c), topic, partition, c->link->node);
    if (!client_ask_offset(c, topic, partition, -1, timestamp, &found))
        return false;
    if (found.error_code == ERR_UNKNOWN_TOPIC_OR_PARTITION)
        oracle_topic_unknown(oracle_of(c), mark.node, mark.asked_ns, topic, partition);
    if (found.error_code != ERR_NONE) {
        client_leader_moved(c, topic, partition, -1, -1);
        return true;
    }
    *offset = found.offset;
    *found_timestamp = found.timestamp;
    if (timestamp == TIMESTAMP_EARLIEST)
        oracle_listed_start(oracle_of(c), &mark, topic, partition, *offset);
    if (timestamp == TIMESTAMP_LATEST)
        oracle_listed_end(oracle_of(c), &mark, topic, partition, *offset);
    return true;
}

/* ---- fetching ---- */

static struct session *session_of(struct consumer *k)
{
    return &k->sessions[k->node];
}

static void fetch_partition(const struct consumer *k, const struct cursor *at,
                            struct fetch_request_fetch_partition *p)
{
    codec_init(&fetch_request_fetch_partition_desc, p);
    p->partition = at->partition;
    p->fetch_offset = at->position;
    p->partition_max_bytes = k->partition_max_bytes;
    (void)client_leader(k->c, at->topic, at->partition, &p->current_leader_epoch);
}

static bool is_asked(struct consumer *k, const struct cursor *at)
{
    return !at->lost && at->node == k->node && (at->dirty || session_of(k)->epoch <= 0);
}

/* Its name or id: all that a request says of a topic itself. */
static void name_topic(struct client *c, int topic, struct uuid *id, struct str *name)
{
    if (client_version(c, API_FETCH) >= 13)
        *id = *oracle_topic_id(oracle_of(c), topic);
    else
        *name = client_topic_name(c, topic);
}

/* The topics of the request; partitions of one topic that follow each other share an entry. */
static void fill_topics(struct consumer *k, struct fetch_request *q)
{
    struct client *c = k->c;
    struct fetch_request_fetch_topic *topics = arena_array(&c->arena, CURSORS_MAX, sizeof *topics);
    struct fetch_request_fetch_partition *partitions =
        arena_array(&c->arena, CURSORS_MAX, sizeof *partitions);
    int32_t n = 0;

    CHECK(topics != NULL && partitions != NULL);
    for (int i = 0, last = -1; i < k->count; i++) {
        struct cursor *at = &k->cursors[i];

        at->shown = false;
        if (at->node != k->node)
            continue;
        at->mark = oracle_mark(oracle_of(c), at->topic, at->partition, k->node);
        at->tiered_limit = tiered_limit(c->run, at->topic, at->partition);
        if (!is_asked(k, at))
            continue;
        if (last < 0 || k->cursors[last].topic != at->topic) {
            codec_init(&fetch_request_fetch_topic_desc, &topics[n]);
            name_topic(c, at->topic, &topics[n].topic_id, &topics[n].topic);
            topics[n].partitions.v = &partitions[i];
            n++;
        }
        fetch_partition(k, at, &topics[n - 1].partitions.v[topics[n - 1].partitions.n++]);
        at->dirty = false;
        at->sessions |= 1u << k->node;
        last = i;
    }
    q->topics.v = topics;
    q->topics.n = n;
}

/* What the node's session knows and is read from another node by now. */
static void fill_forgotten(struct consumer *k, struct fetch_request *q)
{
    struct client *c = k->c;
    struct fetch_request_forgotten_topic *topics;
    int32_t n = 0;

    if (c->run->node_count == 1 || session_of(k)->epoch <= 0)
        return;
    topics = arena_array(&c->arena, CURSORS_MAX, sizeof *topics);
    CHECK(topics != NULL);
    for (int i = 0; i < k->count; i++) {
        struct cursor *at = &k->cursors[i];

        if (at->node == k->node || (at->sessions & (1u << k->node)) == 0)
            continue;
        codec_init(&fetch_request_forgotten_topic_desc, &topics[n]);
        name_topic(c, at->topic, &topics[n].topic_id, &topics[n].topic);
        topics[n].partitions.v = &at->partition;
        topics[n++].partitions.n = 1;
        at->sessions &= ~(1u << k->node);
    }
    q->forgotten_topics_data.v = topics;
    q->forgotten_topics_data.n = n;
}

static struct cursor *find_cursor(struct consumer *k,
                                  const struct fetch_response_fetchable_topic_response *t,
                                  int32_t partition)
{
    for (int i = 0; i < k->count; i++) {
        struct cursor *at = &k->cursors[i];
        bool same = client_version(k->c, API_FETCH) >= 13
                        ? uuid_eq(&t->topic_id, oracle_topic_id(oracle_of(k->c), at->topic))
                        : str_eq(t->topic, client_topic_name(k->c, at->topic));

        if (same && at->partition == partition)
            return at;
    }
    return NULL;
}

/* Who leads must have what an earlier leader has committed; others, and those whose epoch we do not
 * know, may lack it. */
static void out_of_range(struct consumer *k, struct cursor *at)
{
    struct client *c = k->c;
    int32_t epoch;
    int leader = client_leader(c, at->topic, at->partition, &epoch);

    sim_count(c->run->sim, "offset out of range");
    if (client_version(c, API_FETCH) < 9 || leader != at->node || k->debugging)
        epoch = -1;
    oracle_out_of_range(oracle_of(c), &at->mark, at->topic, at->partition, at->position, epoch);
    if (!at->follows)
        at->position = -1;
}

static void after_error(struct consumer *k, struct cursor *at,
                        const struct fetch_response_partition_data *d)
{
    struct client *c = k->c;

    client_check_error(c, API_FETCH, d->error_code);
    at->dirty = true;
    switch (d->error_code) {
    case ERR_OFFSET_OUT_OF_RANGE:
        out_of_range(k, at);
        break;
    case ERR_UNKNOWN_TOPIC_OR_PARTITION:
    case ERR_UNKNOWN_TOPIC_ID:
    case ERR_INCONSISTENT_TOPIC_ID:
        oracle_topic_unknown(oracle_of(c), k->node, at->mark.asked_ns, at->topic, at->partition);
        at->lost = oracle_topic_state(oracle_of(c), at->topic) != TOPIC_THERE;
        break;
    default:
        break;
    }
    if (c->run->node_count == 1)
        return;
    at->node = 0;
    at->follows = false;
    client_leader_moved(c, at->topic, at->partition, d->current_leader.leader_id,
                        d->current_leader.leader_epoch);
}

/* KIP-392: another replica is nearer. */
static void turn_to_replica(struct consumer *k, struct cursor *at, int32_t replica)
{
    struct client *c = k->c;

    if (replica < 1 || replica > c->run->node_count || replica == k->node || k->rack[0] == '\0')
        sim_violation(c->run->sim, "P9", "m%d prefers replica %d for a consumer in rack \"%s\"",
                      k->node, replica, k->rack);
    sim_count(c->run->sim, "read from a follower (KIP-392)");
    at->node = replica;
    at->follows = true;
    at->dirty = true;
}

/* Whether an open transaction can keep records from it. */
static bool is_held_back(const struct consumer *k)
{
    return k->c->run->txns != NULL && k->isolation == 1;
}

/* Returns how many bytes of records it had. */
static int32_t take_partition(struct consumer *k, struct cursor *at,
                              const struct fetch_response_partition_data *d)
{
    struct client *c = k->c;
    struct oracle_fetch f = {
        .topic = at->topic,
        .partition = at->partition,
        .fetch_offset = at->position,
        .high_watermark = d->high_watermark,
        .last_stable_offset = d->last_stable_offset,
        .log_start_offset = d->log_start_offset,
        .to_log_end = k->debugging,
    };

    at->shown = true;
    if (oracle_topic_state(oracle_of(c), at->topic) != TOPIC_THERE) {
        at->lost = true;
        return MAX(d->records.len, 0);
    }
    if (d->error_code != ERR_NONE) {
        after_error(k, at, d);
        return 0;
    }
    oracle_fetched(oracle_of(c), &at->mark, &f);
    if (c->run->txns != NULL && !k->debugging)
        txn_oracle_fetched(c->run->txns, &at->mark, at->topic, k->isolation == 1, d);
    if (d->preferred_read_replica >= 0)
        turn_to_replica(k, at, d->preferred_read_replica);
    if (d->records.len <= 0)
        return 0;
    at->position = client_check_records(c, &at->mark, &f, &d->records);
    at->dirty = true;
    return d->records.len;
}

/* A response does not wait for a download if it sends the consumer to another replica. */
static bool may_await_download(const struct consumer *k, const struct cursor *at, bool redirects)
{
    int64_t limit_now = tiered_limit(k->c->run, at->topic, at->partition);

    return at->position < MAX(at->tiered_limit, limit_now) &&
           excused(k->c->run->sim, EXCUSE_DOWNLOAD,
                   redirects || tiered_may_delay_download(k->c->run, at->mark.asked_ns));
}

#define GATHER_NS SIM_MS(200)

/* FC4: a Fetch waits for an ill disk only for a limited time. That time is short if the response
 * sends the consumer to another replica. */
static bool may_await_disk(const struct consumer *k, const struct cursor *at, bool redirects)
{
    return k->asked_env != NULL &&
           excused(
               k->c->run->sim, EXCUSE_SLOW_READ,
               env_sim_had_slow_reads(k->asked_env, at->mark.asked_ns) ||
                   (redirects && env_sim_had_reads(k->asked_env, at->mark.asked_ns + GATHER_NS)));
}

/* An empty answer that waited as long as it may: there was nothing. */
static void check_nothing(struct consumer *k, bool redirects)
{
    for (int i = 0; i < k->count; i++) {
        const struct cursor *at = &k->cursors[i];

        if (!at->lost && at->position >= 0 && at->node == k->node &&
            !may_await_download(k, at, redirects) && !may_await_disk(k, at, redirects))
            oracle_read_nothing(oracle_of(k->c), &at->mark, at->topic, at->partition, at->position);
    }
}

static void session_reset(struct consumer *k)
{
    *session_of(k) = (struct session){.epoch = k->session ? 0 : -1};
    for (int i = 0; i < k->count; i++)
        k->cursors[i].sessions &= ~(1u << k->node);
}

/* The request may have arrived or not. Some begin anew, others go on with the session that they
 * know and hear whether the node still knows it; they repeat all positions, and what the session is
 * to forget. */
static void session_interrupted(struct consumer *k)
{
    bool goes_on = session_of(k)->id != 0 && !client_chance(k->c, 0.5);

    if (!goes_on)
        session_reset(k);
    for (int i = 0; i < k->count; i++) {
        struct cursor *at = &k->cursors[i];

        at->dirty = true;
        if (goes_on)
            at->sessions |= 1u << k->node;
        if (k->c->run->node_count == 1 || at->node != k->node)
            continue;
        at->node = 0;
        at->follows = false;
        client_leader_moved(k->c, at->topic, at->partition, -1, -1);
    }
}

static void take_answer(struct consumer *k, const struct fetch_response *a)
{
    struct client *c = k->c;
    int64_t bytes = 0;
    bool failed = false, redirects = false;

    client_check_error(c, API_FETCH, a->error_code);
    if (a->error_code != ERR_NONE) {
        sim_count(c->run->sim, "fetch session lost");
        session_reset(k);
        return;
    }
    for (int32_t t = 0; t < a->responses.n; t++) {
        for (int32_t p = 0; p < a->responses.v[t].partitions.n; p++) {
            const struct fetch_response_partition_data *d = &a->responses.v[t].partitions.v[p];
            struct cursor *at = find_cursor(k, &a->responses.v[t], d->partition_index);

            if (at == NULL || at->node != k->node || (at->shown && !at->lost))
                sim_violation(c->run->sim, "P9", "a fetch is answered with partition %d, %s",
                              d->partition_index, at == NULL ? "not asked for" : "twice");
            failed = failed || d->error_code != ERR_NONE;
            redirects = redirects || d->preferred_read_replica >= 0;
            bytes += take_partition(k, at, d);
        }
    }
    if (bytes == 0 && !failed && !is_held_back(k))
        check_nothing(k, redirects);
    if (k->session && a->session_id != 0) {
        session_of(k)->id = a->session_id;
        session_of(k)->epoch++;
    } else {
        session_reset(k);
    }
}

/* With min_bytes=1 a fetch waits only while there is nothing to read. One that goes on waiting was
 * not woken, and its answer comes when its max.wait is over. */
static void check_woken(const struct consumer *k, uint64_t sent_ns)
{
    struct sim *s = k->c->run->sim;

    if (k->min_bytes > 1 || k->slow ||
        excused(s, EXCUSE_UNDER_FAULTS, !run_was_quiet(k->c->run, sent_ns)))
        return;
    for (int i = 0; i < k->count; i++) {
        const struct cursor *at = &k->cursors[i];
        uint64_t since_ns;

        if (at->lost || at->node != k->node || may_await_download(k, at, false))
            continue;
        since_ns = oracle_known_since(oracle_of(k->c), at->topic, at->partition, at->position);
        if (is_held_back(k)) {
            uint64_t stable_ns =
                txn_oracle_stable_since(k->c->run->txns, at->topic, at->partition, at->position);

            since_ns = MAX(since_ns, stable_ns);
        }
        if (since_ns == UINT64_MAX)
            continue;
        sim_checked(s, "H48e");
        since_ns = MAX(since_ns, sent_ns);
        if (k->c->answered_ns > since_ns + WAKE_BOUND_NS)
            sim_violation(s, "H48e",
                          "%s-%d: a fetch from %lld with min_bytes=1 was answered %llu ms after "
                          "there was a record",
                          oracle_topic_name(oracle_of(k->c), at->topic), at->partition,
                          (long long)at->position,
                          (unsigned long long)((k->c->answered_ns - since_ns) / 1000000));
    }
}

/* From k->node, which was turned to. */
static enum err fetch(struct consumer *k)
{
    struct client *c = k->c;
    uint64_t sent_ns = sim_now(c->run->sim);
    const struct node *n = machine_node(run_machine(c->run, k->node));
    struct fetch_request q;
    void *answer = NULL;
    enum err e;

    k->asked_env = n != NULL ? n->env : NULL;
    codec_init(&fetch_request_desc, &q);
    q.max_wait_ms = k->max_wait_ms;
    q.min_bytes = k->min_bytes;
    q.max_bytes = k->max_bytes;
    q.isolation_level = k->isolation;
    q.session_id = session_of(k)->id;
    q.session_epoch = session_of(k)->epoch;
    if (k->debugging)
        *(client_version(c, API_FETCH) < 15 ? &q.replica_id : &q.replica_state.replica_id) = -2;
    if (k->rack[0] != '\0')
        q.rack_id = str_from(k->rack);
    fill_topics(k, &q);
    fill_forgotten(k, &q);
    e = client_call_slowly(c, API_FETCH, &q, SIM_MS(k->max_wait_ms),
                           k->slow ? SIM_MS(client_below(c, 4000)) : 0, &answer);
    if (e != ERR_NONE) {
        session_interrupted(k);
        return e;
    }
    check_woken(k, sent_ns);
    take_answer(k, answer);
    return ERR_NONE;
}

/* ---- the consumer ---- */

static int32_t pick_bytes(struct client *c)
{
    static const int32_t sizes[] = {1, 100, 2000, 20000, 1 << 20, 50 << 20};

    return sizes[client_below(c, ARRAY_COUNT(sizes))];
}

/* Whom it reads from, where there is a choice. */
static void choose_side(struct consumer *k)
{
    struct client *c = k->c;
    uint64_t kind;

    if (c->run->node_count == 1)
        return;
    kind = client_below(c, 10);
    k->slow = run_has(c->run, EXTRA_SLOW_READERS) && client_chance(c, 0.5);
    if (k->slow) /* more than the network holds */
        k->max_bytes = k->partition_max_bytes = 1 << 20;
    k->debugging = kind == 0 || (k->slow && kind > 4);
    k->rack[0] = '\0';
    if (kind < 5 && !k->debugging && client_version(c, API_FETCH) >= 11)
        snprintf(k->rack, sizeof k->rack, "r%d",
                 1 + (int)client_below(c, (uint64_t)c->run->node_count));
}

static void sessions_reset(struct consumer *k)
{
    for (k->node = k->c->run->node_count; k->node > 1; k->node--)
        session_reset(k);
    session_reset(k);
}

static void choose_limits(struct consumer *k)
{
    struct client *c = k->c;

    k->session = client_version(c, API_FETCH) >= 7 && client_chance(c, 0.6);
    k->max_wait_ms = client_chance(c, 0.3) ? 0 : (int32_t)client_below(c, 3000);
    k->min_bytes = client_chance(c, 0.7) ? 1 : (int32_t)client_below(c, 5000);
    k->max_bytes = pick_bytes(c);
    k->partition_max_bytes = pick_bytes(c);
    k->isolation = (int8_t)client_below(c, 2);
    choose_side(k);
    sessions_reset(k);
}

static bool is_assigned(const struct consumer *k, int topic, int32_t partition)
{
    for (int i = 0; i < k->count; i++)
        if (k->cursors[i].topic == topic && k->cursors[i].partition == partition)
            return true;
    return false;
}

static void assign(struct consumer *k)
{
    struct client *c = k->c;
    int want = 1 + (int)client_below(c, CURSORS_MAX);

    k->count = 0;
    for (int i = 0; i < want * 2 && k->count < want; i++) {
        int topic = client_pick_topic(c);
        int32_t partition;

        if (topic < 0)
            break;
        partition = client_pick_partition(c, topic);
        if (is_assigned(k, topic, partition))
            continue;
        k->cursors[k->count++] = (struct cursor){.topic = topic,
                                                 .partition = partition,
                                                 .position = -1,
                                                 .node = c->run->node_count == 1,
                                                 .dirty = true};
    }
    choose_limits(k);
}

/* A position for who has none: the start, the end, or between. */
static bool seek(struct consumer *k, struct cursor *at)
{
    struct client *c = k->c;
    int64_t start = -1, end = -1, timestamp;

    if (!list_offset(c, at->topic, at->partition, TIMESTAMP_EARLIEST, &start, &timestamp) ||
        !list_offset(c, at->topic, at->partition, TIMESTAMP_LATEST, &end, &timestamp))
        return false;
    if (oracle_topic_state(oracle_of(c), at->topic) != TOPIC_THERE)
        at->lost = true;
    if (start < 0 || end < 0)
        return true;
    switch (client_below(c, 3)) {
    case 0:
        at->position = start;
        break;
    case 1:
        at->position = end;
        break;
    default:
        at->position = start + (int64_t)client_below(c, (uint64_t)MAX(end - start, 0) + 1);
        break;
    }
    at->dirty = true;
    return true;
}

/* Whom to read it from; false: nobody leads. */
static bool find_source(struct consumer *k, struct cursor *at)
{
    struct client *c = k->c;

    if (at->node != 0)
        return true;
    if (k->debugging) {
        at->node = 1 + (int)client_below(c, (uint64_t)c->run->node_count);
    } else {
        at->node = client_leader(c, at->topic, at->partition, NULL);
        if (at->node == 0 && client_connect(c, SIM_S(1)) &&
            client_find_leader(c, at->topic, at->partition))
            at->node = client_leader(c, at->topic, at->partition, NULL);
    }
    at->dirty = true;
    return at->node != 0;
}

/* The next of those that are read from, and a connection to it. */
static bool turn_to_source(struct consumer *k)
{
    struct client *c = k->c;

    if (c->run->node_count == 1)
        return true;
    for (int i = 0; i < c->run->node_count; i++) {
        k->node = k->node % c->run->node_count + 1;
        for (int n = 0; n < k->count; n++) {
            if (k->cursors[n].lost || k->cursors[n].node != k->node)
                continue;
            if (client_connect_node(c, k->node))
                return true;
            session_interrupted(k);
            break;
        }
    }
    return false;
}

/* False: the connection is gone, or nothing can be read. */
static bool ready_to_fetch(struct consumer *k)
{
    int able = 0;

    for (int i = 0; i < k->count; i++) {
        struct cursor *at = &k->cursors[i];

        at->lost = at->lost || oracle_topic_state(oracle_of(k->c), at->topic) != TOPIC_THERE;
        if (!at->lost && at->position < 0 && !seek(k, at))
            return false;
        at->lost = at->lost || at->position < 0;
        able += !at->lost && find_source(k, at);
    }
    return able > 0 && turn_to_source(k);
}

void workload_consumer(struct client *c)
{
    struct consumer k = {.c = c};
    int rounds = 0;

    while (!c->run->stopping) {
        client_think(c);
        if (!client_connect(c, SIM_S(5)))
            continue;
        if (rounds-- <= 0) {
            assign(&k);
            rounds = (int)client_below(c, 60);
        }
        if (!ready_to_fetch(&k)) {
            rounds = 0;
            continue;
        }
        if (fetch(&k) == ERR_NONE)
            sim_count(c->run->sim, session_of(&k)->epoch > 1 ? "incremental fetch" : "fetch");
        for (int i = 0; i < k.count; i++)
            if (k.cursors[i].position < 0)
                rounds = 0;
    }
}

/* ---- lookups ---- */

static void look_up_time(struct client *c, int topic, int32_t partition)
{
    int64_t t = client_unix_ms(c) - 6000 + (int64_t)client_below(c, 7000);
    int64_t offset = -1, timestamp = -1;

    if (!list_offset(c, topic, partition, t, &offset, &timestamp))
        return;
    if (offset < 0)
        return;
    sim_checked(c->run->sim, "P2");
    if (timestamp < t)
        sim_violation(
            c->run->sim, "P2", "%s-%d: the first record at or after %lld is said to be one of %lld",
            oracle_topic_name(oracle_of(c), topic), partition, (long long)t, (long long)timestamp);
}

static void look_up_epoch(struct client *c, int topic, int32_t partition)
{
    struct offset_for_leader_epoch_request q;
    struct offset_for_leader_epoch_request_offset_for_leader_topic t;
    struct offset_for_leader_epoch_request_offset_for_leader_partition p;
    void *answer = NULL;

    codec_init(&offset_for_leader_epoch_request_desc, &q);
    codec_init(&offset_for_leader_epoch_request_offset_for_leader_topic_desc, &t);
    codec_init(&offset_for_leader_epoch_request_offset_for_leader_partition_desc, &p);
    p.partition = partition;
    p.leader_epoch = (int32_t)client_below(c, 5);
    t.topic = client_topic_name(c, topic);
    t.partitions.v = &p;
    t.partitions.n = 1;
    q.replica_id = -1;
    q.topics.v = &t;
    q.topics.n = 1;
    if (!client_connect_leader(c, topic, partition, SIM_S(2)))
        return;
    if (client_call(c, API_OFFSET_FOR_LEADER_EPOCH, &q, 0, &answer) != ERR_NONE)
        return;

    const struct offset_for_leader_epoch_response *a = answer;

    if (a->topics.n != 1 || a->topics.v[0].partitions.n != 1)
        sim_violation(c->run->sim, "P9", "OffsetForLeaderEpoch of one partition got another");
    client_check_error(c, API_OFFSET_FOR_LEADER_EPOCH, a->topics.v[0].partitions.v[0].error_code);
}

void workload_lookup(struct client *c)
{
    while (!c->run->stopping) {
        int64_t offset, timestamp;
        int topic;
        int32_t partition;

        client_think(c);
        topic = client_pick_topic(c);
        if (topic < 0 || !client_connect(c, SIM_S(5)))
            continue;
        partition = client_pick_partition(c, topic);
        switch (client_below(c, 5)) {
        case 0:
            look_up_time(c, topic, partition);
            break;
        case 1:
            look_up_epoch(c, topic, partition);
            break;
        case 2:
            (void)list_offset(c, topic, partition, -3 - (int64_t)client_below(c, 4), &offset,
                              &timestamp);
            break;
        default:
            (void)list_offset(c, topic, partition, -1 - (int64_t)client_below(c, 2), &offset,
                              &timestamp);
            break;
        }
        sim_count(c->run->sim, "offset lookup");
    }
}

/* ---- DeleteRecords ---- */

static void delete_before(struct client *c, int topic, int32_t partition, int64_t before)
{
    struct delete_records_request q;
    struct delete_records_request_delete_records_topic t;
    struct delete_records_request_delete_records_partition p;
    int64_t up_to = before < 0 ? INT64_MAX : before;
    uint64_t asked;
    void *answer = NULL;

    if (!client_connect_leader(c, topic, partition, SIM_S(2)))
        return;
    asked = sim_now(c->run->sim);
    codec_init(&delete_records_request_desc, &q);
    codec_init(&delete_records_request_delete_records_topic_desc, &t);
    codec_init(&delete_records_request_delete_records_partition_desc, &p);
    p.partition_index = partition;
    p.offset = before;
    t.name = client_topic_name(c, topic);
    t.partitions.v = &p;
    t.partitions.n = 1;
    q.topics.v = &t;
    q.topics.n = 1;
    q.timeout_ms = 1000 + (int32_t)client_below(c, 4000);
    oracle_deleting(oracle_of(c), topic, partition, up_to);
    if (client_call(c, API_DELETE_RECORDS, &q, (uint64_t)q.timeout_ms * 1000000u, &answer) !=
        ERR_NONE)
        return;

    const struct delete_records_response *a = answer;

    if (a->topics.n != 1 || a->topics.v[0].partitions.n != 1)
        sim_violation(c->run->sim, "P9", "DeleteRecords of one partition got another");

    const struct delete_records_response_delete_records_partition_result *r =
        &a->topics.v[0].partitions.v[0];

    client_check_error(c, API_DELETE_RECORDS, r->error_code);
    if (r->error_code == ERR_UNKNOWN_TOPIC_OR_PARTITION)
        oracle_topic_unknown(oracle_of(c), c->link->node, asked, topic, partition);
    if (r->error_code != ERR_NONE)
        client_leader_moved(c, topic, partition, -1, -1);
    if (r->error_code != ERR_NONE || oracle_topic_state(oracle_of(c), topic) != TOPIC_THERE)
        return;
    if (r->low_watermark < before)
        sim_violation(c->run->sim, "H48h",
                      "DeleteRecords up to %lld is acknowledged with the low watermark %lld",
                      (long long)before, (long long)r->low_watermark);
    sim_count(c->run->sim, "records deleted");
    oracle_deleted(oracle_of(c), topic, partition, up_to, r->low_watermark);
}

void workload_deleter(struct client *c)
{
    while (!c->run->stopping) {
        int64_t start = -1, end = -1, timestamp;
        int topic;
        int32_t partition;

        client_think(c);
        client_pause(c, SIM_S(1));
        topic = client_pick_lasting(c);
        if (topic < 0 || !client_connect(c, SIM_S(5)))
            continue;
        partition = client_pick_partition(c, topic);
        if (!list_offset(c, topic, partition, TIMESTAMP_EARLIEST, &start, &timestamp) ||
            !list_offset(c, topic, partition, TIMESTAMP_LATEST, &end, &timestamp) || start < 0 ||
            end < 0)
            continue;
        delete_before(c, topic, partition,
                      client_chance(c, 0.1)
                          ? -1
                          : start + (int64_t)client_below(c, (uint64_t)MAX(end - start, 0) + 1));
    }
}

/* ---- the last read ---- */

static bool read_through(struct consumer *k, int64_t *start, int64_t *end, struct oracle_mark *mark)
{
    struct client *c = k->c;
    struct cursor *at = &k->cursors[0];
    int64_t timestamp;

    if (!client_connect_leader(c, at->topic, at->partition, SIM_S(1)))
        return false;
    at->node = k->node = c->link->node;
    *mark = oracle_mark(oracle_of(c), at->topic, at->partition, k->node);
    if (!list_offset(c, at->topic, at->partition, TIMESTAMP_EARLIEST, start, &timestamp) ||
        !list_offset(c, at->topic, at->partition, TIMESTAMP_LATEST, end, &timestamp) ||
        *start < 0 || *end < 0 || c->link->node != k->node)
        return false;
    session_reset(k);
    at->position = *start;
    while (at->position >= 0 && at->position < *end) {
        int64_t before = at->position;

        arena_reset(&c->arena);
        if (fetch(k) != ERR_NONE)
            return false;
        if (at->position == before)
            return false; /* an error, or nothing yet */
    }
    return at->position >= *end;
}

bool client_read_whole(struct client *c, int topic, int32_t partition, uint64_t deadline)
{
    struct sim *s = c->run->sim;
    struct consumer k = {
        .c = c,
        .count = 1,
        .max_wait_ms = 100,
        .min_bytes = 1,
        .max_bytes = 50 << 20,
        .partition_max_bytes = 1 << 20,
        .cursors = {{.topic = topic, .partition = partition, .dirty = true}},
    };
    struct oracle_mark mark;
    int64_t start = -1, end = -1;

    while (!read_through(&k, &start, &end, &mark)) {
        if (sim_now(s) >= deadline)
            return false;
        k.cursors[0].lost = false;
        arena_reset(&c->arena);
        fiber_sleep(s, SIM_MS(50));
    }
    oracle_partition_read(oracle_of(c), &mark, topic, partition, start, end);
    arena_reset(&c->arena);
    return true;
}
