/* tests/sim/workloads/txn_produce.c -- a transactional producer's batches for one partition.
 *
 * Up to three batches are in flight, each in a request of its own. Those that are not acknowledged
 * are sent again in order until the delivery timeout.
 */
#include <inttypes.h>

#include "protocol/records/record_batch.h"
#include "tests/sim/checkers/excuses.h"
#include "tests/sim/workloads/txn_producer.h"

#define IN_FLIGHT_MAX 3

struct sending {
    struct oracle_batch b;
    int number; /* in oracle_txn.h */
    struct iobuf *bytes;
    struct oracle_mark mark; /* of the attempt under way */
    bool is_acked;
};

struct delivery {
    struct txn_producer *p;
    struct txn_lane *lane;
    bool is_compacted; /* oracle.h knows nothing about the records of that topic */
    struct sending batches[IN_FLIGHT_MAX];
    int count;
    bool has_failed;
};

static struct iobuf *make_keyed_batch(struct client *c, const struct sending *s,
                                      struct txn_keys keys)
{
    struct record_batch_builder builder;
    struct iobuf *out = NULL;
    uint8_t value[4];

    record_batch_builder_init(&builder, 0);
    builder.attributes = RECORD_BATCH_TRANSACTIONAL;
    builder.producer_id = s->b.producer_id;
    builder.producer_epoch = s->b.producer_epoch;
    builder.base_sequence = s->b.base_sequence;
    store_be32(value, (uint32_t)s->number);
    for (int32_t i = 0; i < s->b.count; i++) {
        uint8_t key = (uint8_t)((keys.first + i) % TXN_KEYS);

        record_batch_builder_add(&builder, client_unix_ms(c), (struct bytes){&key, 1},
                                 keys.tombstones ? BYTES_NULL : (struct bytes){value, 4}, NULL, 0);
    }
    CHECK(record_batch_builder_finish(&builder, &out) == ERR_NONE);
    record_batch_builder_deinit(&builder);
    return out;
}

static void make_batch(struct delivery *d, struct sending *s)
{
    struct client *c = d->p->c;
    struct txn_keys keys = {.first = (int)client_below(c, TXN_KEYS)};
    int32_t count = 1 + (int32_t)client_below(c, c->run->stopping ? 1 : 3);

    keys.tombstones = client_chance(c, 0.15);
    s->b = (struct oracle_batch){
        .topic = d->lane->topic,
        .partition = d->lane->partition,
        .first_value = d->is_compacted ? 0 : oracle_values_new(c->run->oracle, count),
        .count = count,
        .producer_id = d->p->who.producer_id,
        .producer_epoch = d->p->who.producer_epoch,
        .base_sequence = d->lane->sequence_next,
        .acks = -1,
        .by_name = client_version(c, API_PRODUCE) < 13,
        .transactional = true,
    };
    d->lane->sequence_next += count;
    s->number = txn_oracle_batch(c->run->txns, d->p->txn, &s->b, keys);
    s->bytes = d->is_compacted ? make_keyed_batch(c, s, keys)
                               : client_make_batch(c, &s->b, client_version(c, API_PRODUCE));
}

static const struct produce_request *make_request(struct delivery *d, struct sending *s)
{
    struct client *c = d->p->c;
    struct {
        struct produce_request q;
        struct produce_request_topic_produce_data topic;
        struct produce_request_partition_produce_data partition;
    } *r = arena_alloc(&c->arena, sizeof *r);

    CHECK(r != NULL);
    codec_init(&produce_request_desc, &r->q);
    codec_init(&produce_request_topic_produce_data_desc, &r->topic);
    codec_init(&produce_request_partition_produce_data_desc, &r->partition);
    r->partition.index = s->b.partition;
    r->partition.records = (struct records){s->bytes->ptr, (int32_t)s->bytes->len, NULL};
    if (s->b.by_name)
        r->topic.name = client_topic_name(c, s->b.topic);
    else
        r->topic.topic_id = *oracle_topic_id(c->run->oracle, s->b.topic);
    r->topic.partition_data.v = &r->partition;
    r->topic.partition_data.n = 1;
    r->q.transactional_id = str_from(d->p->name);
    r->q.acks = -1;
    r->q.timeout_ms = 500 + (int32_t)client_below(c, 3000);
    r->q.topic_data.v = &r->topic;
    r->q.topic_data.n = 1;
    if (!d->is_compacted)
        s->mark = oracle_sending(c->run->oracle, &s->b, c->link->node);
    sim_trace(c->run->sim,
              "c%d: transaction %d to %s-%d on m%d: batch %d, producer %" PRId64
              ", epoch %d, sequence %d",
              c->number, d->p->txn, oracle_topic_name(c->run->oracle, s->b.topic), s->b.partition,
              c->link->node, s->number, s->b.producer_id, s->b.producer_epoch, s->b.base_sequence);
    return &r->q;
}

static void report(struct delivery *d, struct sending *s, enum txn_reply reply, int64_t offset)
{
    static const enum oracle_outcome outcomes[] = {[TXN_ACCEPTED] = ORACLE_ACKED,
                                                   [TXN_REFUSED] = ORACLE_REFUSED,
                                                   [TXN_UNCERTAIN] = ORACLE_UNKNOWN,
                                                   [TXN_UNANSWERED] = ORACLE_UNKNOWN};
    struct run *r = d->p->c->run;

    s->is_acked = reply == TXN_ACCEPTED;
    txn_oracle_batch_sent(r->txns, s->number, reply, offset);
    if (!d->is_compacted)
        oracle_sent(r->oracle, &s->mark, &s->b, outcomes[reply], offset);
}

static void sequence_refused(struct delivery *d, struct sending *s)
{
    report(d, s, TXN_REFUSED, -1);
    for (const struct sending *before = d->batches; before < s; before++)
        if (!before->is_acked)
            return; /* it is sent again behind that one */
    if (!d->is_compacted && !d->lane->has_gap)
        oracle_sequence_refused(d->p->c->run->oracle, &s->mark, &s->b, d->lane->cuts_at_first);
    d->has_failed = true;
}

/* A deleted topic is no longer enrolled, and a request by name may find another of that name. */
static bool may_be_other_topic(const struct delivery *d, const struct sending *s)
{
    const struct run *r = d->p->c->run;

    return oracle_topic_state(r->oracle, s->b.topic) != TOPIC_THERE ||
           (s->b.by_name && s->b.topic >= r->plan.topics && !d->is_compacted);
}

static void take_response(struct delivery *d, struct sending *s, const struct produce_response *a)
{
    struct client *c = d->p->c;
    const struct produce_response_partition_produce_response *r;

    if (a->responses.n != 1 || a->responses.v[0].partition_responses.n != 1)
        sim_violation(c->run->sim, "P9", "a Produce of one partition is answered for others");
    r = &a->responses.v[0].partition_responses.v[0];
    sim_trace(c->run->sim, "c%d: batch %d: error %d, offset %" PRId64, c->number, s->number,
              r->error_code, r->base_offset);
    if (r->error_code != ERR_NONE && r->error_code != ERR_NOT_LEADER_OR_FOLLOWER &&
        excused(c->run->sim, EXCUSE_NAMESAKE, may_be_other_topic(d, s))) {
        report(d, s, TXN_UNCERTAIN, -1);
        d->has_failed = true;
        return;
    }
    if (txn_is_fenced(d->p, API_PRODUCE, r->error_code)) {
        report(d, s, TXN_REFUSED, -1);
        d->has_failed = true;
        return;
    }
    if (r->error_code != ERR_CONCURRENT_TRANSACTIONS)
        client_check_error(c, API_PRODUCE, r->error_code);
    switch (r->error_code) {
    case ERR_NONE:
        report(d, s, TXN_ACCEPTED, r->base_offset);
        break;
    case ERR_OUT_OF_ORDER_SEQUENCE_NUMBER:
    case ERR_UNKNOWN_PRODUCER_ID:
        sequence_refused(d, s);
        break;
    case ERR_MESSAGE_TOO_LARGE:
    case ERR_RECORD_LIST_TOO_LARGE:
    case ERR_INVALID_TIMESTAMP:
        report(d, s, TXN_REFUSED, -1);
        d->has_failed = true;
        break;
    case ERR_NOT_ENOUGH_REPLICAS:
    case ERR_CONCURRENT_TRANSACTIONS:
        report(d, s, TXN_REFUSED, -1);
        break;
    default:
        report(d, s, TXN_UNCERTAIN, -1);
        client_leader_moved(c, s->b.topic, s->b.partition, r->current_leader.leader_id,
                            r->current_leader.leader_epoch);
        break;
    }
}

/* One attempt for each of `open`, on the connection to the leader. */
static void attempt(struct delivery *d, struct sending **open, int count)
{
    struct client *c = d->p->c;
    void *answer = NULL;
    int sent = 0, answered = 0;

    if (count == 1) {
        const struct produce_request *q = make_request(d, open[sent++]);

        if (txn_call(d->p, API_PRODUCE, q, SIM_MS(q->timeout_ms), &answer))
            take_response(d, open[answered++], answer);
    }
    while (sent < count && c->link->socket != NULL) {
        const struct produce_request *q = make_request(d, open[sent++]);

        if (client_send(c, API_PRODUCE, q, SIM_MS(q->timeout_ms)) != ERR_NONE)
            break;
    }
    while (answered < sent && c->link->in_flight_count > 0 &&
           client_receive(c, &answer) == ERR_NONE)
        take_response(d, open[answered++], answer);
    if (answered < sent)
        client_leader_moved(c, d->lane->topic, d->lane->partition, -1, -1);
    while (answered < sent)
        report(d, open[answered++], TXN_UNANSWERED, -1);
}

/* True: all batches are acknowledged. */
static bool deliver(struct delivery *d, uint64_t deadline)
{
    struct client *c = d->p->c;

    for (int round = 0;; round++) {
        struct sending *open[IN_FLIGHT_MAX];
        int count = 0;

        for (int i = 0; i < d->count; i++)
            if (!d->batches[i].is_acked)
                open[count++] = &d->batches[i];
        if (count == 0)
            return true;
        if (d->has_failed || (round > 0 && sim_now(c->run->sim) >= deadline) ||
            oracle_topic_state(c->run->oracle, d->lane->topic) != TOPIC_THERE)
            return false;
        if (round > 0)
            client_pause(c, SIM_MS(50));
        if (client_connect_leader(c, d->lane->topic, d->lane->partition, SIM_MS(500)))
            attempt(d, open, count);
    }
}

enum txn_result txn_produce(struct txn_producer *p, struct txn_lane *l)
{
    struct client *c = p->c;
    struct delivery d = {
        .p = p,
        .lane = l,
        .is_compacted = l->topic == txn_oracle_compacted_topic(c->run->txns),
        .count = client_chance(c, 0.7) ? 1 : 1 + (int)client_below(c, IN_FLIGHT_MAX),
    };
    /* A simple client does not always retry, so its batch can still be on the way when it aborts.
     */
    bool is_hasty = p->style == TXN_SIMPLE && client_chance(c, 0.7);
    bool is_delivered;

    for (int i = 0; i < d.count; i++)
        make_batch(&d, &d.batches[i]);
    is_delivered = deliver(&d, sim_now(c->run->sim) + (is_hasty ? 0 : SIM_S(3)));
    for (int i = 0; i < d.count; i++)
        iobuf_unref(d.batches[i].bytes);
    if (is_delivered)
        return TXN_DONE;
    l->has_gap = true;
    p->needs_bump = p->needs_bump || d.has_failed || p->style != TXN_SIMPLE;
    return TXN_ABORTABLE;
}
