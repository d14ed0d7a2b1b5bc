/* tests/sim/workloads/workload_produce.c -- who writes: idempotent producers, and plain ones with
 * all acks.
 *
 * A producer has some partitions (lanes) and up to so many requests in flight, to the nodes that
 * lead them. An idempotent one keeps what is not acknowledged and sends the same batches again, in
 * order, on the next connection or to the next leader, once nothing of the partition is under way
 * any more; now and then it repeats an acknowledged one, as a network may. When the
 * node refuses a sequence it takes a new producer id and begins at 0, as clients do; whether the
 * node was right to refuse it, the oracle says. A plain one never sends a record twice. The last
 * batches of a run, one for each partition, must be taken.
 */
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "tests/sim/checkers/excuses.h"
#include "tests/sim/workloads/client.h"

#define LANES_MAX  3
#define FLIGHT_MAX 12

#define REMEMBERED_BATCHES 5

struct out_batch {
    struct out_batch *next;
    struct oracle_batch b;
    struct iobuf *bytes;
    struct oracle_mark mark; /* of the attempt under way */
    int number;              /* in its lane */
    bool in_flight, is_echo;
};

struct lane {
    int topic;
    int32_t partition;
    int32_t sequence_next;
    int cuts_at_first; /* when this producer id was first used here */
    int batch_count;
    int node;      /* that what is in flight was sent to */
    int in_flight; /* batches */
    bool lost;
    struct out_batch *first; /* not acknowledged, in order of sequences */
    struct out_batch *echo;  /* acknowledged, to be sent once more */
};

struct flight {
    struct out_batch *parts[LANES_MAX];
    struct lane *lanes[LANES_MAX];
    int count;
};

/* What is under way to one node. */
struct way {
    struct flight flights[FLIGHT_MAX];
    int count;
    bool draining; /* after an error: what is in flight first, then again in order */
};

struct producer {
    struct client *c;
    bool idempotent;
    int64_t producer_id; /* -1: none yet */
    int16_t producer_epoch;
    struct lane lanes[LANES_MAX];
    int lane_count;
    struct way ways[NODES_MAX + 1]; /* by node */
    int flight_count, flight_max;   /* over all ways */
    bool reset;                     /* a new producer id */
};

static struct oracle *oracle_of(const struct producer *p)
{
    return p->c->run->oracle;
}

/* ---- batches ---- */

static void batch_free(struct out_batch *b)
{
    if (b == NULL)
        return;
    iobuf_unref(b->bytes);
    free(b);
}

static struct out_batch *batch_new(struct producer *p, struct lane *l, int16_t acks)
{
    struct client *c = p->c;
    struct out_batch *b = xcalloc(1, sizeof *b);
    int32_t count = 1 + (int32_t)client_below(c, client_chance(c, 0.1) ? 60 : 8);

    b->b = (struct oracle_batch){
        .topic = l->topic,
        .partition = l->partition,
        .first_value = oracle_values_new(oracle_of(p), count),
        .count = count,
        .producer_id = p->producer_id,
        .producer_epoch = p->idempotent ? p->producer_epoch : (int16_t)-1,
        .base_sequence = p->idempotent ? l->sequence_next : -1,
        .acks = acks,
        .by_name = client_version(c, API_PRODUCE) < 13,
    };
    l->sequence_next += count;
    b->number = l->batch_count++;
    b->bytes = client_make_batch(c, &b->b, client_version(c, API_PRODUCE));
    return b;
}

static void lane_append(struct lane *l, struct out_batch *b)
{
    struct out_batch **at = &l->first;

    while (*at != NULL)
        at = &(*at)->next;
    *at = b;
}

static void lane_remove(struct lane *l, struct out_batch *b)
{
    struct out_batch **at = &l->first;

    while (*at != NULL && *at != b)
        at = &(*at)->next;
    if (*at != NULL)
        *at = b->next;
    b->next = NULL;
}

static void lane_clear(struct lane *l)
{
    while (l->first != NULL) {
        struct out_batch *b = l->first;

        l->first = b->next;
        batch_free(b);
    }
    batch_free(l->echo);
    l->echo = NULL;
}

static void note_cuts(struct producer *p)
{
    for (int i = 0; i < p->lane_count; i++)
        p->lanes[i].cuts_at_first =
            oracle_cuts(oracle_of(p), p->lanes[i].topic, p->lanes[i].partition);
}

static void begin_anew(struct producer *p)
{
    for (int i = 0; i < p->lane_count; i++) {
        lane_clear(&p->lanes[i]);
        p->lanes[i].sequence_next = 0;
    }
    note_cuts(p);
    p->producer_id = -1;
    p->reset = false;
}

/* ---- producer ids ---- */

static bool take_producer_id(struct producer *p)
{
    struct client *c = p->c;
    struct init_producer_id_request q;
    void *answer = NULL;

    codec_init(&init_producer_id_request_desc, &q);
    q.transactional_id = STR_NULL;
    q.transaction_timeout_ms = 60000;
    if (client_call(c, API_INIT_PRODUCER_ID, &q, 0, &answer) != ERR_NONE)
        return false;

    const struct init_producer_id_response *a = answer;

    client_check_error(c, API_INIT_PRODUCER_ID, a->error_code);
    if (a->error_code != ERR_NONE)
        return false;
    p->producer_id = a->producer_id;
    p->producer_epoch = a->producer_epoch;
    note_cuts(p);
    oracle_producer_id(oracle_of(p), a->producer_id);
    sim_count(c->run->sim, "producer id");
    return true;
}

/* ---- sending ---- */

/* The next batch of a lane: one that must be sent again, a new one, or NULL. */
static struct out_batch *next_of(struct producer *p, struct lane *l, int16_t acks)
{
    struct out_batch *b = l->first;

    if (l->lost)
        return NULL;
    if (l->echo != NULL && !l->echo->in_flight && client_chance(p->c, 0.5))
        return l->echo;
    while (b != NULL && b->in_flight)
        b = b->next;
    if (b != NULL)
        return b;
    if (p->c->run->stopping)
        return NULL;
    b = batch_new(p, l, acks);
    lane_append(l, b);
    return b;
}

static void fill_request(struct producer *p, const struct flight *f, struct produce_request *q)
{
    struct client *c = p->c;
    struct produce_request_topic_produce_data *topics =
        arena_array(&c->arena, LANES_MAX, sizeof *topics);
    struct produce_request_partition_produce_data *partitions =
        arena_array(&c->arena, LANES_MAX, sizeof *partitions);

    CHECK(topics != NULL && partitions != NULL);
    for (int i = 0; i < f->count; i++) {
        const struct out_batch *b = f->parts[i];

        codec_init(&produce_request_topic_produce_data_desc, &topics[i]);
        codec_init(&produce_request_partition_produce_data_desc, &partitions[i]);
        if (client_version(c, API_PRODUCE) >= 13)
            topics[i].topic_id = *oracle_topic_id(oracle_of(p), b->b.topic);
        else
            topics[i].name = client_topic_name(c, b->b.topic);
        topics[i].partition_data.v = &partitions[i];
        topics[i].partition_data.n = 1;
        partitions[i].index = b->b.partition;
        partitions[i].records = (struct records){b->bytes->ptr, (int32_t)b->bytes->len, NULL};
    }
    q->topic_data.v = topics;
    q->topic_data.n = f->count;
}

static int16_t pick_acks(const struct producer *p)
{
    if (p->idempotent)
        return -1;
    return (int16_t)((int16_t)client_below(p->c, 3) - 1);
}

static void part_settled(struct producer *p, struct lane *l, struct out_batch *b, bool keep)
{
    b->in_flight = false;
    l->in_flight--;
    if (b->is_echo) {
        l->echo = NULL;
        batch_free(b);
        return;
    }
    if (keep && p->idempotent) {
        p->ways[l->node].draining = true;
        return;
    }
    lane_remove(l, b);
    batch_free(b);
}

static void connection_lost(struct producer *p, struct way *w)
{
    for (int i = 0; i < w->count; i++) {
        struct flight *f = &w->flights[i];

        for (int k = 0; k < f->count; k++) {
            if (f->parts[k] == NULL)
                continue;
            oracle_sent(oracle_of(p), &f->parts[k]->mark, &f->parts[k]->b, ORACLE_UNKNOWN, -1);
            client_leader_moved(p->c, f->lanes[k]->topic, f->lanes[k]->partition, -1, -1);
            part_settled(p, f->lanes[k], f->parts[k], true);
        }
    }
    p->flight_count -= w->count;
    w->count = 0;
    w->draining = false;
}

static int leader_of(const struct producer *p, const struct lane *l)
{
    return client_leader(p->c, l->topic, l->partition, NULL);
}

/* Whether what comes next of the lane may go to its leader now. */
static bool is_free(const struct producer *p, const struct lane *l)
{
    int leader = leader_of(p, l);

    return !p->ways[leader].draining && (l->in_flight == 0 || l->node == leader);
}

/* Turns to the leader of the lane; false: it could not be found or reached. */
static bool reach(struct producer *p, const struct lane *l)
{
    struct client *c = p->c;
    int leader = leader_of(p, l);

    if (c->run->node_count == 1)
        return true;
    if (leader == 0 &&
        (!client_connect(c, SIM_S(1)) || !client_find_leader(c, l->topic, l->partition)))
        return false;
    leader = leader_of(p, l);
    if (p->ways[leader].count == 0 && !client_connect_node(c, leader)) {
        client_leader_moved(c, l->topic, l->partition, -1, -1);
        return false;
    }
    client_turn_to(c, leader);
    return true;
}

/* The next batches of lanes that the node which was turned to leads. */
static void fill_flight(struct producer *p, struct flight *f, int first, int16_t acks)
{
    struct client *c = p->c;
    int want = 1 + (int)client_below(c, (uint64_t)p->lane_count);

    for (int i = 0; i < want; i++) {
        struct lane *l = &p->lanes[(first + i) % p->lane_count];
        struct out_batch *b;

        if (leader_of(p, l) != c->link->node || !is_free(p, l))
            continue;
        b = next_of(p, l, acks);
        if (b == NULL)
            continue;
        b->in_flight = true;
        b->mark = oracle_sending(oracle_of(p), &b->b, c->link->node);
        l->node = c->link->node;
        l->in_flight++;
        sim_trace(c->run->sim,
                  "c%d: to %s-%d %d records from %" PRIu64 ", producer %" PRId64 " sequence %d%s",
                  c->number, oracle_topic_name(oracle_of(p), b->b.topic), b->b.partition,
                  b->b.count, b->b.first_value, b->b.producer_id, b->b.base_sequence,
                  b->is_echo ? ", once more" : "");
        f->lanes[f->count] = l;
        f->parts[f->count++] = b;
    }
}

static void send_one(struct producer *p)
{
    struct client *c = p->c;
    struct flight f = {.count = 0};
    struct produce_request q;
    struct way *w;
    int16_t acks = pick_acks(p);
    int first = (int)client_below(c, (uint64_t)p->lane_count);

    if (!reach(p, &p->lanes[first])) {
        fiber_sleep(c->run->sim, SIM_MS(20));
        return;
    }
    fill_flight(p, &f, first, acks);
    if (f.count == 0)
        return;
    codec_init(&produce_request_desc, &q);
    q.transactional_id = STR_NULL;
    q.acks = acks;
    q.timeout_ms = 100 + (int32_t)client_below(c, 6000);
    fill_request(p, &f, &q);
    w = &p->ways[c->link->node];
    w->flights[w->count++] = f;
    p->flight_count++;
    if (client_send(c, API_PRODUCE, &q, (uint64_t)q.timeout_ms * 1000000u) != ERR_NONE) {
        connection_lost(p, w);
    } else if (acks == 0) {
        sim_count(c->run->sim, "produce, acks=0");
        client_forget(c);
        w->count--;
        p->flight_count--;
        for (int i = 0; i < f.count; i++) {
            oracle_sent(oracle_of(p), &f.parts[i]->mark, &f.parts[i]->b, ORACLE_UNKNOWN, -1);
            part_settled(p, f.lanes[i], f.parts[i], false);
        }
    }
    c->run->operations++;
}

/* ---- answers ---- */

static void acknowledged(struct producer *p, struct lane *l, struct out_batch *b)
{
    b->in_flight = false;
    l->in_flight--;
    if (b->is_echo) {
        sim_count(p->c->run->sim, "duplicate answered");
        l->echo = NULL;
        batch_free(b);
        return;
    }
    lane_remove(l, b);
    /* By name it might meet a successor of the topic. */
    bool may_echo = !b->b.by_name || l->topic < p->c->run->plan.topics;

    if (p->idempotent && l->echo == NULL && may_echo && client_chance(p->c, 0.1)) {
        b->is_echo = true;
        l->echo = b;
        return;
    }
    batch_free(b);
}

static void sequence_refused(struct producer *p, struct lane *l, struct out_batch *b)
{
    struct oracle *o = oracle_of(p);

    if (!p->idempotent)
        sim_violation(p->c->run->sim, "P9", "a batch without producer id has a sequence error");
    oracle_sent(o, &b->mark, &b->b, ORACLE_REFUSED, -1);
    sim_count(p->c->run->sim, "sequence refused");
    if (b->is_echo || b != l->first) {
        part_settled(p, l, b, true);
        return;
    }
    /* The node knows the last five batches of a producer; what is older it may only refuse. */
    if (!excused(p->c->run->sim, EXCUSE_OLD_DUPLICATE,
                 l->batch_count - b->number > REMEMBERED_BATCHES))
        oracle_sequence_refused(o, &b->mark, &b->b, l->cuts_at_first);
    p->reset = true;
    part_settled(p, l, b, true);
}

/* `code` for a valid batch that will not be accepted whenever it comes. */
static void refused_for_good(struct producer *p, struct lane *l, struct out_batch *b)
{
    oracle_sent(oracle_of(p), &b->mark, &b->b, ORACLE_REFUSED, -1);
    sim_count(p->c->run->sim, "batch refused");
    p->reset = p->idempotent && !b->is_echo;
    part_settled(p, l, b, true);
}

/* It may be accepted later, or by another node. */
static void refused_for_now(struct producer *p, struct lane *l, struct out_batch *b,
                            const struct produce_response_partition_produce_response *r)
{
    struct oracle *o = oracle_of(p);
    struct client *c = p->c;
    bool alone = c->run->node_count == 1;

    if (r->error_code == ERR_UNKNOWN_TOPIC_OR_PARTITION || r->error_code == ERR_UNKNOWN_TOPIC_ID) {
        oracle_topic_unknown(o, b->mark.node, b->mark.asked_ns, b->b.topic, b->b.partition);
        l->lost = alone || oracle_topic_state(o, b->b.topic) != TOPIC_THERE;
    }
    if (r->error_code == ERR_KAFKA_STORAGE_ERROR)
        sim_count(c->run->sim, "storage error answered");
    if (r->error_code == ERR_NOT_ENOUGH_REPLICAS)
        sim_count(c->run->sim, "not enough replicas");
    if (r->error_code == ERR_NOT_ENOUGH_REPLICAS_AFTER_APPEND)
        sim_count(c->run->sim, "not enough replicas after the append");
    oracle_sent(o, &b->mark, &b->b,
                r->error_code == ERR_NOT_ENOUGH_REPLICAS ? ORACLE_REFUSED : ORACLE_UNKNOWN, -1);
    client_leader_moved(c, l->topic, l->partition, r->current_leader.leader_id,
                        r->current_leader.leader_epoch);
    part_settled(p, l, b, true);
    if (!alone && leader_of(p, l) == 0)
        fiber_sleep(c->run->sim, SIM_MS(10));
}

static void take_part(struct producer *p, struct lane *l, struct out_batch *b,
                      const struct produce_response_partition_produce_response *r)
{
    struct oracle *o = oracle_of(p);
    struct client *c = p->c;

    client_check_error(c, API_PRODUCE, r->error_code);
    sim_trace(c->run->sim, "c%d: records from %" PRIu64 ": error %d, offset %" PRId64, c->number,
              b->b.first_value, r->error_code, r->base_offset);
    switch (r->error_code) {
    case ERR_NONE:
        sim_count(c->run->sim, "produced");
        if (r->base_offset < 0 && client_version(c, API_PRODUCE) >= 0)
            sim_violation(c->run->sim, "P9", "a batch is acknowledged with the offset %lld",
                          (long long)r->base_offset);
        oracle_sent(o, &b->mark, &b->b, ORACLE_ACKED, r->base_offset);
        acknowledged(p, l, b);
        break;
    case ERR_DUPLICATE_SEQUENCE_NUMBER:
        oracle_sent(o, &b->mark, &b->b, ORACLE_DUPLICATE, -1);
        acknowledged(p, l, b);
        break;
    case ERR_OUT_OF_ORDER_SEQUENCE_NUMBER:
    case ERR_UNKNOWN_PRODUCER_ID:
    case ERR_INVALID_PRODUCER_EPOCH:
        sequence_refused(p, l, b);
        break;
    case ERR_CORRUPT_MESSAGE:
        sim_violation(c->run->sim, "P9", "a sound batch is called corrupt");
    case ERR_MESSAGE_TOO_LARGE:
    case ERR_RECORD_LIST_TOO_LARGE:
    case ERR_INVALID_TIMESTAMP:
        refused_for_good(p, l, b);
        break;
    default:
        refused_for_now(p, l, b, r);
        break;
    }
}

static int part_of(struct producer *p, const struct flight *f,
                   const struct produce_response_topic_produce_response *t, int32_t index)
{
    for (int i = 0; i < f->count; i++) {
        const struct out_batch *b = f->parts[i];
        bool same;

        if (b == NULL || b->b.partition != index)
            continue;
        same = client_version(p->c, API_PRODUCE) >= 13
                   ? uuid_eq(&t->topic_id, oracle_topic_id(oracle_of(p), b->b.topic))
                   : str_eq(t->name, client_topic_name(p->c, b->b.topic));
        if (same)
            return i;
    }
    return -1;
}

static void receive_one(struct producer *p)
{
    struct client *c = p->c;
    void *answer = NULL;
    struct flight f;
    struct way *w;
    int taken = 0;

    client_await(c);
    w = &p->ways[c->link->node];
    if (client_receive(c, &answer) != ERR_NONE) {
        connection_lost(p, w);
        return;
    }
    f = w->flights[0];
    w->count--;
    p->flight_count--;
    memmove(w->flights, w->flights + 1, (size_t)w->count * sizeof f);

    const struct produce_response *a = answer;

    for (int32_t t = 0; t < a->responses.n; t++) {
        for (int32_t i = 0; i < a->responses.v[t].partition_responses.n; i++) {
            const struct produce_response_partition_produce_response *r =
                &a->responses.v[t].partition_responses.v[i];
            int part = part_of(p, &f, &a->responses.v[t], r->index);

            if (part < 0)
                sim_violation(c->run->sim, "P9", "an answer for partition %d, not asked for",
                              r->index);
            take_part(p, f.lanes[part], f.parts[part], r);
            f.parts[part] = NULL;
            taken++;
        }
    }
    if (taken != f.count)
        sim_violation(c->run->sim, "P9", "a Produce of %d partitions is answered for %d", f.count,
                      taken);
    w->draining = w->draining && w->count > 0;
}

/* ---- the fiber ---- */

static bool lane_is_taken(const struct producer *p, int topic, int32_t partition)
{
    for (int i = 0; i < p->lane_count; i++)
        if (p->lanes[i].topic == topic && p->lanes[i].partition == partition)
            return true;
    return false;
}

static void choose_lanes(struct producer *p)
{
    struct client *c = p->c;
    int want = 1 + (int)client_below(c, LANES_MAX);

    for (int i = 0; i < p->lane_count; i++)
        lane_clear(&p->lanes[i]);
    p->lane_count = 0;
    for (int i = 0; i < want * 2 && p->lane_count < want; i++) {
        int topic = client_pick_topic(c);
        int32_t partition;

        if (topic < 0)
            break;
        partition = client_pick_partition(c, topic);
        if (!lane_is_taken(p, topic, partition))
            p->lanes[p->lane_count++] = (struct lane){.topic = topic, .partition = partition};
    }
    p->flight_max = client_chance(c, 0.3) ? 1 : 1 + (int)client_below(c, FLIGHT_MAX);
    /* Sequences of a partition go on; one that was left is not gone back to under the same id. */
    p->producer_id = -1;
}

static void maybe_change(struct producer *p)
{
    bool lost = p->lane_count == 0;

    for (int i = 0; i < p->lane_count; i++)
        lost = lost || p->lanes[i].lost ||
               oracle_topic_state(oracle_of(p), p->lanes[i].topic) != TOPIC_THERE;
    if (lost || client_chance(p->c, 0.003)) {
        choose_lanes(p);
        p->reset = false;
    } else if (p->reset) {
        begin_anew(p);
    }
}

static bool may_send(const struct producer *p)
{
    if (p->flight_count >= p->flight_max || p->reset)
        return false;
    for (int i = 0; i < p->lane_count; i++)
        if (is_free(p, &p->lanes[i]))
            return true;
    return false;
}

static void turn(struct producer *p)
{
    struct client *c = p->c;

    arena_reset(&c->arena);
    if (p->flight_count == 0) {
        maybe_change(p);
        if (p->lane_count == 0 || !client_connect(c, SIM_S(5)) ||
            (p->idempotent && p->producer_id < 0 && !take_producer_id(p))) {
            fiber_sleep(c->run->sim, SIM_MS(50));
            return;
        }
        send_one(p);
        return;
    }
    if (may_send(p) && client_chance(c, 0.7))
        send_one(p);
    else
        receive_one(p);
}

static void produce(struct client *c, bool idempotent)
{
    struct producer *p = xcalloc(1, sizeof *p);

    *p = (struct producer){.c = c, .idempotent = idempotent, .producer_id = -1};
    while (!c->run->stopping) {
        turn(p);
        if (client_chance(c, 0.5))
            client_pause(c, MAX(c->run->plan.think_ns, c->run->producer_pause_ns));
    }
    while (p->flight_count > 0)
        receive_one(p);
    for (int i = 0; i < p->lane_count; i++)
        lane_clear(&p->lanes[i]);
    free(p);
}

/* ---- who writes once all is well ---- */

/* The error, or ERR_REQUEST_TIMED_OUT without an answer. */
static int write_once(struct client *c, int topic, int32_t partition, uint64_t deadline)
{
    struct producer p = {.c = c, .producer_id = -1};
    struct lane l = {.topic = topic, .partition = partition, .in_flight = 1};
    struct out_batch *b = batch_new(&p, &l, -1);
    struct flight f = {.parts = {b}, .lanes = {&l}, .count = 1};
    uint64_t now = sim_now(c->run->sim);
    const struct produce_response *a;
    struct produce_request q;
    void *answer = NULL;

    codec_init(&produce_request_desc, &q);
    q.transactional_id = STR_NULL;
    q.acks = -1;
    q.timeout_ms = 1 + (int32_t)((MAX(deadline, now) - now) / SIM_MS(1));
    fill_request(&p, &f, &q);
    b->mark = oracle_sending(oracle_of(&p), &b->b, c->link->node);
    if (client_call(c, API_PRODUCE, &q, SIM_MS(q.timeout_ms), &answer) != ERR_NONE) {
        oracle_sent(oracle_of(&p), &b->mark, &b->b, ORACLE_UNKNOWN, -1);
        client_leader_moved(c, topic, partition, -1, -1);
        batch_free(b);
        return ERR_REQUEST_TIMED_OUT;
    }
    a = answer;
    if (a->responses.n != 1 || a->responses.v[0].partition_responses.n != 1)
        sim_violation(c->run->sim, "P9", "a Produce of one partition is answered for %d topics",
                      a->responses.n);
    take_part(&p, &l, b, &a->responses.v[0].partition_responses.v[0]);
    return a->responses.v[0].partition_responses.v[0].error_code;
}

int client_write_one(struct client *c, int topic, int32_t partition, uint64_t deadline)
{
    int code = ERR_REQUEST_TIMED_OUT;

    while (code != ERR_NONE && sim_now(c->run->sim) < deadline) {
        arena_reset(&c->arena);
        /* A new one each time: another may be larger than the topic takes. */
        if (client_connect_leader(c, topic, partition, SIM_S(1)))
            code = write_once(c, topic, partition, deadline);
        if (code != ERR_NONE)
            fiber_sleep(c->run->sim, SIM_MS(20));
    }
    arena_reset(&c->arena);
    return code;
}

/* ---- the workloads ---- */

void workload_idempotent(struct client *c)
{
    produce(c, true);
}

void workload_plain(struct client *c)
{
    produce(c, false);
}
