#include "raft-meta/image/deleted_topics.h"

#include <stdlib.h>

struct deleted_item {
    struct pmap_item item; /* its key is `id` or `age` */
    struct uuid id;
    uint8_t age[8];
};

static void item_free(struct pmap_item *item)
{
    free(item);
}

static const struct pmap_item_type item_type = {.free = item_free};

static struct bytes id_key(const struct uuid *id)
{
    return (struct bytes){id->b, sizeof id->b};
}

static struct deleted_item *item_new(const struct uuid *id)
{
    struct deleted_item *n = xcalloc(1, sizeof *n);

    pmap_item_init(&n->item, &item_type);
    n->id = *id;
    n->item.key = id_key(&n->id);
    return n;
}

struct deleted_topics deleted_topics_share(const struct deleted_topics *d)
{
    return (struct deleted_topics){pmap_share(&d->by_id), pmap_share(&d->by_age), d->added};
}

void deleted_topics_drop(struct deleted_topics *d)
{
    pmap_drop(&d->by_id);
    pmap_drop(&d->by_age);
}

bool deleted_topics_has(const struct deleted_topics *d, const struct uuid *id)
{
    return pmap_find(&d->by_id, id_key(id)) != NULL;
}

int32_t deleted_topics_count(const struct deleted_topics *d)
{
    return pmap_count(&d->by_age);
}

const struct uuid *deleted_topics_at(const struct deleted_topics *d, int32_t rank)
{
    return &CONTAINER_OF(pmap_at(&d->by_age, rank), struct deleted_item, item)->id;
}

void deleted_topics_add(struct deleted_topics *d, const struct uuid *id)
{
    if (deleted_topics_has(d, id))
        return;
    if (deleted_topics_count(d) == DELETED_TOPICS_MAX) {
        uint8_t oldest[8];

        store_be64(oldest, d->added - DELETED_TOPICS_MAX);
        (void)pmap_remove(&d->by_id, id_key(deleted_topics_at(d, 0)));
        (void)pmap_remove(&d->by_age, (struct bytes){oldest, sizeof oldest});
    }

    struct deleted_item *aged = item_new(id);

    store_be64(aged->age, d->added++);
    aged->item.key = (struct bytes){aged->age, sizeof aged->age};
    pmap_put(&d->by_age, &aged->item);
    pmap_put(&d->by_id, &item_new(id)->item);
}
