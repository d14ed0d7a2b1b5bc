#include "raft-meta/image/tier_table.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "protocol/base/hmap.h"
#include "raft-meta/image/image.h"
#include "raft-meta/image/tier_table_edit.h"

/* A change copies one chunk. A chunk ends with its last partition that a command has named. */
#define PARTITIONS_PER_CHUNK 32
#define ID_SIZE              ((int32_t)sizeof(struct uuid))
#define CHUNK_KEY_SIZE       (ID_SIZE + 4)

struct topic_item {
    struct pmap_item item;
    struct tier_topic topic;
    int32_t partition_count;
};

struct folder_item {
    struct pmap_item item;
    struct uuid folder;
};

struct chunk_item {
    struct pmap_item item;
    uint8_t key[CHUNK_KEY_SIZE];
    int32_t count;
    struct tier_partition states[];
};

struct retired_item {
    struct pmap_item item;
    struct tier_retired retired;
    char name[];
};

static const struct tier_partition untouched = {.end_epoch = -1};

/* ---- items ---- */

static void free_item(struct pmap_item *item)
{
    free(item);
}

static const struct pmap_item_type item_type = {.free = free_item};

static struct bytes id_key(const struct uuid *id)
{
    return (struct bytes){id->b, ID_SIZE};
}

static struct pmap_item *next_item(const struct pmap *m, const struct uuid *after)
{
    return pmap_next(m, after != NULL ? id_key(after) : BYTES_NULL, false);
}

static struct bytes chunk_key(const struct uuid *topic_id, int32_t partition,
                              uint8_t out[CHUNK_KEY_SIZE])
{
    memcpy(out, topic_id->b, ID_SIZE);
    store_be32(out + ID_SIZE, (uint32_t)partition / PARTITIONS_PER_CHUNK);
    return (struct bytes){out, CHUNK_KEY_SIZE};
}

static const struct topic_item *find_topic(const struct tier_table *t, const struct uuid *topic_id)
{
    struct pmap_item *item = pmap_find(&t->topics, id_key(topic_id));

    return item != NULL ? CONTAINER_OF(item, struct topic_item, item) : NULL;
}

static const struct chunk_item *find_chunk(const struct tier_table *t, const struct uuid *topic_id,
                                           int32_t partition)
{
    uint8_t key[CHUNK_KEY_SIZE];
    struct pmap_item *item = pmap_find(&t->chunks, chunk_key(topic_id, partition, key));

    return item != NULL ? CONTAINER_OF(item, struct chunk_item, item) : NULL;
}

static const struct tier_topic *topic_of(struct pmap_item *item)
{
    return item != NULL ? &CONTAINER_OF(item, struct topic_item, item)->topic : NULL;
}

static const struct tier_retired *retired_of(struct pmap_item *item)
{
    return item != NULL ? &CONTAINER_OF(item, struct retired_item, item)->retired : NULL;
}

/* ---- lookups ---- */

const struct tier_topic *tier_table_topic(const struct tier_table *t, const struct uuid *topic_id)
{
    return topic_of(pmap_find(&t->topics, id_key(topic_id)));
}

const struct tier_topic *tier_table_topic_next(const struct tier_table *t,
                                               const struct uuid *after_id)
{
    return topic_of(next_item(&t->topics, after_id));
}

int32_t tier_table_topic_count(const struct tier_table *t)
{
    return pmap_count(&t->topics);
}

struct tier_partition tier_table_partition(const struct tier_table *t, const struct uuid *topic_id,
                                           int32_t partition)
{
    const struct chunk_item *c = partition >= 0 ? find_chunk(t, topic_id, partition) : NULL;
    const int32_t at = partition % PARTITIONS_PER_CHUNK;

    return c != NULL && at < c->count ? c->states[at] : untouched;
}

bool tier_table_uses_folder(const struct tier_table *t, const struct uuid *folder)
{
    return pmap_find(&t->folders, id_key(folder)) != NULL;
}

const struct tier_retired *tier_table_retired(const struct tier_table *t, const struct uuid *folder)
{
    return retired_of(pmap_find(&t->retired, id_key(folder)));
}

const struct tier_retired *tier_table_retired_next(const struct tier_table *t,
                                                   const struct uuid *after)
{
    return retired_of(next_item(&t->retired, after));
}

struct tier_owner tier_table_owner(const struct tier_table *t)
{
    return t->owner;
}

static uint64_t add_text(uint64_t sum, struct str text)
{
    return text.len > 0 ? hash_bytes(sum, text.ptr, (size_t)text.len) : hash_bytes(sum + 1, "", 0);
}

static uint64_t add_configs(uint64_t sum, const struct image *i, enum config_resource type,
                            struct str name)
{
    const struct config_entry *entries;
    int32_t count;

    (void)image_config_entries(i, type, name, &entries, &count);
    for (int32_t k = 0; k < count; k++)
        sum = add_text(add_text(sum, entries[k].key), entries[k].value);
    return add_text(sum, STR_EMPTY); /* so that a key that moves to another resource counts */
}

uint64_t tier_configs_sum(const struct image *i, struct str topic, int32_t node_id)
{
    char node[12];
    uint64_t sum = add_configs(0, i, CONFIG_TOPIC, topic);

    (void)snprintf(node, sizeof node, "%d", node_id);
    sum = add_configs(sum, i, CONFIG_BROKER, str_from(node));
    return add_configs(sum, i, CONFIG_BROKER, STR_EMPTY);
}

/* ---- changes ---- */

struct tier_table tier_table_share(const struct tier_table *t)
{
    return (struct tier_table){.topics = pmap_share(&t->topics),
                               .folders = pmap_share(&t->folders),
                               .chunks = pmap_share(&t->chunks),
                               .retired = pmap_share(&t->retired),
                               .owner = t->owner,
                               .bytes = t->bytes};
}

void tier_table_drop(struct tier_table *t)
{
    pmap_drop(&t->topics);
    pmap_drop(&t->folders);
    pmap_drop(&t->chunks);
    pmap_drop(&t->retired);
}

static void put_topic(struct tier_table *t, const struct tier_topic *topic, int32_t partition_count)
{
    struct topic_item *n = xcalloc(1, sizeof *n);

    pmap_item_init(&n->item, &item_type);
    n->topic = *topic;
    n->partition_count = partition_count;
    n->item.key = id_key(&n->topic.topic_id);
    pmap_put(&t->topics, &n->item);
}

void tier_table_add_topic(struct tier_table *t, const struct tier_topic *topic,
                          int32_t partition_count)
{
    CHECK(find_topic(t, &topic->topic_id) == NULL);
    CHECK(!tier_table_uses_folder(t, &topic->folder));
    CHECK(tier_table_retired(t, &topic->folder) == NULL); /* TS8: it would be emptied */

    struct folder_item *n = xcalloc(1, sizeof *n);

    pmap_item_init(&n->item, &item_type);
    n->folder = topic->folder;
    n->item.key = id_key(&n->folder);
    pmap_put(&t->folders, &n->item);
    put_topic(t, topic, partition_count);
    t->bytes += usage_of_tiered_topic(partition_count);
}

void tier_table_grow_topic(struct tier_table *t, const struct uuid *topic_id,
                           int32_t partition_count)
{
    const struct topic_item *old = find_topic(t, topic_id);

    if (old == NULL)
        return;
    t->bytes +=
        usage_of_tiered_topic(partition_count) - usage_of_tiered_topic(old->partition_count);
    put_topic(t, &old->topic, partition_count);
}

void tier_table_remove_topic(struct tier_table *t, struct uuid topic_id)
{
    const struct topic_item *old = find_topic(t, &topic_id);
    uint8_t key[CHUNK_KEY_SIZE];

    CHECK(old != NULL);
    for (int32_t p = 0; p < old->partition_count; p += PARTITIONS_PER_CHUNK)
        (void)pmap_remove(&t->chunks, chunk_key(&topic_id, p, key));
    t->bytes -= usage_of_tiered_topic(old->partition_count);
    (void)pmap_remove(&t->folders, id_key(&old->topic.folder));
    (void)pmap_remove(&t->topics, id_key(&topic_id));
}

void tier_table_put_partition(struct tier_table *t, const struct uuid *topic_id, int32_t partition,
                              const struct tier_partition *state)
{
    const struct topic_item *topic = find_topic(t, topic_id);

    CHECK(topic != NULL && partition >= 0 && partition < topic->partition_count);

    const struct chunk_item *old = find_chunk(t, topic_id, partition);
    const int32_t at = partition % PARTITIONS_PER_CHUNK, old_count = old != NULL ? old->count : 0;
    const int32_t count = MAX(old_count, at + 1);
    struct chunk_item *n = xcalloc(1, sizeof *n + (size_t)count * sizeof *n->states);

    pmap_item_init(&n->item, &item_type);
    n->item.key = chunk_key(topic_id, partition, n->key);
    n->count = count;
    for (int32_t k = 0; k < count; k++)
        n->states[k] = k < old_count ? old->states[k] : untouched;
    n->states[at] = *state;
    pmap_put(&t->chunks, &n->item);
}

void tier_table_put_retired(struct tier_table *t, const struct tier_retired *retired)
{
    CHECK(retired->topic.len > 0 && !tier_table_uses_folder(t, &retired->folder));

    struct retired_item *n = xcalloc(1, sizeof *n + (size_t)retired->topic.len);

    pmap_item_init(&n->item, &item_type);
    memcpy(n->name, retired->topic.ptr, (size_t)retired->topic.len);
    n->retired = *retired;
    n->retired.topic.ptr = n->name;
    n->item.key = id_key(&n->retired.folder);
    if (tier_table_retired(t, &retired->folder) == NULL)
        t->bytes += TIER_FOLDER_BYTES;
    pmap_put(&t->retired, &n->item);
}

void tier_table_remove_retired(struct tier_table *t, struct uuid folder)
{
    if (pmap_remove(&t->retired, id_key(&folder)))
        t->bytes -= TIER_FOLDER_BYTES;
}
