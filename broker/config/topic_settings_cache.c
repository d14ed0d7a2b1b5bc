#include "broker/config/topic_settings_cache.h"

#include <stdlib.h>

#include "protocol/base/hmap.h"

struct entry {
    struct hmap_node node;
    struct uuid topic_id;
    uint64_t configs_index; /* 0: none */
    struct topic_settings settings;
    void *notes;
};

struct topic_settings_cache {
    const struct config *config;
    struct hmap entries;
};

struct topic_settings_cache *topic_settings_cache_new(const struct config *config, uint64_t seed)
{
    struct topic_settings_cache *c = xcalloc(1, sizeof *c);

    c->config = config;
    hmap_init(&c->entries, seed);
    return c;
}

static void forget_all(struct topic_settings_cache *c)
{
    struct hmap_node *n;

    while ((n = hmap_pop(&c->entries)) != NULL) {
        struct entry *e = CONTAINER_OF(n, struct entry, node);

        free(e->notes);
        free(e);
    }
}

void topic_settings_cache_free(struct topic_settings_cache *c)
{
    if (c == NULL)
        return;
    forget_all(c);
    hmap_deinit(&c->entries);
    free(c);
}

size_t topic_settings_cache_count(const struct topic_settings_cache *c)
{
    return c->entries.count;
}

static struct entry *find_or_add(struct topic_settings_cache *c, const struct uuid *topic_id,
                                 int32_t topic_count)
{
    uint64_t hash = hmap_hash(&c->entries, topic_id->b, sizeof topic_id->b);

    for (struct hmap_node *n = hmap_first_with_hash(&c->entries, hash); n != NULL;
         n = hmap_next_with_hash(n)) {
        struct entry *e = CONTAINER_OF(n, struct entry, node);

        if (uuid_eq(&e->topic_id, topic_id))
            return e;
    }
    if (c->entries.count >= GONE_TOPICS_MAX + (size_t)topic_count + (size_t)topic_count / 8)
        forget_all(c);

    struct entry *e = xcalloc(1, sizeof *e);

    e->topic_id = *topic_id;
    hmap_insert(&c->entries, &e->node, hash);
    return e;
}

const struct topic_settings *topic_settings_cache_get(struct topic_settings_cache *c,
                                                      const struct image *i,
                                                      const struct topic_image *t)
{
    struct entry *e = find_or_add(c, &t->id, image_topic_count(i));

    if (e->configs_index == 0 || e->configs_index != image_configs_index(i)) {
        config_topic_settings(c->config, i, t->name, &e->settings);
        e->configs_index = image_configs_index(i);
        free(e->notes);
        e->notes = NULL;
    }
    return &e->settings;
}

void *topic_settings_cache_notes(const struct topic_settings *s, size_t size, bool *is_new)
{
    struct entry *e = CONTAINER_OF((struct topic_settings *)(uintptr_t)s, struct entry, settings);

    *is_new = e->notes == NULL;
    if (*is_new)
        e->notes = xcalloc(1, size);
    return e->notes;
}
