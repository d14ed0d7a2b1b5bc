/* protocol/base/striped_map.h -- a hash map in which all workers look things up.
 *
 * It consists of many small maps with a lock each, so threads that use different keys seldom meet.
 * The highest bits of a hash choose the stripe, and the lowest choose the bucket in it.
 *
 * Thread:    any, under the stripe's lock. A thread holds one stripe at most.
 * Ownership: the nodes are the caller's. To use a node after the unlock, take a reference before.
 */
#ifndef FLUXMQ_BASE_STRIPED_MAP_H
#define FLUXMQ_BASE_STRIPED_MAP_H

#include "protocol/base/env.h"
#include "protocol/base/hmap.h"

#define STRIPE_BITS  8
#define STRIPE_COUNT (1 << STRIPE_BITS)
/* Multiplying by this spreads consecutive numbers evenly over the stripes. */
#define STRIPE_SPREAD UINT64_C(0x9e3779b97f4a7c15)

struct stripe {
    struct mutex lock;
    struct hmap map;
};

struct striped_map {
    struct stripe stripes[STRIPE_COUNT];
};

static inline void striped_map_init(struct striped_map *m, struct env *env)
{
    for (int i = 0; i < STRIPE_COUNT; i++) {
        mutex_init(&m->stripes[i].lock, env);
        hmap_init(&m->stripes[i].map, 0);
    }
}

static inline void striped_map_deinit(struct striped_map *m)
{
    for (int i = 0; i < STRIPE_COUNT; i++) {
        hmap_deinit(&m->stripes[i].map);
        mutex_deinit(&m->stripes[i].lock);
    }
}

static inline struct stripe *striped_map_stripe(struct striped_map *m, uint64_t hash)
{
    return &m->stripes[hash >> (64 - STRIPE_BITS)];
}

/* These two take the stripe's lock themselves. */
static inline void striped_map_insert(struct striped_map *m, struct hmap_node *n, uint64_t hash)
{
    struct stripe *s = striped_map_stripe(m, hash);

    mutex_lock(&s->lock);
    hmap_insert(&s->map, n, hash);
    mutex_unlock(&s->lock);
}

static inline void striped_map_remove(struct striped_map *m, struct hmap_node *n)
{
    struct stripe *s = striped_map_stripe(m, n->hash);

    mutex_lock(&s->lock);
    hmap_remove(&s->map, n);
    mutex_unlock(&s->lock);
}

#endif
