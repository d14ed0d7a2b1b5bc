#include "storage/log/log_configs.h"

#include <stdlib.h>
#include <string.h>

#include "storage/format/segment.h"

#define PADDING_BEGIN (offsetof(struct log_config, is_tiered) + sizeof(bool))
#define PADDING_END   offsetof(struct log_config, min_cleanable_dirty_ratio)
_Static_assert(sizeof(struct log_config) == 152, "a new field may change the padding");

struct copy {
    struct text_node node; /* its text is the bytes of `config` */
    size_t users;
    struct log_config config;
};

void log_configs_init(struct log_configs *all, struct env *env)
{
    mutex_init(&all->lock, env);
    hmap_init(&all->copies, env_random_u64(env));
}

void log_configs_deinit(struct log_configs *all)
{
    CHECK(all->copies.count == 0);
    hmap_deinit(&all->copies);
    mutex_deinit(&all->lock);
}

static struct str bytes_of_config(const struct log_config *c)
{
    return (struct str){(const char *)c, sizeof *c};
}

static const struct log_config *acquire(struct log_configs *all, const struct log_config *key)
    REQUIRES(all->lock)
{
    struct text_node *n = hmap_find_text(&all->copies, bytes_of_config(key));
    struct copy *c = n != NULL ? CONTAINER_OF(n, struct copy, node) : xcalloc(1, sizeof *c);

    if (c->users++ == 0) {
        memcpy(&c->config, key, sizeof *key);
        hmap_insert_text(&all->copies, &c->node, bytes_of_config(&c->config));
    }
    return &c->config;
}

static void release(struct log_configs *all, const struct log_config *config) REQUIRES(all->lock)
{
    struct copy *c = CONTAINER_OF(config, struct copy, config);

    if (--c->users > 0)
        return;
    hmap_remove(&all->copies, &c->node.node);
    free(c);
}

const struct log_config *log_configs_exchange(struct log_configs *all, const struct log_config *old,
                                              const struct log_config *wanted)
{
    struct log_config key;

    if (wanted != NULL) {
        key = *wanted;
        key.segment_bytes = MIN(MAX(key.segment_bytes, (int64_t)1), (int64_t)SEGMENT_BYTES_MAX);
        key.index_interval_bytes = MAX(key.index_interval_bytes, (int64_t)0);
        key.cleanup_compact = key.cleanup_compact && !key.is_tiered; /* TS11 */
        memset((char *)&key + PADDING_BEGIN, 0, PADDING_END - PADDING_BEGIN);
        if (old != NULL && str_eq(bytes_of_config(old), bytes_of_config(&key)))
            return old;
    }
    mutex_lock(&all->lock);

    const struct log_config *copy = wanted != NULL ? acquire(all, &key) : NULL;

    if (old != NULL)
        release(all, old);
    mutex_unlock(&all->lock);
    return copy;
}
