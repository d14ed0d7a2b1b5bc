/* raft-meta/image/txn_table.c -- see txn_table.h.
 *
 * The due markers are in txn_markers.c. `ongoing`, `owed` and the counts are derived from `ids` and
 * `due`, so snapshots do not hold them.
 */
#include "raft-meta/image/txn_table.h"

#include <stdlib.h>
#include <string.h>

#include "protocol/base/hmap.h"
#include "raft-meta/image/txn_family.h"

#define GROUP_HASH_SEED  0x757375616cULL
#define NUMBER_KEY_SIZE  8
#define CHUNK_KEY_SIZE   20 /* topic id, number of the chunk */
#define CHUNK_PARTITIONS 256

/* What each thing takes, with its tree node and the allocator's overhead, without its texts. */
#define ID_BYTES        200
#define ENROLMENT_BYTES 144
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

static struct bytes chunk_key(uint8_t key[CHUNK_KEY_SIZE], const struct topic_partition *p)
{
    memcpy(key, p->topic.b, sizeof p->topic.b);
    store_be32(key + sizeof p->topic.b, (uint32_t)p->partition / CHUNK_PARTITIONS);
    return (struct bytes){key, CHUNK_KEY_SIZE};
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
    struct pmap partitions, groups; /* of struct enrolled_chunk, and of texts */
    int32_t partition_count;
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
        x->partition_count = enrolled->partition_count;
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

struct enrolled_chunk {
    struct pmap_item item;
    uint8_t key[CHUNK_KEY_SIZE];
    uint32_t bits[CHUNK_PARTITIONS / 32]; /* one for each partition; never all 0 */
};

static struct pmap_item *chunk_clone(const struct pmap_item *item);

static const struct pmap_item_type chunk_type = {.clone = chunk_clone, .free = free_item};

static const struct enrolled_chunk *chunk_of(const struct pmap_item *item)
{
    return CONTAINER_OF(item, const struct enrolled_chunk, item);
}

static struct enrolled_chunk *chunk_new(struct bytes key)
{
    struct enrolled_chunk *c = xmalloc(sizeof *c);

    *c = (struct enrolled_chunk){.item.key = {c->key, sizeof c->key}};
    pmap_item_init(&c->item, &chunk_type);
    memcpy(c->key, key.ptr, sizeof c->key);
    return c;
}

static struct pmap_item *chunk_clone(const struct pmap_item *item)
{
    struct enrolled_chunk *c = chunk_new(item->key);

    memcpy(c->bits, chunk_of(item)->bits, sizeof c->bits);
    return &c->item;
}

static uint32_t place_of(const struct topic_partition *p)
{
    return (uint32_t)p->partition % CHUNK_PARTITIONS;
}

static bool chunk_has(const struct enrolled_chunk *c, uint32_t place)
{
    return (c->bits[place / 32] >> place % 32 & 1) != 0;
}

/* The first enrolled place that is not less than `place`, or CHUNK_PARTITIONS. */
static uint32_t chunk_next(const struct enrolled_chunk *c, uint32_t place)
{
    for (; place < CHUNK_PARTITIONS; place = (place | 31) + 1) {
        uint32_t rest = c->bits[place / 32] >> place % 32;

        if (rest != 0)
            return place + (uint32_t)__builtin_ctz(rest);
    }
    return CHUNK_PARTITIONS;
}

int64_t txn_enrolled_bytes(const struct txn_image *x, int64_t more_partitions)
{
    return item_of(x)->enrolled_bytes + more_partitions * ENROLMENT_BYTES;
}

bool txn_has_partition(const struct txn_image *x, const struct topic_partition *p)
{
    uint8_t key[CHUNK_KEY_SIZE];
    const struct pmap_item *item = pmap_find(&item_of(x)->partitions, chunk_key(key, p));

    return item != NULL && chunk_has(chunk_of(item), place_of(p));
}

int32_t txn_partition_count(const struct txn_image *x)
{
    return item_of(x)->partition_count;
}

struct txn_walk txn_walk_of(const struct txn_image *x)
{
    return (struct txn_walk){.partitions = &item_of(x)->partitions};
}

bool txn_walk_next(struct txn_walk *w)
{
    uint32_t place =
        w->chunk != NULL ? chunk_next(chunk_of(w->chunk), place_of(&w->at) + 1) : CHUNK_PARTITIONS;

    if (place == CHUNK_PARTITIONS) {
        w->chunk = pmap_next(w->partitions, w->chunk != NULL ? w->chunk->key : BYTES_NULL, false);
        if (w->chunk == NULL)
            return false;
        memcpy(w->at.topic.b, w->chunk->key.ptr, sizeof w->at.topic.b);
        place = chunk_next(chunk_of(w->chunk), 0);
    }
    w->at.partition =
        (int32_t)(load_be32(w->chunk->key.ptr + sizeof w->at.topic.b) * CHUNK_PARTITIONS + place);
    return true;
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
    uint8_t key[CHUNK_KEY_SIZE];
    struct txn_item *own = own_item_of(x);
    struct pmap_item *item = pmap_modify(&own->partitions, chunk_key(key, p));

    if (item == NULL) {
        item = &chunk_new(chunk_key(key, p))->item;
        pmap_put(&own->partitions, item);
    }

    struct enrolled_chunk *c = CONTAINER_OF(item, struct enrolled_chunk, item);

    if (chunk_has(c, place_of(p)))
        return;
    c->bits[place_of(p) / 32] |= 1u << place_of(p) % 32;
    own->partition_count++;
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

/* ---- deleted topics ---- */

/* The transaction's first chunk of the topic, or NULL. */
static const struct pmap_item *first_of_topic(const struct txn_image *x, const struct uuid *topic)
{
    const struct pmap_item *item =
        pmap_next(&item_of(x)->partitions, (struct bytes){topic->b, sizeof topic->b}, false);

    return item != NULL && memcmp(item->key.ptr, topic->b, sizeof topic->b) == 0 ? item : NULL;
}

static void remove_chunk(struct txn_table *t, struct txn_image *x, const struct enrolled_chunk *c)
{
    uint8_t key[CHUNK_KEY_SIZE];
    int32_t count = 0;

    for (size_t i = 0; i < ARRAY_COUNT(c->bits); i++)
        count += __builtin_popcount(c->bits[i]);
    own_item_of(x)->partition_count -= count;
    count_enrolled(t, x, -(int64_t)count * ENROLMENT_BYTES);
    memcpy(key, c->key, sizeof key);
    (void)pmap_remove(&own_item_of(x)->partitions, (struct bytes){key, sizeof key});
}

void txn_table_remove_topic(struct txn_table *t, const struct uuid *topic)
{
    for (struct topic_partition p = {*topic, -1};
         txn_table_due_next(t, &p) && uuid_eq(&p.topic, topic);)
        txn_table_report(t, &p, (struct due_report){.retired = UINT64_MAX});
    for (const struct txn_image *x = txn_table_next_ongoing(t, -1); x != NULL;
         x = txn_table_next_ongoing(t, x->producer_id)) {
        if (first_of_topic(x, topic) == NULL)
            continue;

        struct txn_image *own = txn_table_modify(t, x->id);

        for (const struct pmap_item *item; (item = first_of_topic(own, topic)) != NULL;)
            remove_chunk(t, own, chunk_of(item));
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
    n.owed = pmap_share(&t->owed);
    n.evicted = pmap_share(&t->evicted);
    return n;
}

void txn_table_drop(struct txn_table *t)
{
    pmap_drop(&t->ids);
    pmap_drop(&t->ongoing);
    pmap_drop(&t->due);
    pmap_drop(&t->owed);
    pmap_drop(&t->evicted);
}
