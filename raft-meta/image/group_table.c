/* raft-meta/image/group_table.c -- see group_table.h.
 *
 * A group is one item with persistent maps of its own inside. Offsets lie in chunks of up to
 * PARTITIONS_PER_CHUNK partitions of one topic: 10 offsets of a group take some 600 bytes in all,
 * and a commit copies one chunk.
 */
#include "raft-meta/image/group_table.h"

#include <stdlib.h>
#include <string.h>

#include "protocol/base/hmap.h"

#define SHARD_SEED           0x67726f7570ull
#define PARTITIONS_PER_CHUNK 16
#define SAMPLED_GROUPS_MAX   256
#define CHUNK_KEY_SIZE       20 /* topic id, number of the chunk */
#define PENDING_KEY_SIZE     28 /* topic id, partition, producer id */

/* What things take, roughly: of what there is alone, so that all nodes count the same. */
#define GROUP_BYTES   200
#define RECORD_BYTES  100
#define OFFSET_BYTES  40
#define PENDING_BYTES 360
/* A chunk of offsets may begin a record of the snapshot, with the topic id. */
#define CHUNK_FRAMING_BYTES 40

struct group_image {
    struct pmap_item item;
    struct pmap records, offsets, pending;
    struct pmap pending_by_producer; /* only keys: producer id, topic id, partition */
    int64_t bytes, framing_bytes;
    char id[];
};

static struct bytes id_key(struct str id)
{
    return (struct bytes){(const uint8_t *)id.ptr, id.len};
}

static void free_item(struct pmap_item *item)
{
    free(item);
}

int32_t group_shard_of(struct str id)
{
    return (int32_t)(hash_bytes(SHARD_SEED, id.ptr, (size_t)MAX(id.len, 0)) % GROUP_SHARDS);
}

/* ---- groups ---- */

static struct pmap_item *group_clone(const struct pmap_item *item);

static void group_free(struct pmap_item *item)
{
    struct group_image *g = CONTAINER_OF(item, struct group_image, item);

    pmap_drop(&g->records);
    pmap_drop(&g->offsets);
    pmap_drop(&g->pending);
    pmap_drop(&g->pending_by_producer);
    free(g);
}

static const struct pmap_item_type group_type = {.clone = group_clone, .free = group_free};

static struct group_image *group_new(struct bytes id)
{
    struct group_image *g = xcalloc(1, sizeof *g + (size_t)id.len);

    pmap_item_init(&g->item, &group_type);
    memcpy(g->id, id.ptr, (size_t)id.len);
    g->item.key = (struct bytes){(uint8_t *)g->id, id.len};
    return g;
}

static struct pmap_item *group_clone(const struct pmap_item *item)
{
    const struct group_image *from = CONTAINER_OF(item, const struct group_image, item);
    struct group_image *g = group_new(item->key);

    g->records = pmap_share(&from->records);
    g->offsets = pmap_share(&from->offsets);
    g->pending = pmap_share(&from->pending);
    g->pending_by_producer = pmap_share(&from->pending_by_producer);
    g->bytes = from->bytes;
    g->framing_bytes = from->framing_bytes;
    return &g->item;
}

static struct group_image *group_of(struct pmap_item *item)
{
    return item != NULL ? CONTAINER_OF(item, struct group_image, item) : NULL;
}

const struct group_image *group_table_find(const struct group_table *t, struct str id)
{
    return group_of(pmap_find(&t->groups, id_key(id)));
}

const struct group_image *group_table_next(const struct group_table *t, struct str after)
{
    return group_of(pmap_next(&t->groups, id_key(after), false));
}

int64_t group_image_bytes(const struct group_image *g)
{
    return g->bytes;
}

struct str group_image_id(const struct group_image *g)
{
    return (struct str){g->id, g->item.key.len};
}

int64_t group_table_unshared_bytes(const struct group_table *older, const struct group_table *newer)
{
    int64_t count = pmap_count(&older->groups), samples = MIN(count, (int64_t)SAMPLED_GROUPS_MAX);
    int64_t sampled = 0, changed = 0;

    for (int64_t k = 0; k < samples; k++) {
        const struct group_image *g =
            group_of(pmap_at(&older->groups, (int32_t)(k * count / samples)));

        sampled += g->bytes;
        if (pmap_find(&newer->groups, g->item.key) != &g->item)
            changed += g->bytes;
    }
    return changed > 0 ? (int64_t)((double)older->bytes * (double)changed / (double)sampled) : 0;
}

/* NULL when there is none. */
static struct group_image *group_modify(struct group_table *t, struct str id)
{
    return group_of(pmap_modify(&t->groups, id_key(id)));
}

static void count(struct group_table *t, struct group_image *g, int64_t bytes)
{
    g->bytes += bytes;
    t->bytes += bytes;
}

static void count_framing(struct group_table *t, struct group_image *g, int64_t bytes)
{
    g->framing_bytes += bytes;
    t->framing_bytes += bytes;
}

struct group_image *group_table_make(struct group_table *t, struct str id)
{
    struct group_image *g = group_modify(t, id);

    if (g == NULL) {
        g = group_new(id_key(id));
        pmap_put(&t->groups, &g->item);
        count(t, g, GROUP_BYTES + id.len);
    }
    return g;
}

/* A group is what is known of it. */
static void drop_if_empty(struct group_table *t, struct str id, const struct group_image *g)
{
    if (g->records.root == NULL && g->offsets.root == NULL && g->pending.root == NULL)
        group_table_remove(t, id);
}

void group_table_remove(struct group_table *t, struct str id)
{
    const struct group_image *g = group_table_find(t, id);

    if (g == NULL)
        return;
    t->bytes -= g->bytes;
    t->framing_bytes -= g->framing_bytes;
    (void)pmap_remove(&t->groups, id_key(id));
}

/* ---- records ---- */

struct record_item {
    struct pmap_item item;
    int32_t value_size;
    uint8_t memory[]; /* key, value */
};

static const struct pmap_item_type record_type = {.free = free_item};

static struct bytes record_value(const struct pmap_item *item)
{
    const struct record_item *r = CONTAINER_OF(item, const struct record_item, item);

    return (struct bytes){r->memory + item->key.len, r->value_size};
}

/* A snapshot repeats the group's id after 64 records or 64 KiB of values, and each record counts
 * its share of that. */
static void count_record(struct group_table *t, struct group_image *g, const struct pmap_item *item,
                         int64_t sign)
{
    if (item == NULL)
        return;

    int64_t value_bytes = record_value(item).len;
    int64_t share = 1024 + MIN(value_bytes, (int64_t)65536);

    count(t, g, sign * (RECORD_BYTES + item->key.len + value_bytes));
    count_framing(t, g, sign * (g->item.key.len * share / 65536));
}

struct bytes group_image_record(const struct group_image *g, struct bytes key)
{
    const struct pmap_item *item = pmap_find(&g->records, key);

    return item != NULL ? record_value(item) : BYTES_NULL;
}

bool group_image_record_next(const struct group_image *g, struct bytes after, struct bytes *key,
                             struct bytes *value)
{
    const struct pmap_item *item = pmap_next(&g->records, after, false);

    if (item == NULL)
        return false;
    *key = item->key;
    *value = record_value(item);
    return true;
}

int32_t group_image_record_count(const struct group_image *g)
{
    return pmap_count(&g->records);
}

void group_table_put_record(struct group_table *t, struct str id, struct bytes key,
                            struct bytes value)
{
    struct record_item *r =
        xcalloc(1, sizeof *r + (size_t)MAX(key.len, 0) + (size_t)MAX(value.len, 0));
    struct group_image *g;

    pmap_item_init(&r->item, &record_type);
    if (key.len > 0)
        memcpy(r->memory, key.ptr, (size_t)key.len);
    r->item.key = (struct bytes){r->memory, MAX(key.len, 0)};
    r->value_size = MAX(value.len, 0);
    if (value.len > 0)
        memcpy(r->memory + r->item.key.len, value.ptr, (size_t)value.len);
    g = group_table_make(t, id);
    count_record(t, g, pmap_find(&g->records, key), -1);
    count_record(t, g, &r->item, 1);
    pmap_put(&g->records, &r->item);
}

void group_table_remove_record(struct group_table *t, struct str id, struct bytes key)
{
    struct group_image *g = group_modify(t, id);
    const struct pmap_item *r = g != NULL ? pmap_find(&g->records, key) : NULL;

    if (r == NULL)
        return;
    count_record(t, g, r, -1);
    (void)pmap_remove(&g->records, key);
    drop_if_empty(t, id, g);
}

void group_table_clear_records(struct group_table *t, struct str id)
{
    struct group_image *g = group_modify(t, id);

    if (g == NULL)
        return;
    for (const struct pmap_item *r = pmap_next(&g->records, BYTES_NULL, false); r != NULL;
         r = pmap_next(&g->records, r->key, false))
        count_record(t, g, r, -1);
    pmap_drop(&g->records);
    drop_if_empty(t, id, g);
}

/* ---- committed offsets ---- */

/* What few commits have. */
struct offset_extra {
    atomic_int refs;
    bool is_copied;
    int64_t expire_ms;
    int64_t safe_offset; /* -1: none */
    int32_t metadata_size;
    char metadata[];
};

struct offset_slot {
    int32_t partition, leader_epoch, partition_leader_epoch;
    int64_t offset, commit_ms;
    struct offset_extra *extra; /* NULL: no metadata, no expiry of its own, and no link */
};

struct offset_chunk {
    struct pmap_item item;
    uint8_t key[CHUNK_KEY_SIZE];
    int32_t count;
    struct offset_slot slots[]; /* by partition */
};

static void extra_unref(struct offset_extra *x)
{
    if (x != NULL && atomic_fetch_sub_explicit(&x->refs, 1, memory_order_acq_rel) == 1)
        free(x);
}

static void chunk_free(struct pmap_item *item)
{
    struct offset_chunk *c = CONTAINER_OF(item, struct offset_chunk, item);

    for (int32_t i = 0; i < c->count; i++)
        extra_unref(c->slots[i].extra);
    free(c);
}

static struct pmap_item *chunk_clone(const struct pmap_item *item);

static const struct pmap_item_type chunk_type = {.clone = chunk_clone, .free = chunk_free};

/* `skip` of the old slots stays away (-1: none), and room for one more is left at `gap` (-1). */
static struct offset_chunk *chunk_copy(const struct offset_chunk *from, int32_t skip, int32_t gap)
{
    int32_t count = from->count - (skip >= 0 ? 1 : 0) + (gap >= 0 ? 1 : 0);
    struct offset_chunk *c = xcalloc(1, sizeof *c + (size_t)count * sizeof *c->slots);

    pmap_item_init(&c->item, &chunk_type);
    memcpy(c->key, from->key, sizeof c->key);
    c->item.key = (struct bytes){c->key, sizeof c->key};
    for (int32_t i = 0, to = 0; i < from->count; i++) {
        if (i == skip)
            continue;
        to += to == gap ? 1 : 0;
        c->slots[to] = from->slots[i];
        if (c->slots[to].extra != NULL)
            atomic_fetch_add_explicit(&c->slots[to].extra->refs, 1, memory_order_relaxed);
        to++;
    }
    c->count = count;
    return c;
}

static struct pmap_item *chunk_clone(const struct pmap_item *item)
{
    return &chunk_copy(CONTAINER_OF(item, const struct offset_chunk, item), -1, -1)->item;
}

static struct bytes chunk_key(uint8_t key[CHUNK_KEY_SIZE], const struct topic_partition *p)
{
    memcpy(key, p->topic.b, sizeof p->topic.b);
    store_be32(key + sizeof p->topic.b, (uint32_t)(MAX(p->partition, 0) / PARTITIONS_PER_CHUNK));
    return (struct bytes){key, CHUNK_KEY_SIZE};
}

static struct offset_chunk *chunk_of(struct pmap_item *item)
{
    return item != NULL ? CONTAINER_OF(item, struct offset_chunk, item) : NULL;
}

/* The first slot whose partition is not less. */
static int32_t slot_position(const struct offset_chunk *c, int32_t partition)
{
    int32_t i = 0;

    while (i < c->count && c->slots[i].partition < partition)
        i++;
    return i;
}

static void show_slot(const struct offset_slot *s, struct committed_offset *out)
{
    *out = (struct committed_offset){
        .offset = s->offset,
        .leader_epoch = s->leader_epoch,
        .partition_leader_epoch = s->partition_leader_epoch,
        .commit_ms = s->commit_ms,
        .metadata = STR_EMPTY,
    };
    if (s->extra != NULL) {
        out->expire_ms = s->extra->expire_ms;
        out->is_copied = s->extra->is_copied;
        out->has_safe_offset = s->extra->safe_offset >= 0;
        out->safe_offset = MAX(s->extra->safe_offset, (int64_t)0);
        out->metadata = (struct str){s->extra->metadata, s->extra->metadata_size};
    }
}

static int64_t slot_bytes(const struct offset_slot *s)
{
    return OFFSET_BYTES + (s->extra != NULL ? OFFSET_BYTES + s->extra->metadata_size : 0);
}

static int64_t chunk_bytes(const struct offset_chunk *c)
{
    int64_t bytes = 0;

    for (int32_t i = 0; i < c->count; i++)
        bytes += slot_bytes(&c->slots[i]);
    return bytes;
}

static void fill_slot(struct offset_slot *s, int32_t partition, const struct committed_offset *o)
{
    size_t size = (size_t)MAX(o->metadata.len, 0);
    struct offset_extra *extra = NULL;
    int64_t safe_offset = s->extra != NULL ? s->extra->safe_offset : -1;

    if (o->has_safe_offset)
        safe_offset = o->safe_offset;
    if (size > 0 || o->expire_ms != 0 || o->is_copied || safe_offset >= 0) {
        extra = xcalloc(1, sizeof *extra + size);
        atomic_init(&extra->refs, 1);
        extra->expire_ms = o->expire_ms;
        extra->is_copied = o->is_copied;
        extra->safe_offset = safe_offset;
        extra->metadata_size = (int32_t)size;
        if (size > 0)
            memcpy(extra->metadata, o->metadata.ptr, size);
    }
    extra_unref(s->extra);
    *s = (struct offset_slot){partition, o->leader_epoch, o->partition_leader_epoch,
                              o->offset, o->commit_ms,    extra};
}

bool group_image_offset(const struct group_image *g, const struct topic_partition *p,
                        struct committed_offset *out)
{
    uint8_t key[CHUNK_KEY_SIZE];
    const struct offset_chunk *c = chunk_of(pmap_find(&g->offsets, chunk_key(key, p)));
    int32_t at = c != NULL ? slot_position(c, p->partition) : 0;

    if (c == NULL || at == c->count || c->slots[at].partition != p->partition)
        return false;
    show_slot(&c->slots[at], out);
    return true;
}

bool group_image_offset_next(const struct group_image *g, struct topic_partition *at,
                             struct committed_offset *out)
{
    uint8_t key[CHUNK_KEY_SIZE];
    const struct offset_chunk *c = chunk_of(pmap_next(&g->offsets, chunk_key(key, at), true));
    int32_t slot = 0;

    if (c != NULL && memcmp(c->key, key, sizeof key) == 0) {
        slot = slot_position(c, at->partition + 1);
        if (slot == c->count) {
            c = chunk_of(pmap_next(&g->offsets, c->item.key, false));
            slot = 0;
        }
    }
    if (c == NULL)
        return false;
    memcpy(at->topic.b, c->key, sizeof at->topic.b);
    at->partition = c->slots[slot].partition;
    show_slot(&c->slots[slot], out);
    return true;
}

void group_table_put_offset(struct group_table *t, struct group_image *g,
                            const struct topic_partition *p, const struct committed_offset *o)
{
    struct offset_chunk empty = {.count = 0}, *c;
    struct bytes key = chunk_key(empty.key, p);
    int32_t at;

    c = chunk_of(pmap_modify(&g->offsets, key));
    at = c != NULL ? slot_position(c, p->partition) : 0;
    if (c == NULL || at == c->count || c->slots[at].partition != p->partition) {
        count_framing(t, g, c == NULL ? CHUNK_FRAMING_BYTES : 0);
        c = chunk_copy(c != NULL ? c : &empty, -1, at);
        pmap_put(&g->offsets, &c->item);
        count(t, g, OFFSET_BYTES);
    }
    count(t, g, -slot_bytes(&c->slots[at]));
    fill_slot(&c->slots[at], p->partition, o);
    count(t, g, slot_bytes(&c->slots[at]));
}

static void remove_topic(struct group_table *t, struct group_image *g, const struct uuid *topic)
{
    uint8_t key[CHUNK_KEY_SIZE];

    for (;;) {
        struct topic_partition first = {.topic = *topic};
        const struct offset_chunk *c =
            chunk_of(pmap_next(&g->offsets, chunk_key(key, &first), true));

        if (c == NULL || memcmp(c->key, topic->b, sizeof topic->b) != 0)
            return;
        count(t, g, -chunk_bytes(c));
        count_framing(t, g, -CHUNK_FRAMING_BYTES);
        memcpy(key, c->key, sizeof key);
        (void)pmap_remove(&g->offsets, (struct bytes){key, sizeof key});
    }
}

void group_table_remove_offset(struct group_table *t, struct str id,
                               const struct topic_partition *p)
{
    struct group_image *g = group_modify(t, id);
    uint8_t key[CHUNK_KEY_SIZE];
    const struct offset_chunk *c;
    int32_t at;

    if (g == NULL)
        return;
    c = chunk_of(pmap_find(&g->offsets, chunk_key(key, p)));
    at = c != NULL ? slot_position(c, p->partition) : 0;
    if (p->partition < 0)
        remove_topic(t, g, &p->topic);
    else if (c != NULL && at < c->count && c->slots[at].partition == p->partition) {
        count(t, g, -slot_bytes(&c->slots[at]));
        count_framing(t, g, c->count == 1 ? -CHUNK_FRAMING_BYTES : 0);
        if (c->count == 1)
            (void)pmap_remove(&g->offsets, (struct bytes){key, sizeof key});
        else
            pmap_put(&g->offsets, &chunk_copy(c, at, -1)->item);
    }
    group_table_supersede_pending(t, g, p, UINT64_MAX);
    drop_if_empty(t, id, g);
}

/* ---- offsets of open transactions ---- */

struct pending_item {
    struct pmap_item item;
    uint8_t key[PENDING_KEY_SIZE];
    struct pending_offset pub;
    char metadata[];
};

static const struct pmap_item_type pending_type = {.free = free_item};

static struct bytes pending_key(uint8_t key[PENDING_KEY_SIZE], const struct pending_offset *p)
{
    memcpy(key, p->place.topic.b, sizeof p->place.topic.b);
    store_be32(key + 16, (uint32_t)p->place.partition);
    store_be64(key + 20, (uint64_t)p->producer_id);
    return (struct bytes){key, PENDING_KEY_SIZE};
}

struct producer_key_item {
    struct pmap_item item;
    uint8_t key[PENDING_KEY_SIZE];
};

static struct bytes producer_key(uint8_t key[PENDING_KEY_SIZE], const struct pending_offset *p)
{
    store_be64(key, (uint64_t)p->producer_id);
    memcpy(key + 8, p->place.topic.b, sizeof p->place.topic.b);
    store_be32(key + 24, (uint32_t)p->place.partition);
    return (struct bytes){key, PENDING_KEY_SIZE};
}

int64_t group_image_pending_count_of(const struct group_image *g, int64_t producer_id, int64_t most)
{
    uint8_t key[PENDING_KEY_SIZE];
    struct bytes first = producer_key(key, &(struct pending_offset){.producer_id = producer_id});
    int64_t found = 0;

    for (const struct pmap_item *item = pmap_next(&g->pending_by_producer, first, true);
         item != NULL && load_be64(item->key.ptr) == (uint64_t)producer_id && found < most;
         item = pmap_next(&g->pending_by_producer, item->key, false))
        found++;
    return found;
}

bool group_image_pending_of(const struct group_image *g, int64_t producer_id,
                            struct pending_offset *out)
{
    struct pending_offset first = {.producer_id = producer_id};
    uint8_t key[PENDING_KEY_SIZE];
    const struct pmap_item *item =
        pmap_next(&g->pending_by_producer, producer_key(key, &first), true);

    if (item == NULL || load_be64(item->key.ptr) != (uint64_t)producer_id)
        return false;
    memcpy(first.place.topic.b, item->key.ptr + 8, sizeof first.place.topic.b);
    first.place.partition = (int32_t)load_be32(item->key.ptr + 24);
    item = pmap_find(&g->pending, pending_key(key, &first));
    *out = CONTAINER_OF(item, const struct pending_item, item)->pub;
    return true;
}

bool group_image_pending_next(const struct group_image *g, const struct pending_offset *at,
                              struct pending_offset *out)
{
    uint8_t key[PENDING_KEY_SIZE];
    const struct pmap_item *item =
        pmap_next(&g->pending, at != NULL ? pending_key(key, at) : BYTES_NULL, false);

    if (item == NULL)
        return false;
    *out = CONTAINER_OF(item, const struct pending_item, item)->pub;
    return true;
}

bool group_image_pending(const struct group_image *g, const struct pending_offset *like,
                         struct pending_offset *out)
{
    uint8_t key[PENDING_KEY_SIZE];
    const struct pmap_item *item = pmap_find(&g->pending, pending_key(key, like));

    if (item != NULL)
        *out = CONTAINER_OF(item, const struct pending_item, item)->pub;
    return item != NULL;
}

bool group_image_offset_is_pending(const struct group_image *g, const struct topic_partition *p)
{
    struct pending_offset first = {.place = *p};
    uint8_t key[PENDING_KEY_SIZE];
    const struct pmap_item *item = pmap_next(&g->pending, pending_key(key, &first), true);

    return item != NULL && memcmp(item->key.ptr, key, PENDING_KEY_SIZE - sizeof(uint64_t)) == 0;
}

static int64_t pending_bytes(const struct pmap_item *item)
{
    return PENDING_BYTES +
           CONTAINER_OF(item, const struct pending_item, item)->pub.value.metadata.len;
}

void group_table_put_pending(struct group_table *t, struct group_image *g,
                             const struct pending_offset *p)
{
    size_t size = (size_t)MAX(p->value.metadata.len, 0);
    struct pending_item *n = xcalloc(1, sizeof *n + size);
    const struct pmap_item *before;

    pmap_item_init(&n->item, &pending_type);
    n->item.key = pending_key(n->key, p);
    n->pub = *p;
    if (size > 0)
        memcpy(n->metadata, p->value.metadata.ptr, size);
    n->pub.value.metadata = (struct str){n->metadata, (int32_t)size};
    before = pmap_find(&g->pending, n->item.key);
    count(t, g, pending_bytes(&n->item) - (before != NULL ? pending_bytes(before) : 0));
    if (before == NULL) {
        struct producer_key_item *k = xmalloc(sizeof *k);

        pmap_item_init(&k->item, &pending_type);
        k->item.key = producer_key(k->key, p);
        pmap_put(&g->pending_by_producer, &k->item);
    }
    pmap_put(&g->pending, &n->item);
}

void group_table_remove_pending(struct group_table *t, struct group_image *g,
                                const struct pending_offset *p)
{
    uint8_t key[PENDING_KEY_SIZE];
    const struct pmap_item *item = pmap_find(&g->pending, pending_key(key, p));

    if (item == NULL)
        return;
    count(t, g, -pending_bytes(item));
    (void)pmap_remove(&g->pending, pending_key(key, p));
    (void)pmap_remove(&g->pending_by_producer, producer_key(key, p));
}

void group_table_supersede_pending(struct group_table *t, struct group_image *g,
                                   const struct topic_partition *p, uint64_t order)
{
    struct pending_offset at = {.place = *p};
    uint8_t key[PENDING_KEY_SIZE];

    if (g->pending.root == NULL)
        return;
    for (bool or_equal = true;; or_equal = false) {
        const struct pmap_item *item = pmap_next(&g->pending, pending_key(key, &at), or_equal);

        if (item == NULL || memcmp(item->key.ptr, key, PENDING_KEY_SIZE - sizeof(uint64_t)) != 0)
            return;
        at = CONTAINER_OF(item, const struct pending_item, item)->pub;
        if (at.order <= order)
            group_table_remove_pending(t, g, &at);
    }
}

void group_table_remove_if_empty(struct group_table *t, struct str id)
{
    const struct group_image *g = group_table_find(t, id);

    if (g != NULL)
        drop_if_empty(t, id, g);
}

/* ---- the whole ---- */

void group_table_init(struct group_table *t)
{
    *t = (struct group_table){.groups = {NULL}};
    for (int32_t i = 0; i < GROUP_SHARDS; i++)
        t->shards[i].node = -1;
}

struct group_table group_table_share(const struct group_table *t)
{
    struct group_table n = *t;

    n.groups = pmap_share(&t->groups);
    return n;
}

void group_table_drop(struct group_table *t)
{
    pmap_drop(&t->groups);
}
