/* raft-meta/quorum/feed_offer.c -- see feed_offer.h. */
#include "raft-meta/quorum/feed_offer.h"

#include <stdlib.h>
#include <string.h>

#include "protocol/base/elapsed.h"
#include "protocol/base/mutant.h"
#include "raft-meta/quorum/raft_node_internal.h"

/* An observer that has lost its connection can resume for this long. */
#define OFFER_KEPT_NS 5000000000u

struct offer {
    struct image *image;
    uint64_t index;
    struct snapshot_plan *plan; /* NULL until the offer's first job has ended */
    int users;                  /* transfers, and the running job */
    uint64_t used_ns;
    struct job release;
};

struct feed_transfer {
    struct list_node node; /* linked in feed_offers.waiting until its job begins */
    struct feed_offers *all;
    struct offer *offer;
    size_t offset, ahead_bytes;
    struct snapshot_part encoded; /* no bytes: it waits for the pool */
    size_t encoded_offset;
    uint64_t waiting_since_ns;
};

/* The job encodes whole parts, beginning with the one that holds `offset`. */
struct encoding {
    struct job job;
    struct offer *offer;            /* NULL: no job is running */
    struct feed_transfer *transfer; /* NULL: it was freed meanwhile */
    struct snapshot_plan *plan;
    size_t offset, ahead_bytes;
    struct snapshot_part encoded;
    size_t encoded_offset;
};

struct feed_offers {
    struct raft_node *n;
    struct offer *offers[FEED_OFFERS_MAX]; /* NULL: a free slot */
    struct list waiting;
    struct encoding encoding;
    struct counter made;
};

/* ---- offers ---- */

static void work_release(struct job *j)
{
    struct offer *o = CONTAINER_OF(j, struct offer, release);

    if (o->plan != NULL)
        snapshot_plan_free(o->plan);
    image_unref(o->image);
    free(o);
}

/* It may hold the last reference to much of a large image, which takes long to free. */
static void release_on_pool(struct feed_offers *all, int slot)
{
    struct offer *o = all->offers[slot];

    all->offers[slot] = NULL;
    o->release.work = work_release;
    env_pool_submit(all->n->o.env, JOB_CATCH_UP, &o->release);
}

static void stop_using(struct feed_offers *all, struct offer *o)
{
    o->users--;
    o->used_ns = node_now_ns(all->n);
}

struct feed_offers *feed_offers_new(struct raft_node *n)
{
    struct feed_offers *all = xcalloc(1, sizeof *all);

    all->n = n;
    list_init(&all->waiting);
    return all;
}

void feed_offers_free(struct feed_offers *all)
{
    for (int i = 0; i < FEED_OFFERS_MAX; i++) {
        if (all->offers[i] == NULL)
            continue;
        CHECK(all->offers[i]->users == 0);
        work_release(&all->offers[i]->release);
    }
    free(all);
}

bool feed_offers_are_busy(const struct feed_offers *all)
{
    return all->encoding.offer != NULL;
}

void feed_offers_expire(struct feed_offers *all, uint64_t now_ns)
{
    for (int i = 0; i < FEED_OFFERS_MAX; i++) {
        const struct offer *o = all->offers[i];

        if (o != NULL && o->users == 0 && elapsed_ns(now_ns, o->used_ns) >= OFFER_KEPT_NS)
            release_on_pool(all, i);
    }
}

const struct counter *feed_offers_made(const struct feed_offers *all)
{
    return &all->made;
}

static bool log_continues(const struct raft_node *n, const struct offer *o)
{
    return o->index == node_applied(n) ||
           (n->guard != NULL && guard_entry(n->guard, o->index + 1) != NULL);
}

static struct offer *find_offer(const struct feed_offers *all, const struct feed_position *from)
{
    struct offer *newest = NULL;

    for (int i = 0; i < FEED_OFFERS_MAX; i++) {
        struct offer *o = all->offers[i];

        if (o == NULL || o->index <= from->index || MUTANT(55))
            continue;
        if (o->index == from->snapshot_index)
            return o;
        if (log_continues(all->n, o) && (newest == NULL || o->index > newest->index))
            newest = o;
    }
    return newest;
}

static struct offer *make_offer(struct feed_offers *all)
{
    int slot = -1;

    for (int i = 0; i < FEED_OFFERS_MAX; i++) {
        if (all->offers[i] == NULL || (slot < 0 && all->offers[i]->users == 0))
            slot = i;
    }
    if (slot < 0)
        return NULL;
    if (all->offers[slot] != NULL)
        release_on_pool(all, slot);

    struct offer *o = xcalloc(1, sizeof *o);

    o->image = image_ref(all->n->image);
    o->index = node_applied(all->n);
    all->offers[slot] = o;
    counter_add(&all->made, 1);
    return o;
}

/* ---- encoding ---- */

static void work_encode(struct job *j)
{
    struct encoding *e = CONTAINER_OF(j, struct encoding, job);
    size_t first = 0, end = 0;

    if (e->plan == NULL)
        e->plan = snapshot_plan_new(e->offer->image);
    if (e->offset >= snapshot_plan_bytes(e->plan)) /* the observer's position cannot be right */
        e->offset = 0;
    while (e->encoded_offset + snapshot_plan_part_size(e->plan, first) <= e->offset)
        e->encoded_offset += snapshot_plan_part_size(e->plan, first++);
    for (end = first; end < snapshot_plan_part_count(e->plan) &&
                      e->encoded_offset + e->encoded.size < e->offset + e->ahead_bytes;
         end++)
        e->encoded.size += snapshot_plan_part_size(e->plan, end);
    if (end == first + 1) {
        snapshot_plan_encode_part(e->plan, first, &e->encoded);
        return;
    }
    e->encoded.bytes = xmalloc(e->encoded.size);
    for (size_t at = 0; first < end; first++) {
        struct snapshot_part part;

        snapshot_plan_encode_part(e->plan, first, &part);
        memcpy(e->encoded.bytes + at, part.bytes, part.size);
        at += part.size;
        free(part.bytes);
    }
}

static void encode_next(struct feed_offers *all);

static void on_encoded(struct job *j)
{
    struct feed_offers *all = CONTAINER_OF(j, struct feed_offers, encoding.job);
    struct encoding *e = &all->encoding;

    e->offer->plan = e->plan;
    if (e->transfer != NULL) {
        e->transfer->offset = e->offset;
        e->transfer->encoded = e->encoded;
        e->transfer->encoded_offset = e->encoded_offset;
    } else {
        free(e->encoded.bytes);
    }
    stop_using(all, e->offer);
    e->offer = NULL;
    e->transfer = NULL;
    if (all->n->state != STATE_CLOSING)
        encode_next(all);
    node_post_pump(all->n);
}

static void encode_next(struct feed_offers *all)
{
    if (feed_offers_are_busy(all) || list_empty(&all->waiting))
        return;

    struct feed_transfer *t = list_entry(list_pop_front(&all->waiting), struct feed_transfer, node);

    t->offer->users++;
    all->encoding = (struct encoding){
        .job = {.work = work_encode, .done = on_encoded, .report_to = all->n->o.loop},
        .offer = t->offer,
        .transfer = t,
        .plan = t->offer->plan,
        .offset = t->offset,
        .ahead_bytes = t->ahead_bytes};
    env_pool_submit(all->n->o.env, JOB_CATCH_UP, &all->encoding.job);
}

static void wait_for_pool(struct feed_transfer *t, size_t ahead_bytes)
{
    t->ahead_bytes = MAX(ahead_bytes, (size_t)1);
    t->waiting_since_ns = node_now_ns(t->all->n);
    list_push_back(&t->all->waiting, &t->node);
    encode_next(t->all);
}

/* ---- transfers ---- */

struct feed_transfer *feed_transfer_new(struct feed_offers *all, const struct feed_position *from)
{
    struct offer *o = find_offer(all, from);

    if (o == NULL)
        o = make_offer(all);
    if (o == NULL)
        return NULL;

    struct feed_transfer *t = xcalloc(1, sizeof *t);

    t->all = all;
    t->offer = o;
    /* Equal images give equal bytes, so a new offer at the same index also resumes. */
    t->offset = o->index == from->snapshot_index ? (size_t)from->snapshot_offset : 0;
    o->users++;
    wait_for_pool(t, CHUNK_BYTES_MAX / 2);
    return t;
}

void feed_transfer_free(struct feed_transfer *t)
{
    if (t->all->encoding.transfer == t)
        t->all->encoding.transfer = NULL;
    if (list_linked(&t->node))
        list_remove(&t->node);
    stop_using(t->all, t->offer);
    free(t->encoded.bytes);
    free(t);
}

uint64_t feed_transfer_index(const struct feed_transfer *t)
{
    return t->offer->index;
}

uint64_t feed_transfer_offset(const struct feed_transfer *t)
{
    return t->offset;
}

bool feed_transfer_peek(const struct feed_transfer *t, size_t most_bytes, struct feed_piece *out)
{
    if (t->encoded.bytes == NULL)
        return false;

    size_t at = t->offset - t->encoded_offset, size = MIN(t->encoded.size - at, most_bytes);

    *out = (struct feed_piece){.offset = t->offset,
                               .snapshot_bytes = snapshot_plan_bytes(t->offer->plan),
                               .data = {t->encoded.bytes + at, to_int32_checked((int64_t)size)}};
    return true;
}

void feed_transfer_advance(struct feed_transfer *t, size_t sent_bytes, size_t ahead_bytes)
{
    t->offset += sent_bytes;
    if (t->offset < t->encoded_offset + t->encoded.size)
        return;
    CHECK(t->offset < snapshot_plan_bytes(t->offer->plan));
    free(t->encoded.bytes);
    t->encoded = (struct snapshot_part){.bytes = NULL};
    wait_for_pool(t, ahead_bytes);
}

uint64_t feed_transfer_waited_ns(const struct feed_transfer *t, uint64_t now_ns)
{
    return t->encoded.bytes == NULL ? elapsed_ns(now_ns, t->waiting_since_ns) : 0;
}
