#include "broker/handlers/partitions/fetch_tier.h"

#include <stdlib.h>

#include "broker/tier/tier_reader.h"
#include "protocol/base/mutant.h"

struct fetch_tier {
    struct tier_reader *reader; /* NULL if this node has no store */
    bool has_waited;            /* a read has lacked something from the bucket */
};

/* It is allocated by itself, because the request's items move. */
struct fetch_tier_wait {
    struct tier_wait wait;
    struct waiter *waiter;
    atomic_bool is_woken;
};

/* ---- waiting ---- */

static void on_wake(struct tier_wait *wait)
{
    struct fetch_tier_wait *w = CONTAINER_OF(wait, struct fetch_tier_wait, wait);

    atomic_store(&w->is_woken, true);
    waiter_check_later(w->waiter);
}

static struct tier_wait *wait_of(struct fetch *s, struct fetch_item *item)
{
    if (s->tier == NULL) {
        s->tier = xcalloc(1, sizeof *s->tier);
        s->tier->reader = tier_reader_of(s->request->home);
    }
    if (item->tier_wait == NULL) {
        item->tier_wait = xcalloc(1, sizeof *item->tier_wait);
        item->tier_wait->waiter = &s->waiter;
        item->tier_wait->wait.wake = s->is_parked ? on_wake : NULL;
    }
    return &item->tier_wait->wait;
}

int32_t fetch_tier_wait_ms(const struct fetch *s, int32_t max_wait_ms)
{
    const struct request *r = s->request;

    if (!s->tier->has_waited)
        return max_wait_ms;

    int32_t ms = to_int32_checked(
        config_number(r->home->config, request_image(r), "remote.fetch.max.wait.ms"));

    return s->bytes > 0 ? MIN(ms, max_wait_ms) : ms;
}

void fetch_tier_listen(struct fetch *s, bool on)
{
    for (int32_t i = 0; i < s->count; i++)
        if (s->items[i].tier_wait != NULL)
            tier_reader_set_wake(s->tier->reader, &s->items[i].tier_wait->wait,
                                 on ? on_wake : NULL);
}

void fetch_tier_take_woken(struct fetch *s)
{
    for (int32_t i = 0; i < s->count; i++) {
        struct fetch_tier_wait *w = s->items[i].tier_wait;

        if (w != NULL && atomic_exchange(&w->is_woken, false))
            waiter_unwatch(&s->waiter, i);
    }
}

void fetch_tier_end(struct fetch *s)
{
    for (int32_t i = 0; i < s->count; i++) {
        if (s->items[i].tier_wait != NULL)
            tier_reader_end_wait(s->tier->reader, &s->items[i].tier_wait->wait);
        free(s->items[i].tier_wait);
    }
    free(s->tier);
}

/* ---- reading ---- */

/* Keeps only the partition's offsets and its leader. */
static void replace_result(struct fetch_item *item, enum err e)
{
    struct replica_read_result *read = &item->read;

    ioqueue_deinit(&read->data.data);
    free(read->data.aborted);
    read->data = (struct log_read_result){.bytes = 0};
    ioqueue_init(&read->data.data);
    read->diverging_epoch = -1;
    read->diverging_end_offset = -1;
    read->at_end = false; /* so it does not become idle (R18) */
    read->moves = 0;      /* the result can change although the replica does not */
    item->err = e;
}

/* FT2, FT4 */
static void wait_for_bucket(struct fetch *s, struct fetch_item *item, enum err e)
{
    enum err failure = MUTANT(329) ? ERR_OFFSET_OUT_OF_RANGE : ERR_NOT_LEADER_OR_FOLLOWER;

    replace_result(item, e != ERR_AGAIN && s->last ? failure : ERR_NONE);
    s->tier->has_waited = true;
    s->bytes_min = MAX(s->bytes_min, (size_t)1);
}

static bool leads(const struct fetch *s, const struct fetch_item *item)
{
    return item->read.leader_id == s->request->home->config->node_id;
}

/* KIP-595, with the epochs that only the manifest has. Returns whether the result is settled. */
static bool check_divergence(struct fetch *s, struct fetch_item *item, const struct tier_view *v,
                             const struct replica_read *q)
{
    struct tier_wait *w = wait_of(s, item);
    struct tier_epoch_end end;
    enum err e = tier_reader_epoch_end(s->tier->reader, v, replica_log(item->replica),
                                       q->last_fetched_epoch, w, &end);

    if (e != ERR_NONE) {
        wait_for_bucket(s, item, e);
    } else if (end.epoch < 0) { /* a follower may not have reached the consumer's epoch yet */
        replace_result(item, leads(s, item) ? ERR_OFFSET_OUT_OF_RANGE : ERR_NOT_LEADER_OR_FOLLOWER);
    } else if (end.epoch < q->last_fetched_epoch || end.end_offset < q->log.offset) {
        replace_result(item, ERR_NONE);
        item->read.diverging_epoch = end.epoch;
        item->read.diverging_end_offset = end.end_offset;
    } else {
        return false;
    }
    return true;
}

static void read_bucket(struct fetch *s, struct fetch_item *item, const struct tier_view *v,
                        const struct replica_read *q)
{
    struct log_read_options o = q->log;
    struct tier_wait *w = wait_of(s, item);
    struct tier_read read;

    replace_result(item, ERR_NONE);
    o.offset_limit = q->read_committed ? item->read.last_stable_offset : item->read.high_watermark;
    if (o.offset >= o.offset_limit) { /* the local start has moved since the replica was read */
        wait_for_bucket(s, item, ERR_AGAIN);
        return;
    }
    if (o.bytes_max == 0 && !o.at_least_one) {
        item->read.data.more = true;
        return;
    }

    enum err e = tier_reader_read(s->tier->reader, v, &o, w, &read);

    if (e != ERR_NONE) {
        wait_for_bucket(s, item, e);
        return;
    }
    item->read.data = read.log;
    if (!read.log.more) { /* CR4: the filler moves the consumer on to the local log */
        o.offset_limit = read.next_offset;
        log_consumer_add_filler(&o, s->marker_comes_early, RECORD_NO_TIMESTAMP,
                                read.next_offset == v->state.end_offset ? v->state.end_epoch : -1,
                                &item->read.data);
    }
    item->read.data.more = true; /* FT3 */
}

/* Before the first manifest that it knows, a follower cannot tell whether its leader has deleted
 * the records below the local start, or has uploaded them. */
static enum err error_below_start(const struct fetch *s, const struct fetch_item *item,
                                  const struct tier_view *v)
{
    return leads(s, item) || item->at->fetch_offset < v->state.start_offset
               ? ERR_OFFSET_OUT_OF_RANGE
               : ERR_NOT_LEADER_OR_FOLLOWER;
}

int64_t fetch_tier_local_offset(const struct fetch *s, const struct fetch_item *item)
{
    const struct log_identity *id = log_identity(replica_log(item->replica));
    int64_t offset = item->at->fetch_offset;
    struct tier_view v;

    if (!tier_view_of(request_image(s->request), &id->topic_id, id->partition, &v) ||
        offset < v.state.start_offset)
        return offset;
    return MAX(offset, v.state.end_offset);
}

/* FT5 */
static bool lags_behind_bucket(const struct fetch *s, const struct fetch_item *item,
                               const struct tier_view *v, int64_t local_start)
{
    int64_t offset = item->at->fetch_offset;

    if (item->read.high_watermark < v->state.start_offset)
        return true;
    if (leads(s, item))
        return false;
    return v->leader == s->request->home->config->node_id ||
           (item->err == ERR_OFFSET_OUT_OF_RANGE && offset >= local_start &&
            offset <= tier_partition_limit(&v->state));
}

void fetch_tier_read(struct fetch *s, struct fetch_item *item, const struct replica_read *q)
{
    if (s->replica_id >= 0 ||
        (item->err != ERR_NONE && item->err != ERR_AGAIN && item->err != ERR_OFFSET_OUT_OF_RANGE))
        return;

    const struct log *log = replica_log(item->replica);
    const struct log_identity *id = log_identity(log);
    int64_t local_start = log_start_offset(log);
    struct tier_view v;

    if (!tier_view_of(request_image(s->request), &id->topic_id, id->partition, &v))
        return;
    item->read.log_start_offset = tier_view_start(&v, local_start);
    if (q->log.offset < item->read.log_start_offset) { /* FT1 */
        replace_result(item, error_below_start(s, item, &v));
        return;
    }
    if (lags_behind_bucket(s, item, &v, local_start)) {
        replace_result(item, ERR_NOT_LEADER_OR_FOLLOWER);
        return;
    }
    /* The local start follows the image's only after a moment. */
    item->read.last_stable_offset = MAX(item->read.last_stable_offset, v.state.start_offset);

    const bool has_tiered_records = item->read.log_start_offset < local_start;

    /* For the reason that error_below_start() gives, such a follower names no start offset. */
    if (item->read.log_start_offset > v.state.start_offset && !leads(s, item))
        item->read.log_start_offset = -1;
    if (q->last_fetched_epoch >= 0 && has_tiered_records && check_divergence(s, item, &v, q))
        return;
    if (q->log.offset < local_start && item->read.is_withheld && !MUTANT(753)) /* R23 */
        replace_result(item, ERR_NONE);
    else if (q->log.offset < local_start)
        read_bucket(s, item, &v, q);
    else if (item->tier_wait != NULL)
        tier_reader_end_wait(s->tier->reader, &item->tier_wait->wait);
}
