#include "raft-meta/image/share_table.h"

#include <stdlib.h>
#include <string.h>

#include "raft-meta/image/image.h"

/* What these take in a snapshot at most. A topic also takes the length of its group's id. A
 * partition pays for the repetition of that id in the further records of a large topic. */
#define TOPIC_BYTES     64
#define PARTITION_BYTES 64
#define LOST_BYTES      48

#define ID_SIZE    ((int32_t)sizeof(struct uuid))
#define PLACE_SIZE (ID_SIZE + 4)

struct share_item {
    struct pmap_item item;
    struct share_image share;
    int32_t first_added; /* the same in all items of one group and topic */
    uint8_t key[PLACE_SIZE];
};

struct group_item {
    struct pmap_item item;
    struct pmap shares; /* never empty */
    struct pmap drops;  /* with the keys of `shares` */
    uint8_t key[];
};

struct drops_item {
    struct pmap_item item;
    struct share_drops drops;
    uint8_t key[PLACE_SIZE];
};

struct index_item {
    struct pmap_item item;
    uint8_t key[];
};

struct lost_item {
    struct pmap_item item;
    struct share_lost_epochs lost;
    uint8_t key[8];
};

/* ---- items ---- */

static void free_plain(struct pmap_item *item)
{
    free(item);
}

static void free_group(struct pmap_item *item)
{
    pmap_drop(&CONTAINER_OF(item, struct group_item, item)->shares);
    pmap_drop(&CONTAINER_OF(item, struct group_item, item)->drops);
    free(item);
}

static struct pmap_item *clone_group(const struct pmap_item *item);

static const struct pmap_item_type plain_type = {.free = free_plain};
static const struct pmap_item_type group_type = {.clone = clone_group, .free = free_group};

static struct pmap_item *new_group(struct bytes key, struct pmap shares)
{
    struct group_item *g = xcalloc(1, sizeof *g + (size_t)key.len);

    pmap_item_init(&g->item, &group_type);
    memcpy(g->key, key.ptr, (size_t)key.len);
    g->item.key = (struct bytes){g->key, key.len};
    g->shares = shares;
    return &g->item;
}

static struct pmap_item *clone_group(const struct pmap_item *item)
{
    const struct group_item *from = (const struct group_item *)item;
    struct pmap_item *clone = new_group(item->key, pmap_share(&from->shares));

    CONTAINER_OF(clone, struct group_item, item)->drops = pmap_share(&from->drops);
    return clone;
}

static struct pmap_item *new_index_item(const struct uuid *topic, struct str group)
{
    struct index_item *n = xcalloc(1, sizeof *n + ID_SIZE + (size_t)group.len);

    pmap_item_init(&n->item, &plain_type);
    memcpy(n->key, topic->b, ID_SIZE);
    memcpy(n->key + ID_SIZE, group.ptr, (size_t)group.len);
    n->item.key = (struct bytes){n->key, ID_SIZE + group.len};
    return &n->item;
}

static struct bytes group_key(struct str group)
{
    return (struct bytes){(const uint8_t *)group.ptr, group.len};
}

/* A negative partition gives a key that precedes all partitions of the topic. */
static struct bytes place_key(const struct topic_partition *place, uint8_t out[PLACE_SIZE])
{
    memcpy(out, place->topic.b, ID_SIZE);
    store_be32(out + ID_SIZE, (uint32_t)place->partition);
    return (struct bytes){out, place->partition < 0 ? ID_SIZE : PLACE_SIZE};
}

/* The first item whose key begins with the topic's id, or NULL. */
static struct pmap_item *first_of_topic(const struct pmap *m, const struct uuid *topic)
{
    struct pmap_item *item = pmap_next(m, (struct bytes){topic->b, ID_SIZE}, true);

    return item != NULL && memcmp(item->key.ptr, topic->b, ID_SIZE) == 0 ? item : NULL;
}

static const struct share_image *share_of(struct pmap_item *item)
{
    return item != NULL ? &CONTAINER_OF(item, struct share_item, item)->share : NULL;
}

/* ---- lookups ---- */

static const struct pmap *shares_of(const struct share_table *t, struct str group)
{
    static const struct pmap none = {0};
    struct pmap_item *item = group.len > 0 ? pmap_find(&t->groups, group_key(group)) : NULL;

    return item != NULL ? &CONTAINER_OF(item, struct group_item, item)->shares : &none;
}

const struct share_image *share_table_find(const struct share_table *t, struct str group,
                                           const struct topic_partition *place)
{
    uint8_t key[PLACE_SIZE];

    return share_of(pmap_find(shares_of(t, group), place_key(place, key)));
}

const struct share_image *share_table_next(const struct share_table *t, struct str group,
                                           const struct topic_partition *after)
{
    uint8_t key[PLACE_SIZE];

    return share_of(
        pmap_next(shares_of(t, group), after != NULL ? place_key(after, key) : BYTES_NULL, false));
}

struct str share_table_next_group(const struct share_table *t, struct str after)
{
    const struct pmap_item *item = pmap_next(&t->groups, group_key(after), false);

    return item != NULL ? (struct str){(const char *)item->key.ptr, item->key.len} : STR_NULL;
}

int32_t share_table_first_added(const struct share_table *t, struct str group,
                                const struct uuid *topic)
{
    struct pmap_item *item = first_of_topic(shares_of(t, group), topic);

    return item != NULL ? CONTAINER_OF(item, struct share_item, item)->first_added : -1;
}

const struct share_lost_epochs *share_table_lost(const struct share_table *t, int32_t rank)
{
    if (rank >= pmap_count(&t->lost))
        return NULL;
    return &CONTAINER_OF(pmap_at(&t->lost, rank), struct lost_item, item)->lost;
}

bool image_is_recently_recovered(const struct image *i)
{
    return share_table_start_ms(i) != INT64_MAX;
}

int64_t share_table_start_ms(const struct image *i)
{
    const struct share_recovery *r = &image_shares(i)->recovery;

    return image_time_ms(i) < r->until_ms ? r->base_ms : INT64_MAX;
}

static bool is_lost_epoch(const struct share_table *t, uint64_t state_epoch)
{
    const struct share_lost_epochs *lost;

    for (int32_t rank = 0; (lost = share_table_lost(t, rank)) != NULL; rank++) {
        if (lost->after < state_epoch && state_epoch < lost->before)
            return true;
    }
    return false;
}

enum share_standing share_table_standing(const struct image *i, struct str group,
                                         const struct topic_partition *place, uint64_t state_epoch)
{
    const struct share_table *t = image_shares(i);
    const struct share_image *share = share_table_find(t, group, place);
    const struct topic_image *topic = image_topic_by_id(i, &place->topic);

    if (share != NULL && share->state_epoch == state_epoch)
        return SHARE_STANDING_CURRENT;
    /* An operator's later reset wins over lost metadata. */
    if (share != NULL && share->was_reset && share->state_epoch > state_epoch)
        return SHARE_STANDING_OBSOLETE;
    if (state_epoch > image_index(i))
        return SHARE_STANDING_ORPHANED;
    if (topic == NULL || topic_partition(topic, place->partition) == NULL)
        return SHARE_STANDING_OBSOLETE;
    return is_lost_epoch(t, state_epoch) ? SHARE_STANDING_ORPHANED : SHARE_STANDING_OBSOLETE;
}

/* ---- drops ---- */

bool share_drops_are_valid(const struct share_drops *d)
{
    return d->count > 0 && d->first_offset >= 0 && d->first_offset <= d->last_offset &&
           d->last_offset < INT64_MAX && d->count - 1 <= d->last_offset - d->first_offset;
}

void share_drops_add(struct share_drops *d, const struct share_drops *added)
{
    if (d->count == 0) {
        *d = *added;
        return;
    }
    d->first_offset = MIN(d->first_offset, added->first_offset);
    d->last_offset = MAX(d->last_offset, added->last_offset);
    d->count += MIN(added->count, d->last_offset - d->first_offset + 1 - d->count);
}

static const struct pmap *drops_of(const struct share_table *t, struct str group)
{
    static const struct pmap none = {0};
    struct pmap_item *item =
        t->drops_count > 0 && group.len > 0 ? pmap_find(&t->groups, group_key(group)) : NULL;

    return item != NULL ? &CONTAINER_OF(item, struct group_item, item)->drops : &none;
}

struct share_drops share_table_drops(const struct share_table *t, struct str group,
                                     const struct topic_partition *place)
{
    uint8_t key[PLACE_SIZE];
    struct pmap_item *item = pmap_find(drops_of(t, group), place_key(place, key));

    return item != NULL ? CONTAINER_OF(item, struct drops_item, item)->drops
                        : (struct share_drops){0};
}

int64_t share_table_dropped(const struct share_table *t, struct str group)
{
    const struct pmap *drops = drops_of(t, group);
    int64_t sum = 0;

    for (int32_t rank = 0; rank < pmap_count(drops); rank++) {
        const struct drops_item *d = CONTAINER_OF(pmap_at(drops, rank), struct drops_item, item);

        sum += MIN(d->drops.count, INT64_MAX - sum);
    }
    return sum;
}

void share_table_put_drops(struct share_table *t, struct str group,
                           const struct topic_partition *place, struct share_drops drops)
{
    CHECK(share_table_find(t, group, place) != NULL);

    struct pmap *map =
        &CONTAINER_OF(pmap_modify(&t->groups, group_key(group)), struct group_item, item)->drops;
    const int32_t before = pmap_count(map);
    uint8_t key[PLACE_SIZE];

    if (drops.count > 0) {
        struct drops_item *n = xcalloc(1, sizeof *n);

        pmap_item_init(&n->item, &plain_type);
        n->item.key = place_key(place, n->key);
        n->drops = drops;
        pmap_put(map, &n->item);
    } else {
        (void)pmap_remove(map, place_key(place, key));
    }
    t->drops_count += pmap_count(map) - before;
    t->bytes += (int64_t)(pmap_count(map) - before) * SHARE_DROPS_BYTES;
}

/* ---- changes ---- */

struct share_table share_table_share(const struct share_table *t)
{
    return (struct share_table){.groups = pmap_share(&t->groups),
                                .by_topic = pmap_share(&t->by_topic),
                                .lost = pmap_share(&t->lost),
                                .recovery = t->recovery,
                                .count = t->count,
                                .drops_count = t->drops_count,
                                .bytes = t->bytes};
}

void share_table_drop(struct share_table *t)
{
    pmap_drop(&t->groups);
    pmap_drop(&t->by_topic);
    pmap_drop(&t->lost);
}

int64_t share_table_growth(const struct share_table *t, struct str group,
                           const struct topic_partition *place)
{
    if (share_table_first_added(t, group, &place->topic) < 0)
        return TOPIC_BYTES + group.len + PARTITION_BYTES;
    return share_table_find(t, group, place) == NULL ? PARTITION_BYTES : 0;
}

static struct pmap *edit_shares_of(struct share_table *t, struct str group)
{
    if (pmap_find(&t->groups, group_key(group)) == NULL)
        pmap_put(&t->groups, new_group(group_key(group), (struct pmap){0}));
    return &CONTAINER_OF(pmap_modify(&t->groups, group_key(group)), struct group_item, item)
                ->shares;
}

void share_table_put(struct share_table *t, struct str group, const struct share_image *share,
                     int32_t first_added)
{
    CHECK(group.len > 0 && share->place.partition >= 0 && first_added >= 0);

    const int32_t known = share_table_first_added(t, group, &share->place.topic);
    const int64_t growth = share_table_growth(t, group, &share->place);
    struct share_item *n = xcalloc(1, sizeof *n);

    pmap_item_init(&n->item, &plain_type);
    n->item.key = place_key(&share->place, n->key);
    n->share = *share;
    n->first_added = known >= 0 ? known : first_added;
    if (known < 0)
        pmap_put(&t->by_topic, new_index_item(&share->place.topic, group));
    t->count += growth > 0 ? 1 : 0;
    t->bytes += growth;
    pmap_put(edit_shares_of(t, group), &n->item);
}

static void remove_item(struct pmap *m, struct pmap_item *item)
{
    (void)pmap_remove(m, pmap_item_ref(item)->key); /* the reference keeps the key alive */
    pmap_item_unref(item);
}

void share_table_remove(struct share_table *t, struct str group, struct uuid topic)
{
    if (share_table_first_added(t, group, &topic) < 0)
        return;

    struct pmap_item *indexed = new_index_item(&topic, group);
    struct pmap *shares = edit_shares_of(t, group);

    for (struct pmap_item *item; (item = first_of_topic(shares, &topic)) != NULL;) {
        if (share_table_drops(t, group, &share_of(item)->place).count > 0)
            share_table_put_drops(t, group, &share_of(item)->place, (struct share_drops){0});
        remove_item(shares, item);
        t->count--;
        t->bytes -= PARTITION_BYTES;
    }
    t->bytes -= TOPIC_BYTES + group.len;
    if (pmap_count(shares) == 0)
        (void)pmap_remove(&t->groups, group_key(group));
    (void)pmap_remove(&t->by_topic, indexed->key); /* last, because `group` may point into it */
    pmap_item_unref(indexed);
}

void share_table_remove_group(struct share_table *t, struct str group)
{
    for (const struct share_image *share; (share = share_table_next(t, group, NULL)) != NULL;)
        share_table_remove(t, group, share->place.topic);
}

struct str share_table_next_group_of(const struct share_table *t, const struct uuid *topic,
                                     struct str after)
{
    struct pmap_item *last = new_index_item(topic, str_is_null(after) ? STR_EMPTY : after);
    const struct pmap_item *item = pmap_next(&t->by_topic, last->key, false);

    pmap_item_unref(last);
    if (item == NULL || memcmp(item->key.ptr, topic->b, ID_SIZE) != 0)
        return STR_NULL;
    return (struct str){(const char *)item->key.ptr + ID_SIZE, item->key.len - ID_SIZE};
}

void share_table_remove_topic(struct share_table *t, struct uuid topic)
{
    for (const struct pmap_item *item; (item = first_of_topic(&t->by_topic, &topic)) != NULL;) {
        const struct str group = {(const char *)item->key.ptr + ID_SIZE, item->key.len - ID_SIZE};

        share_table_remove(t, group, topic);
    }
}

void share_table_add_lost(struct share_table *t, struct share_lost_epochs lost)
{
    const int32_t count = pmap_count(&t->lost);
    struct lost_item *n = xcalloc(1, sizeof *n);

    pmap_item_init(&n->item, &plain_type);
    store_be64(n->key, lost.before);
    n->item.key = (struct bytes){n->key, sizeof n->key};
    n->lost = lost;
    pmap_put(&t->lost, &n->item);
    if (pmap_count(&t->lost) > SHARE_RECOVERIES_MAX)
        remove_item(&t->lost, pmap_at(&t->lost, 0));
    t->bytes += (int64_t)(pmap_count(&t->lost) - count) * LOST_BYTES;
}
