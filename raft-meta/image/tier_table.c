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
    struct tier_pin pins[];
};

/* Its key is the folder in `folders`, and both ids in `loans`. */
struct folder_item {
    struct pmap_item item;
    struct uuid ids[2]; /* of the folder and of the topic */
};

struct chunk_item {
    struct pmap_item item;
    uint8_t key[CHUNK_KEY_SIZE];
    int32_t count;
    struct tier_partition states[];
};

struct suspects_item {
    struct pmap_item item;
    uint8_t key[CHUNK_KEY_SIZE];
    struct tier_suspects suspects;
};

struct retired_item {
    struct pmap_item item;
    struct tier_retired retired;
    uint64_t swept_generations[]; /* the topic's name follows them */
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

static struct bytes loan_key(const struct uuid ids[2])
{
    return (struct bytes){(const uint8_t *)ids, 2 * ID_SIZE};
}

static struct pmap_item *next_item(const struct pmap *m, const struct uuid *after)
{
    return pmap_next(m, after != NULL ? id_key(after) : BYTES_NULL, false);
}

static struct bytes numbered_key(const struct uuid *topic_id, int32_t number,
                                 uint8_t out[CHUNK_KEY_SIZE])
{
    memcpy(out, topic_id->b, ID_SIZE);
    store_be32(out + ID_SIZE, (uint32_t)number);
    return (struct bytes){out, CHUNK_KEY_SIZE};
}

static struct bytes chunk_key(const struct uuid *topic_id, int32_t partition,
                              uint8_t out[CHUNK_KEY_SIZE])
{
    return numbered_key(topic_id, (int32_t)((uint32_t)partition / PARTITIONS_PER_CHUNK), out);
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

static const struct uuid *ids_of(struct pmap_item *item)
{
    return CONTAINER_OF(item, struct folder_item, item)->ids;
}

const struct tier_suspects *tier_table_suspects(const struct tier_table *t,
                                                const struct uuid *topic_id, int32_t partition)
{
    uint8_t key[CHUNK_KEY_SIZE];
    struct pmap_item *item = pmap_find(&t->suspects, numbered_key(topic_id, partition, key));

    return item != NULL ? &CONTAINER_OF(item, struct suspects_item, item)->suspects : NULL;
}

const struct tier_topic *tier_table_user(const struct tier_table *t, const struct uuid *folder)
{
    struct pmap_item *item = pmap_find(&t->folders, id_key(folder));

    return item != NULL ? tier_table_topic(t, &ids_of(item)[1]) : NULL;
}

int32_t tier_table_user_count(const struct tier_table *t)
{
    return pmap_count(&t->folders);
}

const struct tier_topic *tier_table_borrower_next(const struct tier_table *t,
                                                  const struct uuid *folder,
                                                  const struct tier_topic *after)
{
    const struct uuid ids[2] = {*folder, after != NULL ? after->topic_id : (struct uuid){{0}}};
    struct pmap_item *item = pmap_next(&t->loans, loan_key(ids), after == NULL);

    return item != NULL && uuid_eq(&ids_of(item)[0], folder) ? tier_table_topic(t, &ids_of(item)[1])
                                                             : NULL;
}

const struct tier_topic *tier_table_claimant(const struct tier_table *t, const struct uuid *folder)
{
    const struct tier_topic *b = tier_table_borrower_next(t, folder, NULL);

    while (b != NULL && b->tenure != TIER_BORROWS_UNTIL_CLAIM)
        b = tier_table_borrower_next(t, folder, b);
    return b;
}

bool tier_table_only_borrows(const struct tier_table *t)
{
    return pmap_count(&t->loans) > 0 && pmap_count(&t->folders) + pmap_count(&t->retired) == 0;
}

uint64_t tier_table_swept_generation(const struct tier_table *t, const struct uuid *folder,
                                     int32_t partition)
{
    const struct tier_topic *user = tier_table_user(t, folder);
    const struct tier_retired *r = tier_table_retired(t, folder);

    if (user != NULL)
        return tier_table_partition(t, &user->topic_id, partition).swept_generation;
    return r != NULL && r->swept_generations != NULL && partition < r->partition_count
               ? r->swept_generations[partition]
               : 0;
}

int32_t tier_topic_pins(const struct tier_topic *t, int32_t partition,
                        const struct tier_pin **first)
{
    int32_t low = 0, high = t->pin_count;

    while (low < high) {
        int32_t middle = low + (high - low) / 2;

        if (t->pins[middle].partition < partition)
            low = middle + 1;
        else
            high = middle;
    }
    while (high < t->pin_count && t->pins[high].partition == partition)
        high++;
    *first = t->pins + low;
    return high - low;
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

bool tier_table_shares_states(const struct tier_table *a, const struct tier_table *b)
{
    return a->chunks.root == b->chunks.root;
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
                               .loans = pmap_share(&t->loans),
                               .chunks = pmap_share(&t->chunks),
                               .retired = pmap_share(&t->retired),
                               .suspects = pmap_share(&t->suspects),
                               .owner = t->owner,
                               .bytes = t->bytes};
}

void tier_table_drop(struct tier_table *t)
{
    pmap_drop(&t->topics);
    pmap_drop(&t->folders);
    pmap_drop(&t->loans);
    pmap_drop(&t->chunks);
    pmap_drop(&t->retired);
    pmap_drop(&t->suspects);
}

static void put_topic(struct tier_table *t, const struct tier_topic *topic, int32_t partition_count)
{
    struct topic_item *n = xcalloc(1, sizeof *n + (size_t)topic->pin_count * sizeof *n->pins);

    pmap_item_init(&n->item, &item_type);
    for (int32_t k = 0; k < topic->pin_count; k++)
        n->pins[k] = topic->pins[k];
    n->topic = *topic;
    n->topic.pins = n->pins;
    n->partition_count = partition_count;
    n->item.key = id_key(&n->topic.topic_id);
    pmap_put(&t->topics, &n->item);
}

static int64_t usage_of(const struct tier_topic *topic, int32_t partition_count)
{
    return usage_of_tiered_topic(partition_count) + (int64_t)topic->pin_count * TIER_PIN_BYTES;
}

static void enter_folder(struct tier_table *t, const struct tier_topic *topic)
{
    const bool borrows = tier_topic_borrows(topic);

    CHECK(borrows || !tier_table_uses_folder(t, &topic->folder));
    CHECK(borrows || tier_table_retired(t, &topic->folder) == NULL); /* TS8: it would be emptied */

    struct folder_item *n = xcalloc(1, sizeof *n);

    pmap_item_init(&n->item, &item_type);
    n->ids[0] = topic->folder;
    n->ids[1] = topic->topic_id;
    n->item.key = borrows ? loan_key(n->ids) : id_key(&n->ids[0]);
    pmap_put(borrows ? &t->loans : &t->folders, &n->item);
}

static void leave_folder(struct tier_table *t, const struct tier_topic *topic)
{
    const struct uuid ids[2] = {topic->folder, topic->topic_id};

    if (tier_topic_borrows(topic))
        (void)pmap_remove(&t->loans, loan_key(ids));
    else
        (void)pmap_remove(&t->folders, id_key(&ids[0]));
}

void tier_table_add_topic(struct tier_table *t, const struct tier_topic *topic,
                          int32_t partition_count)
{
    CHECK(find_topic(t, &topic->topic_id) == NULL);
    enter_folder(t, topic);
    put_topic(t, topic, partition_count);
    t->bytes += usage_of(topic, partition_count);
}

void tier_table_end_loan(struct tier_table *t, struct uuid topic_id)
{
    const struct topic_item *old = find_topic(t, &topic_id);

    CHECK(old != NULL && tier_topic_borrows(&old->topic) && old->topic.pin_count == 0);

    const struct tier_topic owner = {.topic_id = topic_id, .folder = old->topic.folder};

    leave_folder(t, &old->topic);
    enter_folder(t, &owner);
    put_topic(t, &owner, old->partition_count);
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

static void remove_suspects(struct tier_table *t, const struct uuid *topic_id, int32_t partition)
{
    uint8_t key[CHUNK_KEY_SIZE];

    if (pmap_remove(&t->suspects, numbered_key(topic_id, partition, key)))
        t->bytes -= TIER_SUSPECTS_BYTES;
}

void tier_table_put_suspects(struct tier_table *t, const struct uuid *topic_id, int32_t partition,
                             const struct tier_suspects *suspects)
{
    remove_suspects(t, topic_id, partition);
    if (suspects->count == 0)
        return;

    struct suspects_item *n = xcalloc(1, sizeof *n);

    pmap_item_init(&n->item, &item_type);
    n->item.key = numbered_key(topic_id, partition, n->key);
    n->suspects = *suspects;
    t->bytes += TIER_SUSPECTS_BYTES;
    pmap_put(&t->suspects, &n->item);
}

void tier_table_remove_topic(struct tier_table *t, struct uuid topic_id)
{
    const struct topic_item *old = find_topic(t, &topic_id);
    uint8_t key[CHUNK_KEY_SIZE];

    CHECK(old != NULL);
    for (int32_t p = 0; p < old->partition_count; p += PARTITIONS_PER_CHUNK)
        (void)pmap_remove(&t->chunks, chunk_key(&topic_id, p, key));
    for (int32_t p = 0; p < old->partition_count && pmap_count(&t->suspects) > 0; p++)
        remove_suspects(t, &topic_id, p);
    t->bytes -= usage_of(&old->topic, old->partition_count);
    leave_folder(t, &old->topic);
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

static size_t swept_count(const struct tier_retired *r)
{
    return r->swept_generations != NULL ? (size_t)r->partition_count : 0;
}

/* `r` may be NULL. */
static int64_t usage_of_retired(const struct tier_retired *r)
{
    return r != NULL ? TIER_FOLDER_BYTES + TIER_SWEPT_BYTES * (int64_t)swept_count(r) : 0;
}

void tier_table_put_retired(struct tier_table *t, const struct tier_retired *retired)
{
    CHECK(retired->topic.len > 0 && !tier_table_uses_folder(t, &retired->folder));

    const size_t count = swept_count(retired), size = count * sizeof(uint64_t);
    struct retired_item *n = xcalloc(1, sizeof *n + size + (size_t)retired->topic.len);

    pmap_item_init(&n->item, &item_type);
    n->retired = *retired;
    if (count > 0)
        n->retired.swept_generations =
            memcpy(n->swept_generations, retired->swept_generations, size);
    n->retired.topic.ptr =
        memcpy(n->swept_generations + count, retired->topic.ptr, (size_t)retired->topic.len);
    n->item.key = id_key(&n->retired.folder);
    t->bytes +=
        usage_of_retired(retired) - usage_of_retired(tier_table_retired(t, &retired->folder));
    pmap_put(&t->retired, &n->item);
}

void tier_table_remove_retired(struct tier_table *t, struct uuid folder)
{
    t->bytes -= usage_of_retired(tier_table_retired(t, &folder));
    (void)pmap_remove(&t->retired, id_key(&folder));
}
