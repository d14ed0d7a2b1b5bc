#include "tests/sim/queue/queue_audit.h"

#include <stdlib.h>

#include "broker/share/share_record.h"
#include "protocol/records/record_batch.h"
#include "tests/sim/checkers/excuses.h"
#include "tests/sim/queue/queue_operator.h"
#include "tests/sim/queue/share_history.h"
#include "tests/sim/workloads/group_readers.h"

/* A member may first wait for a silent node with a heartbeat and a fetch, and so may a producer. */
#define CONFIRMATION_NS SIM_S(60)

struct audit {
    struct queue *queue;
    struct share_version
        versions[SITE_TOPICS * SITE_PARTITIONS_MAX]; /* the last ones in the state topic */
};

void queue_await_confirmation(struct queue_partition *p)
{
    struct sim *s = p->queue->sim;
    uint64_t since = sim_now(s);

    p->waiter = fiber_current(s);
    while (p->confirmed_ns < since)
        if (!fiber_sleep_until(s, since + CONFIRMATION_NS))
            sim_violation(s, "drain", "%s-%d confirms no acknowledgement for %d s", p->topic->name,
                          p->index, (int)(CONFIRMATION_NS / SIM_S(1)));
    p->waiter = NULL;
}

/* ---- draining ---- */

static bool is_served(const struct queue *q, const struct site_topic *t, int32_t partition)
{
    int topic = queue_oracle_topic(q, t);

    return topic < 0 || run_can_serve(q->run, topic, partition);
}

/* Flipped bits and lost disks can take any of the three partitions offline for good. */
static bool must_drain(const struct queue_partition *p)
{
    const struct queue *q = p->queue;

    return is_served(q, p->topic, p->index) && is_served(q, &q->state, queue_state_partition(p)) &&
           is_served(q, &q->w->topics[DEAD_LETTERS], 0);
}

/* Returns false if the partition is excused. */
static bool drain(struct queue_partition *p, struct log_copy *log)
{
    struct queue *q = p->queue;
    uint64_t since = sim_now(q->sim);

    while (must_drain(p)) {
        struct queue_progress now = queue_describe(q->admin, p);

        if (now.error_code == ERR_NONE && now.lag == 0 &&
            history_read(q->admin, p->topic, p->index, true, log) &&
            log->end == log->high_watermark && now.start_offset >= log->end) {
            sim_checked(q->sim, "drain");
            return true;
        }
        sites_wait(q->w, since, "drain",
                   "%s-%d has start offset %lld, lag %lld and error %d (log end %lld)",
                   p->topic->name, p->index, (long long)now.start_offset, (long long)now.lag,
                   now.error_code, (long long)log->end);
    }
    queue_count(q, "partition too damaged to drain");
    return false;
}

/* ---- the topics that the brokers write ---- */

static const struct fetch_response_partition_data *fetch(struct queue *q,
                                                         const struct site_topic *t,
                                                         int32_t partition, int64_t offset)
{
    struct fetch_request_fetch_partition p;
    struct fetch_request_fetch_topic topic = {.topic_id = t->id[0], .partitions = {&p, 1}};
    struct fetch_request request;

    codec_init(&fetch_request_desc, &request);
    codec_init(&fetch_request_fetch_partition_desc, &p);
    p.partition = partition;
    p.fetch_offset = offset;
    p.partition_max_bytes = 1 << 20;
    request.topics.v = &topic;
    request.topics.n = 1;
    for (uint64_t since = sim_now(q->sim);;) {
        const struct fetch_response *r =
            site_call(q->admin, site_leader(q->admin, t, partition), API_FETCH, &request);

        if (r != NULL && r->responses.n == 1 &&
            r->responses.v[0].partitions.v[0].error_code == ERR_NONE)
            return &r->responses.v[0].partitions.v[0];
        sites_wait(q->w, since, "H48o", "%s-%d cannot be read", t->name, partition);
    }
}

static void scan(struct audit *a, const struct site_topic *t, int32_t partition,
                 void (*take)(struct audit *a, const struct record *r))
{
    for (int64_t next = 0, end = 1; next < end;) {
        const struct fetch_response_partition_data *d = fetch(a->queue, t, partition, next);
        struct record_batch_iterator batches = {d->records.ptr, (size_t)MAX(d->records.len, 0)};
        struct record_batch b;

        end = d->high_watermark;
        while (record_batch_next(&batches, &b) == ERR_NONE) {
            struct record_iterator it;
            struct record r;

            CHECK(record_iterator_init(&it, &b, RECORDS_WHOLE, NULL, 1 << 20) == ERR_NONE);
            while (!record_batch_is_control(&b) && record_iterator_next(&it, &r) == ERR_NONE)
                take(a, &r);
            record_iterator_deinit(&it);
            next = record_batch_last_offset(&b) + 1;
        }
    }
}

static struct str header_of(const struct record *r, const char *wanted)
{
    struct bytes headers = r->headers, value;
    struct str name;

    while (record_header_next(&headers, &name, &value))
        if (str_eq_lit(name, wanted) && value.len > 0)
            return (struct str){(const char *)value.ptr, value.len};
    return STR_LIT("-1");
}

static int64_t number_of(const struct record *r, const char *header)
{
    struct str value = header_of(r, header);
    char text[24];

    snprintf(text, sizeof text, "%.*s", STR_ARG(value));
    return strtoll(text, NULL, 10);
}

static void take_dead_letter(struct audit *a, const struct record *r)
{
    EACH_QUEUE_PARTITION (p, a->queue) {
        if (str_eq_lit(header_of(r, "__dlq.errors.group"), QUEUE_GROUP) &&
            str_eq_lit(header_of(r, "__dlq.errors.topic"), p->topic->name) &&
            number_of(r, "__dlq.errors.partition") == p->index) {
            share_on_dead_letter(p, number_of(r, "__dlq.errors.offset"));
            return;
        }
    }
    sim_violation(a->queue->sim, "dead-letter", "the one at offset %lld names no share partition",
                  (long long)r->offset);
}

static bool is_older(const struct share_version *a, const struct share_version *b)
{
    if (a->state_epoch != b->state_epoch)
        return a->state_epoch < b->state_epoch;
    return a->leader_epoch != b->leader_epoch ? a->leader_epoch < b->leader_epoch
                                              : a->sequence < b->sequence;
}

static void take_state(struct audit *a, const struct record *r)
{
    struct queue *q = a->queue;
    struct share_state_key key;
    struct share_version version;
    struct bytes state;

    if (r->value.len < 0)
        return;
    if (!share_record_decode_key(r->key, &key) ||
        !share_record_decode_value(r->value, &version, &state))
        sim_violation(q->sim, "SH2", "the state at offset %lld is malformed", (long long)r->offset);
    if (!str_eq_lit(key.group, QUEUE_GROUP))
        return;

    const struct queue_partition *p = queue_find(q, &key.topic_id, key.partition);

    if (p == NULL && q->run->oracle == NULL) /* a recovery has lost the topic */
        return;
    CHECK(p != NULL);

    struct share_version *last = &a->versions[p - q->partitions];

    /* A recovery takes a share partition back to the state epoch of its base. */
    if (excused(q->sim, EXCUSE_SHARE_STATE_BACK,
                q->run->oracle == NULL && version.state_epoch < last->state_epoch))
        *last = version;
    sim_checked(q->sim, "SH2");
    if (is_older(&version, last))
        sim_violation(
            q->sim, "SH2",
            "%s-%d: the state at offset %lld has version %llu/%d/%lld, and follows %llu/%d/%lld",
            p->topic->name, p->index, (long long)r->offset, (unsigned long long)version.state_epoch,
            version.leader_epoch, (long long)version.sequence,
            (unsigned long long)last->state_epoch, last->leader_epoch, (long long)last->sequence);
    *last = version;
}

static void end_producers_and_operator(struct queue *q)
{
    uint64_t since = sim_now(q->sim);

    q->w->is_ending = true;
    q->w->writing = NO_SITE;
    while (q->w->busy > 0 || q->is_operator_busy || !queue_is_configured(q))
        sites_wait(q->w, since, "H48o", "the queue's producers or its operator do not end");
    q->is_draining = true;
}

void queue_audit(struct queue *q)
{
    const struct site_topic *letters = &q->w->topics[DEAD_LETTERS];
    struct audit a = {.queue = q};
    struct log_copy log = {0};

    sim_trace(q->sim, "queue: draining");
    end_producers_and_operator(q);
    EACH_QUEUE_PARTITION (p, q) {
        if (!drain(p, &log))
            continue;

        bool has_dead_letters = !queue_may_have_lost(q, letters, 0);

        if (has_dead_letters)
            scan(&a, letters, 0, take_dead_letter);
        else
            (void)excused(q->sim, EXCUSE_SHARE_LOSS, queue_has(q, QUEUE_DEAD_LETTERS));
        share_history_check(p, &log, has_dead_letters);
        if (queue_has(q, QUEUE_GROUPS))
            group_readers_drain(q->run->readers, p->topic, p->index);
    }
    if (queue_has(q, QUEUE_GROUPS))
        group_readers_end(q->run->readers);
    free(log.v);
    queue_pause(q);
    for (int32_t i = 0; i < site_partition_count(q->w, 0, &q->state); i++)
        if (is_served(q, &q->state, i))
            scan(&a, &q->state, i, take_state);
}
