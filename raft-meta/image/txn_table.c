/* raft-meta/image/txn_table.c -- see txn_table.h.
 *
 * `ongoing`, `recent`, `unretired`, `unreplicated` and the counts are derived from `ids` and `due`,
 * so snapshots do not hold them.
 */
#include "raft-meta/image/txn_table.h"

#include <stdlib.h>
#include <string.h>

#include "protocol/base/hmap.h"
#include "raft-meta/image/txn_family.h"

#define GROUP_HASH_SEED    0x757375616cULL
#define NUMBER_KEY_SIZE    8
#define PARTITION_KEY_SIZE 20 /* topic id, partition */
#define RECENT_KEY_SIZE    (NUMBER_KEY_SIZE + PARTITION_KEY_SIZE)

/* What each thing takes, with its tree node and the allocator's overhead, without its texts. */
#define ID_BYTES        200
#define ENROLMENT_BYTES 144
#define MARKER_BYTES    144
#define BUCKET_BYTES    96

static void free_item(struct pmap_item *item)
{
    free(item);
}

/* ---- keys ---- */

static struct bytes text_key(struct str s)
{
    return (struct bytes){(const uint8_t *)s.ptr, s.len};
}

static struct bytes number_key(uint8_t key[NUMBER_KEY_SIZE], uint64_t number)
{
    store_be64(key, number);
    return (struct bytes){key, NUMBER_KEY_SIZE};
}

/* Partition -1 gives a key that sorts before all partitions of the topic. */
static struct bytes partition_key(uint8_t key[PARTITION_KEY_SIZE], const struct topic_partition *p)
{
    memcpy(key, p->topic.b, sizeof p->topic.b);
    store_be32(key + sizeof p->topic.b, (uint32_t)p->partition);
    return (struct bytes){key, p->partition >= 0 ? PARTITION_KEY_SIZE : (int32_t)sizeof p->topic.b};
}

static struct topic_partition partition_of_key(const uint8_t *key)
{
    struct topic_partition p = {.partition = (int32_t)load_be32(key + sizeof p.topic.b)};

    memcpy(p.topic.b, key, sizeof p.topic.b);
    return p;
}

static struct bytes recent_key(uint8_t key[RECENT_KEY_SIZE], uint64_t decision,
                               const struct topic_partition *p)
{
    store_be64(key, decision);
    return (struct bytes){key, NUMBER_KEY_SIZE + partition_key(key + NUMBER_KEY_SIZE, p).len};
}

/* ---- entries that hold only a key and a text ---- */

struct text_item {
    struct pmap_item item;
    int32_t text_size;
    uint8_t memory[]; /* key, text */
};

static const struct pmap_item_type text_type = {.free = free_item};

static void put_text(struct pmap *m, struct bytes key, struct str text)
{
    struct text_item *n = xmalloc(sizeof *n + (size_t)key.len + (size_t)text.len);

    pmap_item_init(&n->item, &text_type);
    n->item.key = (struct bytes){n->memory, key.len};
    n->text_size = text.len;
    if (key.len > 0)
        memcpy(n->memory, key.ptr, (size_t)key.len);
    if (text.len > 0)
        memcpy(n->memory + key.len, text.ptr, (size_t)text.len);
    pmap_put(m, &n->item);
}

static struct str text_of(const struct pmap_item *item)
{
    const struct text_item *n = CONTAINER_OF(item, const struct text_item, item);

    return (struct str){(const char *)n->memory + item->key.len, n->text_size};
}

/* ---- transactional ids ---- */

struct txn_item {
    struct pmap_item item;
    struct txn_image pub;
    struct pmap partitions, groups;
    int64_t enrolled_bytes;
    char id[];
};

static struct pmap_item *txn_clone(const struct pmap_item *item);

static void txn_free(struct pmap_item *item)
{
    struct txn_item *x = CONTAINER_OF(item, struct txn_item, item);

    pmap_drop(&x->partitions);
    pmap_drop(&x->groups);
    free(x);
}

static const struct pmap_item_type txn_type = {.clone = txn_clone, .free = txn_free};

/* It shares the enrolments of `enrolled`, which may be NULL. */
static struct txn_item *txn_new(const struct txn_image *from, const struct txn_item *enrolled)
{
    struct txn_item *x = xcalloc(1, sizeof *x + (size_t)from->id.len);

    pmap_item_init(&x->item, &txn_type);
    memcpy(x->id, from->id.ptr, (size_t)from->id.len);
    x->pub = *from;
    x->pub.id.ptr = x->id;
    x->item.key = text_key(x->pub.id);
    if (enrolled != NULL) {
        x->partitions = pmap_share(&enrolled->partitions);
        x->groups = pmap_share(&enrolled->groups);
        x->enrolled_bytes = enrolled->enrolled_bytes;
    }
    return x;
}

static struct pmap_item *txn_clone(const struct pmap_item *item)
{
    const struct txn_item *from = CONTAINER_OF(item, const struct txn_item, item);

    return &txn_new(&from->pub, from)->item;
}

static struct txn_item *txn_of(struct pmap_item *item)
{
    return item != NULL ? CONTAINER_OF(item, struct txn_item, item) : NULL;
}

static const struct txn_image *image_of(struct pmap_item *item)
{
    return item != NULL ? &txn_of(item)->pub : NULL;
}

static const struct txn_item *item_of(const struct txn_image *x)
{
    return CONTAINER_OF(x, const struct txn_item, pub);
}

int64_t txn_id_bytes(const struct txn_image *x)
{
    return ID_BYTES + x->id.len;
}

static int64_t txn_bytes(const struct txn_item *x)
{
    if (x == NULL)
        return 0;
    return txn_id_bytes(&x->pub) + x->enrolled_bytes +
           (x->pub.state == TXN_ONGOING ? ENROLMENT_BYTES + x->pub.id.len : 0);
}

const struct txn_image *txn_table_find(const struct txn_table *t, struct str id)
{
    return image_of(pmap_find(&t->ids, text_key(id)));
}

const struct txn_image *txn_table_next(const struct txn_table *t, struct str after)
{
    return image_of(pmap_next(&t->ids, text_key(after), false));
}

const struct txn_image *txn_table_at(const struct txn_table *t, int32_t rank)
{
    return image_of(pmap_at(&t->ids, rank));
}

bool txn_table_is_idle(const struct txn_table *t, const struct txn_image *x)
{
    return x->state != TXN_ONGOING && !txn_table_has_unreplicated(t, x->producer_id);
}

const struct txn_image *txn_table_find_ongoing(const struct txn_table *t, int64_t producer_id)
{
    uint8_t key[NUMBER_KEY_SIZE];
    const struct pmap_item *item = pmap_find(&t->ongoing, number_key(key, (uint64_t)producer_id));

    return item != NULL ? txn_table_find(t, text_of(item)) : NULL;
}

const struct txn_image *txn_table_next_ongoing(const struct txn_table *t, int64_t after)
{
    uint8_t key[NUMBER_KEY_SIZE];
    const struct pmap_item *item =
        pmap_next(&t->ongoing, number_key(key, (uint64_t)after + 1), true);

    return item != NULL ? txn_table_find(t, text_of(item)) : NULL;
}

void txn_table_put(struct txn_table *t, const struct txn_image *x)
{
    const struct txn_item *old = txn_of(pmap_find(&t->ids, text_key(x->id)));
    bool was_ongoing = old != NULL && old->pub.state == TXN_ONGOING;
    struct txn_item *n = txn_new(x, x->state == TXN_ONGOING ? old : NULL);
    uint8_t key[NUMBER_KEY_SIZE];

    if (was_ongoing && x->state != TXN_ONGOING)
        (void)pmap_remove(&t->ongoing, number_key(key, (uint64_t)old->pub.producer_id));
    if (!was_ongoing && x->state == TXN_ONGOING)
        put_text(&t->ongoing, number_key(key, (uint64_t)x->producer_id), x->id);
    t->bytes += txn_bytes(n) - txn_bytes(old);
    t->id_bytes += old == NULL ? txn_id_bytes(x) : 0;
    pmap_put(&t->ids, &n->item);
}

void txn_table_remove(struct txn_table *t, struct str id)
{
    const struct txn_item *x = txn_of(pmap_find(&t->ids, text_key(id)));

    CHECK(x != NULL && x->pub.state != TXN_ONGOING);
    t->bytes -= txn_bytes(x);
    t->id_bytes -= txn_id_bytes(&x->pub);
    (void)pmap_remove(&t->ids, text_key(id));
}

/* ---- enrolments ---- */

int64_t txn_enrolled_bytes(const struct txn_image *x, int64_t more_partitions)
{
    return item_of(x)->enrolled_bytes + more_partitions * ENROLMENT_BYTES;
}

bool txn_has_partition(const struct txn_image *x, const struct topic_partition *p)
{
    uint8_t key[PARTITION_KEY_SIZE];

    return pmap_find(&item_of(x)->partitions, partition_key(key, p)) != NULL;
}

int32_t txn_partition_count(const struct txn_image *x)
{
    return pmap_count(&item_of(x)->partitions);
}

bool txn_partition_next(const struct txn_image *x, struct topic_partition *at)
{
    uint8_t key[PARTITION_KEY_SIZE];
    const struct pmap_item *item =
        pmap_next(&item_of(x)->partitions, partition_key(key, at), false);

    if (item != NULL)
        *at = partition_of_key(item->key.ptr);
    return item != NULL;
}

bool txn_has_group(const struct txn_image *x, struct str group)
{
    return pmap_find(&item_of(x)->groups, text_key(group)) != NULL;
}

int32_t txn_group_count(const struct txn_image *x)
{
    return pmap_count(&item_of(x)->groups);
}

bool txn_group_next(const struct txn_image *x, struct str *at)
{
    const struct pmap_item *item = pmap_next(&item_of(x)->groups, text_key(*at), false);

    if (item != NULL)
        *at = (struct str){(const char *)item->key.ptr, item->key.len};
    return item != NULL;
}

uint64_t txn_group_hash(struct str group)
{
    return hash_bytes(GROUP_HASH_SEED, group.ptr, (size_t)group.len) | 1;
}

bool txn_takes_usual_group(const struct txn_image *x, struct str group)
{
    return x->state == TXN_ONGOING && x->usual_group == txn_group_hash(group);
}

struct txn_image *txn_table_modify(struct txn_table *t, struct str id)
{
    struct txn_item *x = txn_of(pmap_modify(&t->ids, text_key(id)));

    CHECK(x != NULL && x->pub.state == TXN_ONGOING);
    return &x->pub;
}

static struct txn_item *own_item_of(struct txn_image *x)
{
    return CONTAINER_OF(x, struct txn_item, pub);
}

static void count_enrolled(struct txn_table *t, struct txn_image *x, int64_t bytes)
{
    own_item_of(x)->enrolled_bytes += bytes;
    t->bytes += bytes;
}

void txn_table_enrol_partition(struct txn_table *t, struct txn_image *x,
                               const struct topic_partition *p)
{
    uint8_t key[PARTITION_KEY_SIZE];

    if (txn_has_partition(x, p))
        return;
    put_text(&own_item_of(x)->partitions, partition_key(key, p), STR_EMPTY);
    count_enrolled(t, x, ENROLMENT_BYTES);
}

void txn_table_enrol_group(struct txn_table *t, struct txn_image *x, struct str group)
{
    if (txn_has_group(x, group))
        return;
    put_text(&own_item_of(x)->groups, text_key(group), STR_EMPTY);
    count_enrolled(t, x, ENROLMENT_BYTES + group.len);
}

/* ---- maps from a number to a count that is not 0 ---- */

struct count_item {
    struct pmap_item item;
    uint8_t key[NUMBER_KEY_SIZE];
    int64_t count;
};

static struct pmap_item *count_clone(const struct pmap_item *item);

static const struct pmap_item_type count_type = {.clone = count_clone, .free = free_item};

static struct pmap_item *count_new(struct bytes key, int64_t count)
{
    struct count_item *c = xmalloc(sizeof *c);

    pmap_item_init(&c->item, &count_type);
    memcpy(c->key, key.ptr, sizeof c->key);
    c->item.key = (struct bytes){c->key, sizeof c->key};
    c->count = count;
    return &c->item;
}

static struct pmap_item *count_clone(const struct pmap_item *item)
{
    return count_new(item->key, CONTAINER_OF(item, const struct count_item, item)->count);
}

static int64_t count_of(const struct pmap *m, int64_t number)
{
    uint8_t key[NUMBER_KEY_SIZE];
    const struct pmap_item *item = pmap_find(m, number_key(key, (uint64_t)number));

    return item != NULL ? CONTAINER_OF(item, const struct count_item, item)->count : 0;
}

static void count_add(struct pmap *m, int64_t number, int64_t change)
{
    uint8_t buffer[NUMBER_KEY_SIZE];
    struct bytes key = number_key(buffer, (uint64_t)number);
    struct pmap_item *item = pmap_modify(m, key);

    if (item == NULL) {
        pmap_put(m, count_new(key, change));
        return;
    }

    struct count_item *c = CONTAINER_OF(item, struct count_item, item);

    c->count += change;
    if (c->count == 0)
        (void)pmap_remove(m, key);
}

/* ---- evicted ids ---- */

int32_t txn_evicted_bucket(struct str id)
{
    return (int32_t)(txn_family(id) % TXN_EVICTED_BUCKETS);
}

int64_t txn_table_evicted(const struct txn_table *t, int32_t bucket)
{
    return count_of(&t->evicted, bucket) - 1;
}

bool txn_table_may_have_evicted(const struct txn_table *t, struct str id, int64_t producer_id)
{
    return producer_id >= 0 && producer_id <= txn_table_evicted(t, txn_evicted_bucket(id));
}

void txn_table_note_evicted(struct txn_table *t, int32_t bucket, int64_t producer_id)
{
    int64_t before = txn_table_evicted(t, bucket);

    producer_id = MIN(producer_id, INT64_MAX - 1);
    if (producer_id <= before)
        return;
    t->bytes += before < 0 ? BUCKET_BYTES : 0;
    count_add(&t->evicted, bucket, producer_id - before);
}

/* ---- the number of due markers of each producer ---- */

static void count_marker(struct txn_table *t, int64_t producer_id, int64_t change)
{
    t->marker_count += change;
    t->bytes += change * MARKER_BYTES;
    count_add(&t->unretired, producer_id, change);
}

bool txn_table_has_unretired(const struct txn_table *t, int64_t producer_id)
{
    return count_of(&t->unretired, producer_id) != 0;
}

bool txn_table_has_unreplicated(const struct txn_table *t, int64_t producer_id)
{
    return count_of(&t->unreplicated, producer_id) != 0;
}

/* ---- due markers ---- */

struct marker_item {
    struct pmap_item item;
    uint8_t key[NUMBER_KEY_SIZE];
    struct due_marker pub;
};

static const struct pmap_item_type marker_type = {.free = free_item};

struct due_markers {
    struct pmap_item item;
    uint8_t key[PARTITION_KEY_SIZE];
    uint64_t newest, written, replicated;
    struct pmap markers; /* by decision */
};

static struct pmap_item *due_clone(const struct pmap_item *item);

static void due_free(struct pmap_item *item)
{
    struct due_markers *d = CONTAINER_OF(item, struct due_markers, item);

    pmap_drop(&d->markers);
    free(d);
}

static const struct pmap_item_type due_type = {.clone = due_clone, .free = due_free};

static struct due_markers *due_new(struct bytes key)
{
    struct due_markers *d = xcalloc(1, sizeof *d);

    pmap_item_init(&d->item, &due_type);
    memcpy(d->key, key.ptr, sizeof d->key);
    d->item.key = (struct bytes){d->key, sizeof d->key};
    return d;
}

static struct pmap_item *due_clone(const struct pmap_item *item)
{
    const struct due_markers *from = CONTAINER_OF(item, const struct due_markers, item);
    struct due_markers *d = due_new(item->key);

    d->newest = from->newest;
    d->written = from->written;
    d->replicated = from->replicated;
    d->markers = pmap_share(&from->markers);
    return &d->item;
}

static struct due_markers *due_of(struct pmap_item *item)
{
    return item != NULL ? CONTAINER_OF(item, struct due_markers, item) : NULL;
}

const struct due_markers *txn_table_due(const struct txn_table *t, const struct topic_partition *p)
{
    uint8_t key[PARTITION_KEY_SIZE];

    return due_of(pmap_find(&t->due, partition_key(key, p)));
}

int32_t due_markers_count(const struct due_markers *d)
{
    return d != NULL ? pmap_count(&d->markers) : 0;
}

const struct due_marker *due_markers_next(const struct due_markers *d, uint64_t after)
{
    uint8_t key[NUMBER_KEY_SIZE];
    const struct pmap_item *item =
        d != NULL ? pmap_next(&d->markers, number_key(key, after), false) : NULL;

    return item != NULL ? &CONTAINER_OF(item, const struct marker_item, item)->pub : NULL;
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
    for (const struct due_marker *m = due_markers_next(d, due_markers_written(d)); m != NULL;
         m = due_markers_next(d, m->decision)) {
        if (m->producer_id == producer_id && m->same_epoch)
            return true;
    }
    return false;
}

void txn_table_note_written(struct txn_table *t, const struct topic_partition *p, uint64_t decision)
{
    uint8_t key[PARTITION_KEY_SIZE];
    const struct due_markers *d = txn_table_due(t, p);

    if (d == NULL || MIN(decision, d->newest) <= d->written)
        return;
    decision = MIN(decision, d->newest);
    due_of(pmap_modify(&t->due, partition_key(key, p)))->written = decision;
}

void txn_table_note_replicated(struct txn_table *t, const struct topic_partition *p,
                               uint64_t decision)
{
    uint8_t key[PARTITION_KEY_SIZE];
    const struct due_markers *d = txn_table_due(t, p);

    if (d == NULL || MIN(decision, d->newest) <= d->replicated)
        return;
    decision = MIN(decision, d->newest);
    for (const struct due_marker *m = due_markers_next(d, d->replicated);
         m != NULL && m->decision <= decision; m = due_markers_next(d, m->decision))
        count_add(&t->unreplicated, m->producer_id, -1);
    due_of(pmap_modify(&t->due, partition_key(key, p)))->replicated = decision;
}

bool txn_table_due_next(const struct txn_table *t, struct due_cursor *at)
{
    uint8_t key[RECENT_KEY_SIZE];
    const struct pmap_item *item =
        pmap_next(&t->recent, recent_key(key, at->decision, &at->partition), false);

    if (item == NULL)
        return false;
    at->decision = load_be64(item->key.ptr);
    at->partition = partition_of_key(item->key.ptr + NUMBER_KEY_SIZE);
    return true;
}

void txn_table_add_marker(struct txn_table *t, const struct topic_partition *p,
                          const struct due_marker *m)
{
    uint8_t key[RECENT_KEY_SIZE];
    struct due_markers *d = due_of(pmap_modify(&t->due, partition_key(key, p)));
    struct marker_item *n = xmalloc(sizeof *n);

    if (d == NULL) {
        d = due_new(partition_key(key, p));
        pmap_put(&t->due, &d->item);
    } else {
        (void)pmap_remove(&t->recent, recent_key(key, d->newest, p));
    }
    CHECK(m->decision > d->newest);
    d->newest = m->decision;
    put_text(&t->recent, recent_key(key, d->newest, p), STR_EMPTY);
    pmap_item_init(&n->item, &marker_type);
    n->item.key = number_key(n->key, m->decision);
    n->pub = *m;
    pmap_put(&d->markers, &n->item);
    count_marker(t, m->producer_id, 1);
    count_add(&t->unreplicated, m->producer_id, 1);
}

void txn_table_retire(struct txn_table *t, const struct topic_partition *p, uint64_t decision)
{
    uint8_t key[RECENT_KEY_SIZE];
    const struct due_marker *m = due_markers_next(txn_table_due(t, p), 0);

    if (m == NULL || m->decision > decision)
        return;

    struct due_markers *d = due_of(pmap_modify(&t->due, partition_key(key, p)));

    for (; m != NULL && m->decision <= decision; m = due_markers_next(d, 0)) {
        count_marker(t, m->producer_id, -1);
        if (m->decision > d->replicated)
            count_add(&t->unreplicated, m->producer_id, -1);
        (void)pmap_remove(&d->markers, number_key(key, m->decision));
    }
    if (m != NULL)
        return;
    (void)pmap_remove(&t->recent, recent_key(key, d->newest, p));
    (void)pmap_remove(&t->due, partition_key(key, p));
}

/* ---- deleted topics ---- */

/* The first partition of the topic among the keys of `m`. */
static bool first_of_topic(const struct pmap *m, const struct uuid *topic,
                           struct topic_partition *out)
{
    const struct pmap_item *item = pmap_next(m, (struct bytes){topic->b, sizeof topic->b}, false);

    if (item != NULL)
        *out = partition_of_key(item->key.ptr);
    return item != NULL && uuid_eq(&out->topic, topic);
}

void txn_table_remove_topic(struct txn_table *t, const struct uuid *topic)
{
    uint8_t key[PARTITION_KEY_SIZE];
    struct topic_partition p;

    while (first_of_topic(&t->due, topic, &p))
        txn_table_retire(t, &p, UINT64_MAX);
    for (const struct txn_image *x = txn_table_next_ongoing(t, -1); x != NULL;
         x = txn_table_next_ongoing(t, x->producer_id)) {
        if (!first_of_topic(&item_of(x)->partitions, topic, &p))
            continue;

        struct txn_image *own = txn_table_modify(t, x->id);

        while (first_of_topic(&item_of(own)->partitions, topic, &p)) {
            (void)pmap_remove(&own_item_of(own)->partitions, partition_key(key, &p));
            count_enrolled(t, own, -ENROLMENT_BYTES);
        }
        x = own;
    }
}

/* ---- the whole ---- */

bool txn_table_same(const struct txn_table *a, const struct txn_table *b)
{
    return a->ids.root == b->ids.root && a->due.root == b->due.root;
}

struct txn_table txn_table_share(const struct txn_table *t)
{
    struct txn_table n = *t;

    n.ids = pmap_share(&t->ids);
    n.ongoing = pmap_share(&t->ongoing);
    n.due = pmap_share(&t->due);
    n.recent = pmap_share(&t->recent);
    n.unretired = pmap_share(&t->unretired);
    n.unreplicated = pmap_share(&t->unreplicated);
    n.evicted = pmap_share(&t->evicted);
    return n;
}

void txn_table_drop(struct txn_table *t)
{
    pmap_drop(&t->ids);
    pmap_drop(&t->ongoing);
    pmap_drop(&t->due);
    pmap_drop(&t->recent);
    pmap_drop(&t->unretired);
    pmap_drop(&t->unreplicated);
    pmap_drop(&t->evicted);
}
