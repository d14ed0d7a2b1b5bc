/* broker/handlers/partitions/fetch.c -- Fetch, versions 4 to 18, from consumers and followers.
 *
 * One pass reads every partition of the context in the order in which bytes are given out
 * (KIP-74): the first batch of the first partition that has any is returned whole, whatever
 * the limits, so that a consumer always gets on. What must come from the disk first is loaded in
 * the background (fetch_cold.h).
 *
 * A request that finds less than min.bytes parks in the replicas' wait lists until enough can be
 * read (up to the high watermark, or the last stable offset with read_committed), something fails
 * or has parted from our log, or max.wait is over; then a last pass makes the answer. An error in
 * one partition completes at once [H32]; that a topic is unknown does only when all are. A read
 * that leaves something behind completes at once, too: whole batches, or the rest of a segment,
 * come to a little less than min.bytes, and who catches up would wait each time.
 *
 * A session may have tens of thousands of partitions. Its idle ones are not in the context, and
 * join it if they change while the request waits (R18). A request reads again only what has moved
 * (replica_moves()), and goes through a large context in several turns of the worker.
 * If a consumer has no session, its connection's memo takes the place of the context (R22).
 *
 * Records go from the log into the answer as slices, uncopied. A consumer gets none of the empty
 * batches that compaction leaves (storage/log/log_consumer.h).
 *
 * A follower (replica id >= 0) is one that comes in by the inter-broker listener and says its
 * registered broker epoch and the token of that registration; whoever else says that he is one is
 * told to come again. It reads to the log's end, and asking is acknowledging: each request counts
 * for all partitions of its session (R19), once, before anything is read. Its wait ends
 * also when the high watermark moves beyond what it knows [H18], and when its next Fetch arrives
 * [H12].
 *
 * What lags and is throttled gets nothing while too much has been sent (replication/throttle.h);
 * its follower waits for that, and not for the records that are there.
 *
 * A follower needs no ACL. A consumer is authorized in every pass, so a request that was waiting
 * when its right was revoked gets no records.
 *
 * A consumer may be sent to a follower in its own rack, and be served by it (KIP-392).
 *
 * fetch_tier.h has the rules for a consumer of a tiered partition.
 */
#include <stdlib.h>

#include "broker/context/node_context.h"
#include "broker/context/peer_listener.h"
#include "broker/handlers/handlers.h"
#include "broker/handlers/partitions/fetch_cold.h"
#include "broker/handlers/partitions/fetch_internal.h"
#include "broker/handlers/partitions/fetch_tier.h"
#include "broker/handlers/partitions/target.h"
#include "broker/network/authorize.h"
#include "broker/network/client_table.h"
#include "broker/network/conn.h"
#include "broker/network/worker.h"
#include "protocol/base/arena_raw.h"
#include "protocol/base/hmap.h"
#include "protocol/records/compress.h"
#include "protocol/wire/fetch_tags.h"
#include "raft-meta/image/tier_table.h"

#define LARGE_WAIT_MS 1000

/* A request with a memo can take this many changed partitions before its items must grow. */
#define SPARE_ITEMS 4

/* The Reader of kafka-go asks with this version, and hands markers to its application. */
#define VERSION_OF_KAFKA_GO 10

/* After a consumer's read of this size, the request looks at the clock. The batches of a compacted
 * log are read one by one. */
#define LARGE_READ_BYTES ((size_t)128 << 10)

/* ---- reading ---- */

static void release_read(struct fetch_item *item)
{
    ioqueue_deinit(&item->read.data.data);
    free(item->read.data.aborted);
}

static void init_read(struct fetch_item *item)
{
    item->read = (struct replica_read_result){
        .high_watermark = -1,
        .last_stable_offset = -1,
        .log_start_offset = -1,
        .leader_id = -1,
        .leader_epoch = -1,
        .diverging_epoch = -1,
        .diverging_end_offset = -1,
    };
    ioqueue_init(&item->read.data.data);
}

static void drop_read(struct fetch_item *item)
{
    release_read(item);
    init_read(item);
}

static void drop_all(void *p)
{
    struct fetch *s = p;

    for (int32_t i = 0; i < s->count; i++) {
        release_read(&s->items[i]);
        log_consumer_deinit(&s->items[i].consumer);
        replica_unref(s->items[i].replica);
    }
    if (s->tier != NULL)
        fetch_tier_end(s);
    if (s->items_on_heap)
        free(s->items);
    fetch_session_end(s->context);
    fetch_memo_unref(s->memo);
    fetch_loads_unref(s->cold.loads);
}

static void add_item(struct fetch *s, const struct fetch_partition *at, bool counted)
{
    struct fetch_item *item = &s->items[s->count++];

    *item = (struct fetch_item){
        .at = at, .counted = counted, .consumer.marker_comes_early = s->marker_comes_early};
    init_read(item);
}

/* Makes items for what the context has gained. */
static void add_items(struct fetch *s, bool counted)
{
    for (int32_t count = fetch_context_count(s->context); s->count < count;)
        add_item(s, fetch_context_at(s->context, s->count), counted);
}

static int32_t idle_count(const struct fetch *s)
{
    return s->memo != NULL ? fetch_memo_count(s->memo) - s->count
                           : fetch_context_idle_count(s->context);
}

static bool take_due(struct fetch *s)
{
    int32_t due = idle_count(s) > 0 ? fetch_memo_find_due(s->memo) : 0;

    for (; due > 0 && s->count < s->capacity; due--)
        add_item(s, fetch_memo_take(s->memo), false);
    return due == 0;
}

/* The capacity at least doubles, so a request grows only a few times. */
static int32_t capacity_for_memo(struct fetch *s)
{
    return MIN(2 * s->capacity + fetch_memo_find_due(s->memo) + SPARE_ITEMS,
               fetch_memo_count(s->memo));
}

/* Takes in the idle partitions that have changed. They were idle when the request began, so it has
 * already counted for them (R19). Returns false if some did not fit. */
static bool take_changed(struct fetch *s)
{
    if (s->memo != NULL)
        return take_due(s);

    bool all = fetch_context_take_changed(s->context);

    add_items(s, true);
    return all;
}

/* The request must not be waiting, because the waiter has one entry for each item. */
static void grow_items(struct fetch *s)
{
    if (s->memo == NULL)
        fetch_context_grow(s->context);
    s->capacity = s->memo != NULL ? capacity_for_memo(s) : fetch_context_capacity(s->context);

    struct fetch_item *items = xmalloc((size_t)s->capacity * sizeof *items);

    for (int32_t i = 0; i < s->count; i++) {
        items[i] = s->items[i];
        if (s->memo == NULL)
            items[i].at = fetch_context_at(s->context, i);
    }
    if (s->items_on_heap)
        free(s->items);
    s->items = items;
    s->items_on_heap = true;
}

static int by_position(const void *a, const void *b)
{
    const struct fetch_item *x = a, *y = b;

    return fetch_memo_position(x->at) - fetch_memo_position(y->at);
}

/* The partitions of a memo become due in any order, but get bytes in the request's order (R22). */
static void sort_items(struct fetch *s)
{
    for (int32_t i = 1; i < s->count; i++) {
        if (by_position(&s->items[i - 1], &s->items[i]) > 0) {
            qsort(s->items, (size_t)s->count, sizeof *s->items, by_position);
            return;
        }
    }
}

static struct fetch_reader view_reader(struct request *r, const struct fetch *s)
{
    uint64_t hash = s->follower ? 0 : authorize_fingerprint(r);

    if (hash != 0) /* A connection may log in again. */
        hash = hash_bytes(hash, r->principal->name.ptr, (size_t)r->principal->name.len);
    if (r->client != NULL) /* A new round wakes the idle partitions, so their topics stay listed. */
        hash += (uint64_t)r->client->round_ms;
    if (!str_is_null(s->rack))
        hash = hash_bytes(hash + s->is_in_rack, s->rack.ptr, (size_t)s->rack.len);
    return (struct fetch_reader){
        .replica_id = s->replica_id,
        .broker_epoch = s->broker_epoch,
        .read_committed = s->read_committed,
        .from_any = s->from_any,
        .rights_and_rack = hash,
    };
}

static enum err authorize_reader(struct request *r, const struct fetch *s,
                                 const struct fetch_partition *at)
{
    if (s->replica_id >= 0 || !authorize_is_enabled(r))
        return s->denial;
    if (!by_topic_id(r))
        return authorize_item(r, at->topic_name);
    return authorize_topic_id(r, ACL_READ, &at->topic_id, target_topic(r, STR_NULL, &at->topic_id));
}

/* Each pass looks anew: the topic may have been deleted, or come to this node. */
static enum err locate(struct request *r, struct fetch *s, struct fetch_item *item)
{
    const struct uuid *id = by_topic_id(r) ? &item->at->topic_id : NULL;
    enum err denial = authorize_reader(r, s, item->at);

    replica_unref(item->replica);
    item->replica = NULL;
    if (denial != ERR_NONE)
        return denial;
    if (s->replica_id >= 0 && !s->follower)
        return item->at->current_leader_epoch >= 0 ? ERR_UNKNOWN_LEADER_EPOCH
                                                   : ERR_NOT_LEADER_OR_FOLLOWER;
    if (id != NULL) /* what is here need not be looked up in the image, which takes longer */
        item->replica = replica_manager_find(r->home->replicas, id, item->at->partition);
    if (item->replica != NULL)
        return ERR_NONE;
    return target_replica(r, target_topic(r, item->at->topic_name, id), id != NULL,
                          item->at->partition, &item->replica);
}

static bool may_read_tiers(const struct fetch *s)
{
    return s->replica_id < 0 && tier_table_topic_count(image_tiers(request_image(s->request))) > 0;
}

static void read_one(struct fetch *s, struct fetch_item *item, size_t bytes_left, bool first)
{
    const struct fetch_partition *at = item->at;
    size_t partition_max = (size_t)MAX(at->partition_max_bytes, 0);
    struct replica_read q = {
        .log =
            {
                .offset = at->fetch_offset,
                .bytes_max = MIN(partition_max, bytes_left),
                .at_least_one = first,
                .need_aborted = s->read_committed,
            },
        .leader_epoch = at->current_leader_epoch,
        .last_fetched_epoch = at->last_fetched_epoch,
        .read_committed = s->read_committed,
        .replica_id = s->replica_id,
        .from_any = s->from_any,
        .cleaning = at->cleaning,
        .consumer = s->replica_id == -1 ? &item->consumer : NULL,
    };

    item->is_loading = false;
    fetch_cold_prepare(s, item, &q);
    if (item->load_err != ERR_NONE) {
        init_read(item);
        item->err = item->load_err;
        return;
    }
    item->err = replica_read(item->replica, &q, &item->read);
    /* The topic may have become tiered since this pass began, or while the request waited. */
    s->has_tiers = s->has_tiers || may_read_tiers(s);
    if (s->has_tiers)
        fetch_tier_read(s, item, &q);
    fetch_cold_defer(s, item);
    if (item->read.held_back)
        item->lag_cause = LAG_THROTTLE;
    else if (item->is_loading && item->lag_cause != LAG_THROTTLE)
        item->lag_cause = LAG_LEADER_DISK;
}

/* What the follower has of this partition counts, in the request's first pass, but for one whose
 * log begins anew: it has nothing before it knows who had written (P5). An offset that is not in
 * the log is found again by reading, which says where the log starts. */
static enum err count_follower(const struct fetch *s, struct fetch_item *item)
{
    const struct fetch_partition *at = item->at;
    struct replica_fetch f = {
        .replica = s->replica_id,
        .broker_epoch = s->broker_epoch,
        .leader_epoch = at->current_leader_epoch,
        .fetch_offset = at->fetch_offset,
        .durable_end_offset = at->durable_end_offset,
        .log_start_offset = at->log_start_offset,
        .cleaning = at->cleaning,
    };

    if (!item->counted && !at->wants_producers)
        item->count_err = replica_on_fetch(item->replica, &f, at->last_fetched_epoch, &item->read);
    item->counted = true;
    return item->count_err == ERR_OFFSET_OUT_OF_RANGE ? ERR_NONE : item->count_err;
}

/* Producers wait for what a follower says that it has, which is in what it names: that counts
 * before the rest of a large session is read. */
static void count_named(struct request *r, struct fetch *s)
{
    int32_t counted = 0;

    for (int32_t i = 0; i < s->count; i++) {
        if (!fetch_context_is_named(s->context, i))
            continue;
        if (locate(r, s, &s->items[i]) == ERR_NONE)
            (void)count_follower(s, &s->items[i]);
        if (++counted == WORKER_TURN_ITEMS)
            return;
    }
}

struct rack_query {
    const struct request *request;
    struct str rack;
};

static bool is_in_rack(void *ctx, int32_t id)
{
    const struct rack_query *q = ctx;
    const struct broker_image *b = image_broker(request_image(q->request), id);

    return b != NULL && !b->fenced && str_eq(b->rack, q->rack);
}

/* KIP-392: -1, or the replica in the client's rack that should be asked instead of this node. */
static int32_t preferred_replica(const struct request *r, const struct fetch *s,
                                 const struct fetch_item *item)
{
    struct rack_query q = {.request = r, .rack = s->rack};
    int32_t id;

    if (str_is_null(s->rack))
        return -1;
    id = replica_preferred(item->replica,
                           s->has_tiers ? fetch_tier_local_offset(s, item) : item->at->fetch_offset,
                           is_in_rack, &q);
    return id == r->home->config->node_id ? -1 : id;
}

/* Together with the records that follow, if there are any: the first batch may begin before the
 * offset that was asked for, and the follower's log then does, too. */
static bool tells_producers(const struct fetch *s, const struct fetch_item *item)
{
    return s->follower && item->at->wants_producers && item->err == ERR_NONE &&
           item->read.diverging_epoch < 0 &&
           (item->read.data.bytes > 0 ||
            item->at->fetch_offset >= log_end_offset(replica_log(item->replica)));
}

static void read_item(struct request *r, struct fetch *s, struct fetch_item *item)
{
    item->err = item->load_err != ERR_NONE ? item->load_err : locate(r, s, item);
    if (item->err == ERR_NONE && s->follower)
        item->err = count_follower(s, item);
    if (item->err != ERR_NONE)
        return;
    item->preferred = preferred_replica(r, s, item);
    if (item->preferred >= 0)
        read_one(s, item, 0, false); /* only where it stands */
    else
        read_one(s, item, s->bytes_max > s->bytes ? s->bytes_max - s->bytes : 0, s->bytes == 0);
    item->tells_producers = tells_producers(s, item);
}

/* The high watermark above which there is news for a follower, which does not know then how far the
 * log is committed: it serves readers too, and may lead next [H18]. INT64_MAX: there is none. */
static int64_t told_high_watermark(const struct fetch *s, int32_t i)
{
    int64_t told = s->follower && !s->items[i].read.held_back && !s->items[i].is_loading
                       ? fetch_context_told_high_watermark(s->context, i)
                       : -1;

    return told >= 0 ? told : INT64_MAX;
}

/* Whether nothing is to be waited for, whatever the bytes. */
static bool is_news(const struct fetch *s, int32_t i)
{
    const struct fetch_item *item = &s->items[i];

    return item->err != ERR_NONE || item->read.diverging_epoch >= 0 || item->preferred >= 0 ||
           item->tells_producers || item->read.data.more ||
           (!atomic_load(&s->tells_later.on) &&
            item->read.high_watermark > told_high_watermark(s, i));
}

/* Whether there was nothing when it was read last, and there still is nothing. What is held back
 * may go by now. */
static bool is_idle(const struct fetch *s, int32_t i)
{
    const struct fetch_item *item = &s->items[i];

    return item->replica != NULL && !is_news(s, i) && !item->is_loading &&
           item->read.data.bytes == 0 && !item->read.held_back &&
           replica_moves(item->replica) == item->read.moves;
}

/* Whether the item still holds the records that another read would return. */
static bool is_current(const struct fetch *s, const struct fetch_item *item)
{
    const struct log_read_result *data = &item->read.data;

    return data->bytes > 0 && data->data.bytes_total == data->bytes && !data->more &&
           item->err == ERR_NONE && !item->read.throttled && !item->at->wants_producers &&
           str_is_null(s->rack) && s->bytes + data->bytes <= s->bytes_max &&
           (int64_t)data->bytes <= item->at->partition_max_bytes &&
           replica_moves(item->replica) == item->read.moves;
}

static void read_again(struct request *r, struct fetch *s, int32_t i)
{
    struct fetch_item *item = &s->items[i];

    if ((is_current(s, item) || is_idle(s, i)) && authorize_reader(r, s, item->at) == ERR_NONE) {
        s->bytes += item->read.data.bytes;
        return;
    }
    drop_read(item);
    item->is_loading = false;
    item->preferred = -1;
    read_item(r, s, item);
    if (item->err == ERR_UNKNOWN_TOPIC_OR_PARTITION && item->replica != NULL)
        item->err = target_removed(r, item->replica, by_topic_id(r));
    s->bytes += item->read.data.bytes;
}

static void on_read(struct request *r);

static void read_on(struct request *r)
{
    struct fetch *s = fetch_of(r);

    while (s->next < s->count) {
        size_t before = s->bytes;

        read_again(r, s, s->next++);

        bool was_large =
            !s->follower && s->bytes - before >= LARGE_READ_BYTES && s->next < s->count;

        if ((s->next % WORKER_TURN_ITEMS == 0 || was_large) && worker_turn_is_long(r->worker)) {
            request_post(r, read_on);
            return;
        }
    }
    on_read(r);
}

/* Reads everything, in order, but for what is as it was; in several turns if there is much. */
static void read_all(struct request *r)
{
    struct fetch *s = fetch_of(r);

    if (s->memo != NULL && s->last) {
        struct fetch_reader reader = view_reader(r, s);

        fetch_memo_set_reader(s->memo, &reader);
    }
    while (!take_changed(s))
        grow_items(s);
    if (s->memo != NULL)
        sort_items(s);
    s->next = 0;
    s->bytes = 0;
    s->has_tiers = may_read_tiers(s);
    read_on(r);
}

/* ---- waiting ---- */

static void read_last(struct request *r)
{
    fetch_of(r)->last = true;
    read_all(r);
}

static void listen_to_idle(struct fetch *s, void (*on_changed)(void *waiter))
{
    if (s->memo != NULL)
        fetch_memo_listen(s->memo, on_changed, &s->waiter);
    else
        fetch_context_listen(s->context, on_changed, &s->waiter);
}

static void stop_waiting(struct request *r, void (*after)(struct request *r))
{
    struct fetch *s = fetch_of(r);

    listen_to_idle(s, NULL);
    s->is_parked = false;
    fetch_cold_listen(s, false);
    if (s->tier != NULL)
        fetch_tier_listen(s, false);
    waiter_stop(&s->waiter, after);
}

static void complete(struct request *r)
{
    r->on_superseded = NULL;
    stop_waiting(r, read_last);
}

static void on_superseded(struct request *r)
{
    fetch_of(r)->superseded = true;
}

/* More partitions have changed than the request has items for. It starts over with more. */
static void start_over(struct request *r)
{
    if (fetch_of(r)->follower)
        r->on_superseded = on_superseded;
    stop_waiting(r, read_all);
}

/* On any thread. */
static void on_idle_changed(void *waiter)
{
    waiter_check_later(waiter);
}

/* Returns replica_moves(). */
static uint64_t watch(struct fetch *s, int32_t i)
{
    struct fetch_item *item = &s->items[i];

    if (s->follower) /* more records are no reason to look where they are held back or cold */
        return waiter_watch_for(&s->waiter, i, item->replica,
                                &(struct replica_wait){
                                    .log_end = true,
                                    .offset = item->read.held_back || item->is_loading
                                                  ? INT64_MAX
                                                  : item->at->fetch_offset + 1,
                                    .high_watermark = told_high_watermark(s, i),
                                    .delay = &s->tells_later,
                                });
    /* Any further advance of the high watermark; one that asks beyond it waits for its offset. */
    int64_t from = MAX(item->at->fetch_offset, item->read.high_watermark);

    return waiter_watch(&s->waiter, i, item->replica, from + 1);
}

/* Reads one partition again, only for what it would yield. */
static void look_again(struct fetch *s, struct fetch_item *item)
{
    s->bytes -= item->read.data.bytes;
    release_read(item);
    read_one(s, item, s->bytes_max > s->bytes ? s->bytes_max - s->bytes : 0, s->bytes == 0);
    s->bytes += item->read.data.bytes;
}

/* Stands in the replica's list, then looks again if it has moved before. Returns whether the wait
 * is over. If the records end it, the last pass need not read them again. */
static bool watch_and_look(struct fetch *s, int32_t i)
{
    struct fetch_item *item = &s->items[i];

    if (replica_moves(item->replica) != item->read.moves)
        look_again(s, item);
    if (s->bytes >= s->bytes_min || is_news(s, i))
        return true;
    if (watch(s, i) != item->read.moves)
        look_again(s, item);
    /* After watch(), so that either this sees the handover or the handover wakes the request. */
    if (s->follower && replica_manager_is_handing_over(s->request->home->replicas))
        atomic_store(&s->tells_later.on, false);
    /* Only the number of bytes counts until the last pass: hold no file meanwhile. */
    ioqueue_deinit(&item->read.data.data);
    ioqueue_init(&item->read.data.data);
    return is_news(s, i);
}

static uint64_t wait_until_ns(struct request *r, const struct fetch *s);

static void check(struct request *r)
{
    struct fetch *s = fetch_of(r);
    int32_t looked = 0;
    bool news = false;

    if (!take_changed(s)) {
        start_over(r);
        return;
    }
    if (s->tier != NULL)
        fetch_tier_take_woken(s);
    fetch_cold_take_woken(s);
    for (int32_t i = 0; i < s->count && !news; i++) {
        if (i == s->next) { /* it has just joined */
            read_again(r, s, s->next++);
            news = s->items[i].err != ERR_NONE;
        }
        if (news || s->items[i].replica == NULL || !waiter_take_woken(&s->waiter, i))
            continue;
        news = watch_and_look(s, i);
        if (++looked % WORKER_TURN_ITEMS == 0 && worker_turn_is_long(r->worker)) {
            waiter_check_later(&s->waiter); /* the others */
            break;
        }
    }
    (void)fetch_cold_start(s);
    if (news || s->bytes >= s->bytes_min)
        complete(r);
    else if (s->cold.until_ns != 0) /* FC4 may have begun or ceased to apply */
        waiter_set_deadline(&s->waiter, wait_until_ns(r, s));
}

static bool is_held_back(const struct fetch *s)
{
    for (int32_t i = 0; s->follower && i < s->count; i++)
        if (s->items[i].read.held_back)
            return true;
    return false;
}

static int32_t max_wait_ms(const struct request *r, const struct fetch *s)
{
    const struct fetch_request *in = r->body;

    return fetch_cold_wait_ms(s, s->tier != NULL ? fetch_tier_wait_ms(s, in->max_wait_ms)
                                                 : in->max_wait_ms);
}

/* max.wait counts from when the request was begun. What is held back goes as soon as it may, and a
 * large request does not keep its share of the worker's memory from others (B3) for long. */
static uint64_t wait_until_ns(struct request *r, const struct fetch *s)
{
    int32_t asked_ms = MAX(max_wait_ms(r, s), 0);
    int32_t wait_ms =
        r->frame_bytes >= WORKER_SCRATCH_BYTES ? MIN(asked_ms, LARGE_WAIT_MS) : asked_ms;
    uint64_t until_ns = r->started_ns + (uint64_t)wait_ms * 1000000u;

    if (!is_held_back(s))
        return until_ns;
    return MIN(until_ns, throttle_until_ns(replica_manager_leader_throttle(r->home->replicas),
                                           request_now_ns(r)));
}

static void expire(struct request *r)
{
    struct fetch *s = fetch_of(r);
    bool over = !atomic_exchange(&s->tells_later.on, false) || r->conn == NULL ||
                atomic_load(&s->tells_later.missed);

    for (int32_t i = 0; i < s->count && !over; i++)
        over = s->items[i].replica != NULL && is_news(s, i);
    if (over)
        complete(r);
    else
        waiter_set_deadline(&s->waiter, wait_until_ns(r, s));
}

static void park(struct request *r, struct fetch *s)
{
    uint64_t until_ns = wait_until_ns(r, s);

    if (!waiter_init(&s->waiter, r, s->capacity, check, expire)) {
        request_overflow(r);
        return;
    }
    if (is_held_back(s))
        s->waiter.counts_as = &r->held_ns;
    else if (fetch_cold_start(s))
        s->waiter.counts_as = NULL;
    if (s->follower)
        r->on_superseded = complete;
    if (atomic_load(&s->tells_later.on))
        until_ns = MIN(until_ns,
                       s->waiter.began_ns +
                           (fetch_tags_awaits_records(r->body) ? AWAIT_RECORDS_NS : TELL_LATER_NS));
    waiter_set_deadline(&s->waiter, until_ns);
    listen_to_idle(s, on_idle_changed);
    s->is_parked = true;
    fetch_cold_listen(s, true);
    if (s->tier != NULL)
        fetch_tier_listen(s, true);
    check(r); /* nothing stands in a list yet: it looks at all */
}

static bool is_unknown(const struct fetch_item *item)
{
    return item->err == ERR_UNKNOWN_TOPIC_OR_PARTITION || item->err == ERR_UNKNOWN_TOPIC_ID;
}

static bool has_news(const struct request *r, const struct fetch *s)
{
    int32_t known = idle_count(s);
    bool news = s->superseded || r->conn == NULL;

    /* What was never here is told along with the rest, as in Kafka: a client that goes on asking
     * for a deleted topic would else turn its other partitions' long poll into a spin.
     * A follower backs off instead. It must be told at once, because it may have learned of a new
     * topic first, and the topic's arrival here would not end the wait. */
    for (int32_t i = 0; i < s->count; i++) {
        if (is_unknown(&s->items[i]) && !s->follower)
            continue;
        known++;
        news = news || is_news(s, i);
    }
    return news || known == 0;
}

static void answer_or_wait(struct request *r)
{
    struct fetch *s = fetch_of(r);

    if (has_news(r, s) || s->bytes >= s->bytes_min || max_wait_ms(r, s) <= 0)
        fetch_respond(r);
    else
        park(r, s);
}

static void on_read(struct request *r)
{
    struct fetch *s = fetch_of(r);

    if (fetch_cold_start(s) && fetch_cold_gather(s, has_news(r, s), read_all))
        return;
    /* The records that ended the wait may have been evicted since. */
    if (s->last && fetch_cold_holds(s) && request_now_ns(r) < wait_until_ns(r, s))
        s->last = false;
    if (s->last)
        fetch_respond(r);
    else
        answer_or_wait(r);
}

/* ---- the request ---- */

static void view_partition(struct fetch_partition *out, const struct fetch_request_fetch_topic *t,
                           const struct fetch_request_fetch_partition *p)
{
    *out = (struct fetch_partition){
        .topic_id = t->topic_id,
        .topic_name = t->topic,
        .partition = p->partition,
        .fetch_offset = p->fetch_offset,
        .log_start_offset = p->log_start_offset,
        .current_leader_epoch = p->current_leader_epoch,
        .last_fetched_epoch = p->last_fetched_epoch,
        .partition_max_bytes = p->partition_max_bytes,
        .durable_end_offset = fetch_tags_durable_end(p),
        .high_watermark = p->high_watermark != INT64_MAX ? p->high_watermark : -1,
        .wants_producers = fetch_tags_wants_producers(p),
        .cleaning = fetch_tags_follower_cleaning(p),
    };
}

/* The request as the session cache wants to see it; false without memory. */
static bool view_request(struct request *r, const struct fetch *s, struct fetch_request_view *q)
{
    const struct fetch_request *in = r->body;
    int64_t count = 0, forgotten = 0;

    for (int32_t t = 0; t < in->topics.n; t++)
        count += in->topics.v[t].partitions.n;
    for (int32_t t = 0; t < in->forgotten_topics_data.n; t++)
        forgotten += in->forgotten_topics_data.v[t].partitions.n;

    struct fetch_partition *named =
        arena_array(&r->arena, (size_t)(count + forgotten) + 1, sizeof *named);

    if (named == NULL)
        return false;

    struct fetch_partition *at = named;

    for (int32_t t = 0; t < in->topics.n; t++)
        for (int32_t p = 0; p < in->topics.v[t].partitions.n; p++)
            view_partition(at++, &in->topics.v[t], &in->topics.v[t].partitions.v[p]);
    for (int32_t t = 0; t < in->forgotten_topics_data.n; t++) {
        const struct fetch_request_forgotten_topic *f = &in->forgotten_topics_data.v[t];

        for (int32_t p = 0; p < f->partitions.n; p++)
            *at++ = (struct fetch_partition){
                .topic_id = f->topic_id,
                .topic_name = f->topic,
                .partition = f->partitions.v[p],
            };
    }
    *q = (struct fetch_request_view){
        .session_id = r->version >= 7 ? in->session_id : 0,
        .session_epoch = r->version >= 7 ? in->session_epoch : -1,
        .by_topic_id = by_topic_id(r),
        .from_follower = s->follower,
        .reader = view_reader(r, s),
        .owner = hash_bytes(0, r->principal->name.ptr, (size_t)r->principal->name.len),
        .partitions = named,
        .partition_count = (int32_t)count,
        .forgotten = named + count,
        .forgotten_count = (int32_t)forgotten,
    };
    return true;
}

static bool take_context(struct request *r, struct fetch *s)
{
    const struct fetch_request *in = r->body;

    s->capacity = s->memo != NULL ? capacity_for_memo(s) : fetch_context_capacity(s->context);
    s->items = arena_raw_array(&r->arena, (size_t)MAX(s->capacity, 1), sizeof *s->items);
    if (s->items == NULL)
        return false;
    if (s->memo == NULL)
        add_items(s, false);
    s->bytes_max = (size_t)MAX(MIN(in->max_bytes, r->home->config->fetch_max_bytes), 0);
    s->bytes_min = MIN((size_t)MAX(in->min_bytes, 0), s->bytes_max);
    return true;
}

/* Asking is acknowledging: nobody but the registered incarnation of a broker may do it (KIP-903),
 * and that it is one shows in the token of its registration. Its registration may not have reached
 * us yet: it comes again. */
static bool is_follower(const struct request *r, int32_t replica_id)
{
    const struct fetch_request *in = r->body;
    const struct broker_image *b = image_broker(request_image(r), replica_id);
    struct uuid token;

    return r->version >= 15 && fetch_tags_token(in, &token) &&
           target_is_peer(r, replica_id, &token) && b->epoch == in->replica_state.replica_epoch;
}

/* A client that gives a replica id needs ClusterAction, as in Kafka, and is then told to retry. So
 * is one with a token, because it may be a follower whose registration has not arrived here yet. */
static void authorize_pretender(struct request *r, struct fetch *s)
{
    struct uuid token;

    s->hides_leaders = !authorize_allows(r, ACL_CLUSTER_ACTION, ACL_CLUSTER, ACL_CLUSTER_NAME);
    if (peer_listener_admits(request_listener(r), image_broker(request_image(r), s->replica_id)) &&
        fetch_tags_token(r->body, &token)) {
        /* This is usual after a restart of either node, so it is no warning. */
        if (worker_first_offence(r->worker, request_peer_host(r), "other registration"))
            log_info(r->home->logger, "fetch",
                     "%s: a Fetch as broker %d is refused until both nodes know each other's "
                     "current registration (logged once per peer)",
                     request_peer(r), s->replica_id);
        return;
    }
    if (worker_first_offence(r->worker, request_peer_host(r), "no follower"))
        log_warn(r->home->logger, "fetch",
                 "%s: Fetch claims broker id %d but was not accepted as a follower: the client is "
                 "not that broker, or did not use the inter-broker listener (logged once per peer)",
                 request_peer(r), s->replica_id);
    if (authorize_cluster(r, ACL_CLUSTER_ACTION) != ERR_NONE)
        s->denial = ERR_TOPIC_AUTHORIZATION_FAILED;
}

static void take_reader(struct request *r, struct fetch *s)
{
    const struct fetch_request *in = r->body;

    s->replica_id = r->version >= 15 ? in->replica_state.replica_id : in->replica_id;
    s->broker_epoch = r->version >= 15 ? in->replica_state.replica_epoch : -1;
    s->follower = s->replica_id >= 0 && is_follower(r, s->replica_id);
    r->is_from_follower = s->follower;
    if (s->follower && fetch_tags_has_stalled_disk(in))
        stalled_followers_note(&r->home->stalled_followers, s->replica_id,
                               env_now_ns(r->home->env));
    s->read_committed = in->isolation_level == 1 && !s->follower;
    s->marker_comes_early = r->version == VERSION_OF_KAFKA_GO;
    s->from_any = s->replica_id == -1 && r->version >= 11;
    s->rack = s->from_any && in->rack_id.len > 0 && r->home->config->rack_aware_readers
                  ? in->rack_id
                  : STR_NULL;
    s->is_in_rack = !str_is_null(s->rack) &&
                    is_in_rack(&(struct rack_query){r, s->rack}, r->home->config->node_id);
    /* To tell a follower each high watermark at once would double the requests of replication. So
     * it goes with the next records, or after TELL_LATER_NS or AWAIT_RECORDS_NS (F18). If consumers
     * read from the follower (KIP-392), it is sent at once, as in Kafka (KAFKA-9731, F15). */
    atomic_init(&s->tells_later.on, s->follower && (!r->home->config->rack_aware_readers ||
                                                    fetch_tags_has_no_consumers(in)));
    if (s->replica_id >= 0 && !s->follower)
        authorize_pretender(r, s);
}

/* Returns whether the connection's memo serves the request. */
static bool begin_memo(struct request *r, struct fetch *s)
{
    const struct fetch_request *in = r->body;

    if (s->replica_id != -1 || r->conn == NULL ||
        (r->version >= 7 && (in->session_id != 0 || in->session_epoch != -1)))
        return false;

    struct fetch_memo *memo = conn_fetch_memo(r->conn);
    struct fetch_reader reader = view_reader(r, s);

    if (fetch_memo_begin(memo, in, by_topic_id(r), &reader))
        s->memo = fetch_memo_ref(memo);
    return s->memo != NULL;
}

/* Returns false if it has ended the request. */
static bool begin_context(struct request *r, struct fetch *s)
{
    struct fetch_request_view q;

    if (!view_request(r, s, &q)) {
        request_overflow(r);
        return false;
    }

    enum err e = fetch_session_begin(r->home->fetch_sessions, &q, request_now_ns(r), &s->context);

    if (e == ERR_TOO_LARGE) {
        _Static_assert(FETCH_SESSION_PARTITIONS_MAX == 200000, "the message names the limit");
        request_reject(r, "a Fetch request may name at most 200000 partitions");
        return false;
    }
    if (e != ERR_NONE) {
        fetch_respond_error(r, e, 0);
        return false;
    }
    return true;
}

void handle_fetch(struct request *r)
{
    struct fetch *s = arena_alloc(&r->arena, sizeof *s);
    int32_t leader = fetch_tags_leader(r->body);

    request_response(r);
    counter_add(&r->worker->metrics.fetch_requests, 1);
    if (s == NULL) {
        request_overflow(r);
        return;
    }
    if (leader >= 0 && leader != r->home->config->node_id) { /* it will look up the name again */
        request_reject(
            r, "the request is meant for another node, which may have had this address before");
        return;
    }
    s->request = r;
    take_reader(r, s);
    r->handler_state = s;
    if (!begin_memo(r, s) && !begin_context(r, s))
        return;
    arena_hold(&r->arena, s, drop_all);
    if (!take_context(r, s)) {
        request_overflow(r);
        return;
    }
    fetch_cold_begin(s);
    if (s->follower)
        r->on_superseded = on_superseded;
    if (s->follower && s->count > WORKER_TURN_ITEMS)
        count_named(r, s);
    read_all(r);
}
