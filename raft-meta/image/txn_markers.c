/* raft-meta/image/txn_markers.c -- the due markers of the transaction table; see txn_table.h.
 *
 * Every node applies every decision, so a marker must cost little. It takes one element of its
 * partition's queue, and no allocation of its own. A queue is only appended to, so all versions of
 * the table share it, and each version knows the range that it may read. The ranges of neighbouring
 * partitions lie in one item of `due`, and the counts of neighbouring producers in one of `owed`.
 */
#include "raft-meta/image/txn_table.h"

#include <stdlib.h>
#include <string.h>

#define CHUNK_PARTITIONS   16
#define CHUNK_KEY_SIZE     20 /* topic id, number of the chunk */
#define OWED_PRODUCERS     32
#define QUEUE_CAPACITY_MIN 8
#define MARKER_BYTES       144 /* what a marker counts in txn_table.bytes */

static void free_item(struct pmap_item *item)
{
    free(item);
}

/* ---- the number of due markers of each producer ---- */

struct owed {
    int32_t unretired, unreplicated;
};

struct owed_item {
    struct pmap_item item;
    uint8_t key[8];
    int32_t unretired; /* of all its producers; never 0 */
    struct owed producers[OWED_PRODUCERS];
};

static struct pmap_item *owed_clone(const struct pmap_item *item);

static const struct pmap_item_type owed_type = {.clone = owed_clone, .free = free_item};

static struct owed_item *owed_of(struct pmap_item *item)
{
    return item != NULL ? CONTAINER_OF(item, struct owed_item, item) : NULL;
}

static struct owed_item *owed_new(struct bytes key)
{
    struct owed_item *o = xmalloc(sizeof *o);

    *o = (struct owed_item){.item.key = {o->key, sizeof o->key}};
    pmap_item_init(&o->item, &owed_type);
    memcpy(o->key, key.ptr, sizeof o->key);
    return o;
}

static struct pmap_item *owed_clone(const struct pmap_item *item)
{
    const struct owed_item *from = CONTAINER_OF(item, const struct owed_item, item);
    struct owed_item *o = owed_new(item->key);

    o->unretired = from->unretired;
    memcpy(o->producers, from->producers, sizeof o->producers);
    return &o->item;
}

static struct bytes owed_key(uint8_t key[8], int64_t producer_id)
{
    store_be64(key, (uint64_t)producer_id / OWED_PRODUCERS);
    return (struct bytes){key, 8};
}

static struct owed owed_by(const struct txn_table *t, int64_t producer_id)
{
    uint8_t key[8];
    const struct owed_item *o = owed_of(pmap_find(&t->owed, owed_key(key, producer_id)));

    return o != NULL ? o->producers[(uint64_t)producer_id % OWED_PRODUCERS] : (struct owed){0};
}

/* `last` is the item of the previous call, or NULL. It saves most searches in a run of calls. */
static void count_owed(struct txn_table *t, struct owed_item **last, int64_t producer_id,
                       struct owed change)
{
    uint8_t buffer[8];
    struct bytes key = owed_key(buffer, producer_id);
    struct owed_item *o = *last;

    if (o == NULL || memcmp(o->key, buffer, sizeof buffer) != 0)
        o = owed_of(pmap_modify(&t->owed, key));
    if (o == NULL) {
        o = owed_new(key);
        pmap_put(&t->owed, &o->item);
    }

    struct owed *of_producer = &o->producers[(uint64_t)producer_id % OWED_PRODUCERS];

    of_producer->unretired += change.unretired;
    of_producer->unreplicated += change.unreplicated;
    o->unretired += change.unretired;
    t->marker_count += change.unretired;
    t->bytes += (int64_t)change.unretired * MARKER_BYTES;
    *last = o->unretired != 0 ? o : NULL;
    if (*last == NULL)
        (void)pmap_remove(&t->owed, key);
}

bool txn_table_has_unretired(const struct txn_table *t, int64_t producer_id)
{
    return owed_by(t, producer_id).unretired != 0;
}

bool txn_table_has_unreplicated(const struct txn_table *t, int64_t producer_id)
{
    return owed_by(t, producer_id).unreplicated != 0;
}

/* ---- the markers of one partition ---- */

struct marker_queue {
    struct pmap_item item;
    uint8_t key; /* the partition's place in its chunk */
    int32_t capacity;
    /* The elements below it never change. Only the version that raises it writes the next one. */
    _Atomic int32_t used;
    struct due_marker markers[]; /* by decision */
};

static const struct pmap_item_type queue_type = {.free = free_item};

/* All zero: the partition has no due marker. */
struct due_markers {
    struct marker_queue *queue; /* the chunk's `queues` holds the reference */
    /* The markers from `first` to before `end` are due. Those from `unreplicated` on are above
     * `replicated`. */
    int32_t first, unreplicated, end;
    uint64_t newest, written, replicated;
};

int32_t due_markers_count(const struct due_markers *d)
{
    return d != NULL ? d->end - d->first : 0;
}

/* The position of the first marker of a decision greater than `after`, or `end`. Most callers ask
 * for the first marker or for one of the last, so the search begins there. */
static int32_t position_after(const struct due_markers *d, uint64_t after)
{
    const struct due_marker *markers = d->queue->markers;
    int32_t low = d->first, high = d->end - 1;

    if (after >= d->newest)
        return d->end;
    if (after < d->replicated && after < markers[low].decision)
        return low;
    for (int32_t step = 1; step <= high - low; step *= 2) {
        if (markers[high - step].decision <= after) {
            low = high - step + 1;
            break;
        }
        high -= step;
    }
    while (low < high) {
        int32_t middle = low + (high - low) / 2;

        if (markers[middle].decision <= after)
            low = middle + 1;
        else
            high = middle;
    }
    return low;
}

const struct due_marker *due_markers_next(const struct due_markers *d, uint64_t after)
{
    if (d == NULL || after >= d->newest)
        return NULL;
    return &d->queue->markers[position_after(d, after)];
}

struct due_span due_markers_between(const struct due_markers *d, uint64_t after, uint64_t up_to)
{
    if (d == NULL || up_to <= after)
        return (struct due_span){0};

    int32_t first = position_after(d, after);

    return (struct due_span){d->queue->markers + first, position_after(d, up_to) - first};
}

uint64_t due_markers_written(const struct due_markers *d)
{
    return d != NULL ? d->written : 0;
}

uint64_t due_markers_replicated(const struct due_markers *d)
{
    return d != NULL ? d->replicated : 0;
}

bool due_markers_may_be_unseen(const struct due_markers *d, int64_t producer_id)
{
    struct due_span unwritten = due_markers_between(d, due_markers_written(d), UINT64_MAX);

    for (int32_t i = 0; i < unwritten.n; i++) {
        if (unwritten.v[i].producer_id == producer_id && unwritten.v[i].same_epoch)
            return true;
    }
    return false;
}

/* ---- chunks of partitions ---- */

struct due_chunk {
    struct pmap_item item;
    uint8_t key[CHUNK_KEY_SIZE];
    int32_t size;       /* of `partitions`, so that a small topic takes little memory */
    struct pmap queues; /* never empty */
    struct due_markers partitions[];
};

static struct pmap_item *chunk_clone(const struct pmap_item *item);

static void chunk_free(struct pmap_item *item)
{
    struct due_chunk *c = CONTAINER_OF(item, struct due_chunk, item);

    pmap_drop(&c->queues);
    free(c);
}

static const struct pmap_item_type chunk_type = {.clone = chunk_clone, .free = chunk_free};

static struct due_chunk *chunk_of(struct pmap_item *item)
{
    return item != NULL ? CONTAINER_OF(item, struct due_chunk, item) : NULL;
}

/* `from` may be NULL. Otherwise `size` is at least its size. */
static struct due_chunk *chunk_new(struct bytes key, int32_t size, const struct due_chunk *from)
{
    struct due_chunk *c = xmalloc(sizeof *c + (size_t)size * sizeof *c->partitions);
    int32_t copied = from != NULL ? from->size : 0;

    pmap_item_init(&c->item, &chunk_type);
    memcpy(c->key, key.ptr, sizeof c->key);
    c->item.key = (struct bytes){c->key, sizeof c->key};
    c->size = size;
    c->queues = from != NULL ? pmap_share(&from->queues) : (struct pmap){0};
    if (from != NULL)
        memcpy(c->partitions, from->partitions, (size_t)copied * sizeof *c->partitions);
    memset(c->partitions + copied, 0, (size_t)(size - copied) * sizeof *c->partitions);
    return c;
}

static struct pmap_item *chunk_clone(const struct pmap_item *item)
{
    const struct due_chunk *from = CONTAINER_OF(item, const struct due_chunk, item);

    return &chunk_new(item->key, from->size, from)->item;
}

static struct bytes chunk_key(uint8_t key[CHUNK_KEY_SIZE], const struct topic_partition *p)
{
    memcpy(key, p->topic.b, sizeof p->topic.b);
    store_be32(key + sizeof p->topic.b, (uint32_t)p->partition / CHUNK_PARTITIONS);
    return (struct bytes){key, CHUNK_KEY_SIZE};
}

static uint8_t place_of(const struct topic_partition *p)
{
    return (uint8_t)((uint32_t)p->partition % CHUNK_PARTITIONS);
}

static struct topic_partition partition_at(const struct due_chunk *c, int32_t place)
{
    struct topic_partition p = {
        .partition = (int32_t)load_be32(c->key + sizeof p.topic.b) * CHUNK_PARTITIONS + place};

    memcpy(p.topic.b, c->key, sizeof p.topic.b);
    return p;
}

const struct due_markers *txn_table_due(const struct txn_table *t, const struct topic_partition *p)
{
    uint8_t key[CHUNK_KEY_SIZE], place = place_of(p);
    const struct due_chunk *c = chunk_of(pmap_find(&t->due, chunk_key(key, p)));

    return c != NULL && place < c->size && c->partitions[place].queue != NULL
               ? &c->partitions[place]
               : NULL;
}

/* ---- walks ---- */

bool txn_table_due_next(const struct txn_table *t, struct topic_partition *at)
{
    uint8_t key[CHUNK_KEY_SIZE];
    struct topic_partition next = {at->topic, at->partition + 1};
    const struct due_chunk *c = chunk_of(pmap_next(&t->due, chunk_key(key, &next), true));
    int32_t place = c != NULL && memcmp(c->key, key, sizeof key) == 0 ? place_of(&next) : 0;

    for (; c != NULL; c = chunk_of(pmap_next(&t->due, c->item.key, false)), place = 0) {
        for (; place < c->size; place++) {
            if (c->partitions[place].queue != NULL) {
                *at = partition_at(c, place);
                return true;
            }
        }
    }
    return false;
}

struct decided_walk {
    uint64_t after;
    void (*visit)(void *ctx, const struct topic_partition *p);
    void *ctx;
};

static void visit_chunk(void *ctx, const struct pmap_item *item)
{
    const struct decided_walk *w = ctx;
    const struct due_chunk *c = CONTAINER_OF(item, const struct due_chunk, item);

    for (int32_t place = 0; place < c->size; place++) {
        if (c->partitions[place].newest > w->after) {
            struct topic_partition p = partition_at(c, place);

            w->visit(w->ctx, &p);
        }
    }
}

void txn_table_each_decided(const struct txn_table *before, const struct txn_table *t,
                            void (*visit)(void *ctx, const struct topic_partition *p), void *ctx)
{
    struct decided_walk w = {before != NULL ? before->decisions : 0, visit, ctx};

    pmap_each_changed(before != NULL ? &before->due : &(struct pmap){0}, &t->due, visit_chunk, &w);
}

/* ---- changes ---- */

/* It is 1.5 to 2.5 times the count. If all partitions had the same factor, one decision would fill
 * all their queues, and copy every due marker of the cluster. */
static int32_t capacity_for(const struct due_chunk *c, uint8_t place, int32_t count)
{
    int64_t spread =
        (c->key[0] + c->key[CHUNK_KEY_SIZE - 1] * CHUNK_PARTITIONS + place) * 157 % 256;

    return MAX((int32_t)(count * (384 + spread) / 256), QUEUE_CAPACITY_MIN);
}

/* Gives the partition a queue of its own, with free space. */
static void renew_queue(struct due_chunk *c, uint8_t place)
{
    struct due_markers *d = &c->partitions[place];
    int32_t count = due_markers_count(d), capacity = capacity_for(c, place, count);
    struct marker_queue *q = xmalloc(sizeof *q + (size_t)capacity * sizeof *q->markers);

    pmap_item_init(&q->item, &queue_type);
    q->key = place;
    q->item.key = (struct bytes){&q->key, 1};
    q->capacity = capacity;
    atomic_init(&q->used, count);
    if (d->queue != NULL)
        memcpy(q->markers, d->queue->markers + d->first, (size_t)count * sizeof *q->markers);
    d->queue = q;
    d->unreplicated -= d->first;
    d->first = 0;
    d->end = count;
    pmap_put(&c->queues, &q->item);
}

/* It fails if the queue is full, or if another version of the table has appended to it. */
static bool claim_element(const struct due_markers *d)
{
    int32_t end = d->end;

    return d->queue != NULL && end < d->queue->capacity &&
           atomic_compare_exchange_strong_explicit(&d->queue->used, &end, end + 1,
                                                   memory_order_relaxed, memory_order_relaxed);
}

static void append(struct due_chunk *c, uint8_t place, const struct due_marker *m)
{
    struct due_markers *d = &c->partitions[place];

    CHECK(m->decision > d->newest);
    while (!claim_element(d))
        renew_queue(c, place);
    d->queue->markers[d->end++] = *m;
    d->newest = m->decision;
}

/* The partition's chunk, which may be changed. `last` is the previous result, or NULL. */
static struct due_chunk *make_chunk(struct txn_table *t, struct due_chunk *last,
                                    const struct topic_partition *p)
{
    uint8_t buffer[CHUNK_KEY_SIZE];
    struct bytes key = chunk_key(buffer, p);
    struct due_chunk *c = last;

    if (c == NULL || memcmp(c->key, buffer, sizeof buffer) != 0)
        c = chunk_of(pmap_modify(&t->due, key));
    if (c == NULL || place_of(p) >= c->size) {
        c = chunk_new(key, (place_of(p) | 3) + 1, c);
        pmap_put(&t->due, &c->item);
    }
    return c;
}

void txn_table_add_marker(struct txn_table *t, const struct topic_partition *p,
                          const struct due_marker *m)
{
    append(make_chunk(t, NULL, p), place_of(p), m);
    count_owed(t, &(struct owed_item *){NULL}, m->producer_id, (struct owed){1, 1});
}

void txn_table_add_markers(struct txn_table *t, const struct txn_image *x,
                           const struct due_marker *m)
{
    struct due_chunk *c = NULL;
    int32_t count = txn_partition_count(x);

    for (struct txn_walk w = txn_walk_of(x); txn_walk_next(&w);) {
        c = make_chunk(t, c, &w.at);
        append(c, place_of(&w.at), m);
    }
    if (count > 0)
        count_owed(t, &(struct owed_item *){NULL}, m->producer_id, (struct owed){count, count});
}

/* Moves `first` and `unreplicated` on, and with them the counts of the markers' producers. */
static void advance(struct txn_table *t, struct due_markers *d, uint64_t retired)
{
    const struct due_marker *markers = d->queue->markers;
    struct owed_item *last = NULL;

    for (; d->first < d->end && retired > 0 && markers[d->first].decision <= retired; d->first++)
        count_owed(t, &last, markers[d->first].producer_id,
                   (struct owed){-1, d->first >= d->unreplicated ? -1 : 0});
    for (d->unreplicated = MAX(d->unreplicated, d->first);
         d->unreplicated < d->end && markers[d->unreplicated].decision <= d->replicated;
         d->unreplicated++)
        count_owed(t, &last, markers[d->unreplicated].producer_id, (struct owed){0, -1});
}

void txn_table_report(struct txn_table *t, const struct topic_partition *p, struct due_report r)
{
    uint8_t key[CHUNK_KEY_SIZE], place = place_of(p);

    if (txn_table_due(t, p) == NULL)
        return;

    struct due_chunk *c = chunk_of(pmap_modify(&t->due, chunk_key(key, p)));
    struct due_markers *d = &c->partitions[place];

    d->written = MAX(d->written, MIN(r.written, d->newest));
    d->replicated = MAX(d->replicated, MIN(r.replicated, d->newest));
    advance(t, d, r.retired);
    if (d->first < d->end) {
        if (d->queue->capacity > 4 * due_markers_count(d) + QUEUE_CAPACITY_MIN)
            renew_queue(c, place);
        return;
    }
    *d = (struct due_markers){0};
    (void)pmap_remove(&c->queues, (struct bytes){&place, 1});
    if (pmap_count(&c->queues) == 0)
        (void)pmap_remove(&t->due, chunk_key(key, p));
}
