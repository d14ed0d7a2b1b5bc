#include "raft-meta/image/kept_table.h"

#include <stdlib.h>
#include <string.h>

#define ID_SIZE         ((int32_t)sizeof(struct uuid))
#define EXPIRY_KEY_SIZE (8 + ID_SIZE)
#define PURGED_ID_BYTES 24

/* Each item is one allocation. What its value points to follows it. */
struct item {
    struct pmap_item item;
    union {
        struct kept_topic topic;
        struct topic_origin origin;
        struct topic_purges purges;
        uint8_t expiry_key[EXPIRY_KEY_SIZE];
    };
    int64_t rest[];
};

static void free_item(struct pmap_item *item)
{
    free(item);
}

static const struct pmap_item_type item_type = {.free = free_item};

static struct item *item_new(size_t rest_bytes)
{
    struct item *n = xcalloc(1, sizeof *n + rest_bytes);

    pmap_item_init(&n->item, &item_type);
    return n;
}

/* Returns where the copy is, and moves `*at` past it. */
static const void *copy_to(uint8_t **at, const void *bytes, size_t size)
{
    const void *copy = size > 0 ? memcpy(*at, bytes, size) : *at;

    *at += size;
    return copy;
}

static struct bytes id_key(const struct uuid *id)
{
    return id != NULL ? (struct bytes){id->b, ID_SIZE} : BYTES_NULL;
}

static struct bytes expiry_key(const struct kept_topic *topic, uint8_t out[EXPIRY_KEY_SIZE])
{
    store_be64(out, (uint64_t)topic->expires_ms);
    memcpy(out + 8, topic->id.b, ID_SIZE);
    return (struct bytes){out, EXPIRY_KEY_SIZE};
}

static const struct kept_topic *topic_of(struct pmap_item *item)
{
    return item != NULL ? &CONTAINER_OF(item, struct item, item)->topic : NULL;
}

static const struct topic_origin *origin_of(struct pmap_item *item)
{
    return item != NULL ? &CONTAINER_OF(item, struct item, item)->origin : NULL;
}

static const struct topic_purges *purges_of(struct pmap_item *item)
{
    return item != NULL ? &CONTAINER_OF(item, struct item, item)->purges : NULL;
}

static int64_t usage_of_purges(const struct topic_purges *p)
{
    return 48 + INT64_C(20) * p->partition_count + INT64_C(28) * p->floor_count;
}

/* ---- reading ---- */

const struct kept_topic *kept_table_topic(const struct kept_table *t, const struct uuid *id)
{
    return topic_of(pmap_find(&t->topics, id_key(id)));
}

const struct kept_topic *kept_table_topic_next(const struct kept_table *t, const struct uuid *after)
{
    return topic_of(pmap_next(&t->topics, id_key(after), false));
}

const struct kept_topic *kept_table_topic_by_expiry(const struct kept_table *t, int32_t rank)
{
    if (rank >= pmap_count(&t->by_expiry))
        return NULL;

    const uint8_t *id = pmap_at(&t->by_expiry, rank)->key.ptr + 8;

    return topic_of(pmap_find(&t->topics, (struct bytes){id, ID_SIZE}));
}

const struct topic_origin *kept_table_origin(const struct kept_table *t, const struct uuid *id)
{
    return origin_of(pmap_find(&t->origins, id_key(id)));
}

const struct topic_origin *kept_table_origin_next(const struct kept_table *t,
                                                  const struct uuid *after)
{
    return origin_of(pmap_next(&t->origins, id_key(after), false));
}

const struct topic_purges *kept_table_purges_next(const struct kept_table *t,
                                                  const struct uuid *after)
{
    return purges_of(pmap_next(&t->purges, id_key(after), false));
}

struct topic_purges kept_table_purges(const struct kept_table *t, const struct uuid *id)
{
    const struct topic_purges *p = purges_of(pmap_find(&t->purges, id_key(id)));

    return p != NULL ? *p : (struct topic_purges){.id = *id};
}

struct purge_floor kept_table_floor(const struct kept_table *t, const struct uuid *id,
                                    int32_t partition)
{
    const struct topic_purges p = kept_table_purges(t, id);

    return partition >= 0 && partition < p.floor_count ? p.floors[partition]
                                                       : (struct purge_floor){{{0, 0}}};
}

int32_t kept_table_purge_count(const struct kept_table *t, const struct uuid *id)
{
    return kept_table_purges(t, id).count;
}

struct purged_partition kept_table_purged(const struct kept_table *t, const struct uuid *folder,
                                          int32_t partition)
{
    const struct topic_purges *p = purges_of(pmap_find(&t->purges, id_key(folder)));

    return p != NULL && partition < p->partition_count ? p->partitions[partition]
                                                       : (struct purged_partition){0, 0};
}

bool kept_table_same(const struct kept_table *a, const struct kept_table *b)
{
    return a->topics.root == b->topics.root && a->purges.root == b->purges.root &&
           a->purged.by_age.root == b->purged.by_age.root;
}

int64_t kept_table_bounded_bytes(const struct kept_table *t)
{
    return t->kept_bytes + (int64_t)PURGED_ID_BYTES * deleted_topics_count(&t->purged);
}

bool kept_can_be_copied(const struct image *i, const struct uuid *source)
{
    return image_topic_by_id(i, source) != NULL || kept_table_topic(image_kept(i), source) != NULL;
}

bool kept_is_copy(const struct image *i, const struct uuid *id)
{
    const struct topic_origin *origin = kept_table_origin(image_kept(i), id);

    return origin != NULL && origin->is_copy;
}

/* The first leader's report is the partition's first loss (Q48), and the last loss always stays. */
const struct topic_origin *kept_pending_origin(const struct image *i, const struct topic_image *t,
                                               int32_t partition)
{
    const struct topic_origin *origin = kept_table_origin(image_kept(i), &t->id);
    bool is_pending = origin != NULL && partition < origin->partition_count &&
                      topic_partition(t, partition)->loss_count == 0;

    return is_pending ? origin : NULL;
}

/* ---- changing ---- */

struct kept_table kept_table_share(const struct kept_table *t)
{
    struct kept_table n = *t;

    n.topics = pmap_share(&t->topics);
    n.by_expiry = pmap_share(&t->by_expiry);
    n.origins = pmap_share(&t->origins);
    n.purges = pmap_share(&t->purges);
    n.purged = deleted_topics_share(&t->purged);
    return n;
}

void kept_table_drop(struct kept_table *t)
{
    pmap_drop(&t->topics);
    pmap_drop(&t->by_expiry);
    pmap_drop(&t->origins);
    pmap_drop(&t->purges);
    deleted_topics_drop(&t->purged);
}

/* `sign` is 1 for a topic that is added, and -1 for one that is removed. */
static void count_topic(struct kept_table *t, const struct kept_topic *topic, int64_t sign)
{
    t->partition_count += sign * topic->partition_count;
    t->kept_bytes += sign * usage_of_kept_topic(topic);
    t->awaited_count += sign * topic->awaited_count;
    if (topic->contents != KEPT_CONTENTS_UNKNOWN)
        return;
    t->unknown.topic_count += sign;
    t->unknown.partition_count += sign * topic->partition_count;
    t->unknown.bytes += sign * usage_of_kept_topic(topic);
}

void kept_table_put_topic(struct kept_table *t, const struct kept_topic *topic)
{
    size_t size = topic->complete_count * sizeof *topic->complete;
    size_t reporters_size = (size_t)topic->partition_count * sizeof *topic->reporters;
    size_t epochs_size = (size_t)topic->partition_count * sizeof *topic->leader_epochs;
    struct item *n = item_new(size + reporters_size + epochs_size + (size_t)topic->name.len +
                              (size_t)topic->state.len);
    struct item *index = item_new(0);
    uint8_t *at = (uint8_t *)n->rest;

    n->topic = *topic;
    n->topic.complete = copy_to(&at, topic->complete, size);
    n->topic.reporters = copy_to(&at, topic->reporters, reporters_size);
    n->topic.leader_epochs = copy_to(&at, topic->leader_epochs, epochs_size);
    n->topic.name.ptr = copy_to(&at, topic->name.ptr, (size_t)topic->name.len);
    n->topic.state.ptr = copy_to(&at, topic->state.ptr, (size_t)topic->state.len);
    n->item.key = id_key(&n->topic.id);
    index->item.key = expiry_key(topic, index->expiry_key);
    kept_table_remove_topic(t, topic->id); /* `topic` may point into what this frees */
    count_topic(t, &n->topic, 1);
    pmap_put(&t->topics, &n->item);
    pmap_put(&t->by_expiry, &index->item);
}

void kept_table_remove_topic(struct kept_table *t, struct uuid id)
{
    const struct kept_topic *topic = kept_table_topic(t, &id);
    uint8_t key[EXPIRY_KEY_SIZE];

    if (topic == NULL)
        return;
    count_topic(t, topic, -1);
    (void)pmap_remove(&t->by_expiry, expiry_key(topic, key));
    (void)pmap_remove(&t->topics, id_key(&id));
}

void kept_table_put_origin(struct kept_table *t, const struct topic_origin *origin)
{
    size_t size = (size_t)origin->partition_count * sizeof *origin->partitions;
    struct item *n = item_new(size + (size_t)origin->source_name.len);
    uint8_t *at = (uint8_t *)n->rest;

    n->origin = *origin;
    n->origin.partitions = copy_to(&at, origin->partitions, size);
    n->origin.source_name.ptr =
        copy_to(&at, origin->source_name.ptr, (size_t)origin->source_name.len);
    n->item.key = id_key(&n->origin.id);
    kept_table_remove_origin(t, origin->id);
    t->topic_bytes += usage_of_origin(n->origin.partition_count, n->origin.lineage.count > 0);
    pmap_put(&t->origins, &n->item);
}

void kept_table_remove_origin(struct kept_table *t, struct uuid id)
{
    const struct topic_origin *origin = kept_table_origin(t, &id);

    if (origin == NULL)
        return;
    t->topic_bytes -= usage_of_origin(origin->partition_count, origin->lineage.count > 0);
    (void)pmap_remove(&t->origins, id_key(&id));
}

void kept_table_put_purges(struct kept_table *t, const struct topic_purges *purges)
{
    size_t size = (size_t)purges->partition_count * sizeof *purges->partitions;
    size_t floors_size = (size_t)purges->floor_count * sizeof *purges->floors;
    struct item *n = item_new(size + floors_size);
    uint8_t *at = (uint8_t *)n->rest;

    n->purges = *purges;
    n->purges.partitions = copy_to(&at, purges->partitions, size);
    n->purges.floors = copy_to(&at, purges->floors, floors_size);
    n->item.key = id_key(&n->purges.id);
    kept_table_remove_purges(t, purges->id);
    t->topic_bytes += usage_of_purges(&n->purges);
    pmap_put(&t->purges, &n->item);
}

void kept_table_remove_purges(struct kept_table *t, struct uuid id)
{
    const struct topic_purges *purges = purges_of(pmap_find(&t->purges, id_key(&id)));

    if (purges == NULL)
        return;
    t->topic_bytes -= usage_of_purges(purges);
    (void)pmap_remove(&t->purges, id_key(&id));
}
