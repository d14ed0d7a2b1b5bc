#include "replication/first_sequences.h"

#include <stdatomic.h>
#include <stdlib.h>

#include "protocol/base/elapsed.h"
#include "protocol/base/hmap.h"
#include "protocol/base/list.h"

/* The batches that follow a refused one are in flight already, so this is ample. */
#define REMEMBERED_NS 60000000000u

/* It is known by a seeded hash alone. A collision could only cost a batch one retry. */
struct refusal {
    struct hmap_node node;
    struct list_node by_age;
    uint64_t refused_ns;
    int32_t sequence;
    int32_t held_sequence; /* the highest that was not admitted since the refusal, or -1 */
};

struct first_sequences {
    struct env *env;
    uint64_t seed;
    atomic_bool has_refusals;
    struct mutex lock;
    struct hmap refusals GUARDED_BY(lock);
    struct list by_age GUARDED_BY(lock);
};

struct first_sequences *first_sequences_new(struct env *env, uint64_t seed) NO_LOCK_CHECK
{
    struct first_sequences *f = xcalloc(1, sizeof *f);

    f->env = env;
    f->seed = seed;
    mutex_init(&f->lock, env);
    hmap_init(&f->refusals, seed);
    list_init(&f->by_age);
    return f;
}

static void forget(struct first_sequences *f, struct refusal *r) REQUIRES(f->lock)
{
    hmap_remove(&f->refusals, &r->node);
    list_remove(&r->by_age);
    free(r);
    atomic_store(&f->has_refusals, f->refusals.count > 0);
}

void first_sequences_free(struct first_sequences *f) NO_LOCK_CHECK
{
    for (struct hmap_node *n; (n = hmap_pop(&f->refusals)) != NULL;)
        free(CONTAINER_OF(n, struct refusal, node));
    hmap_deinit(&f->refusals);
    mutex_deinit(&f->lock);
    free(f);
}

static uint64_t key_of(const struct first_sequences *f, struct str topic, int32_t partition,
                       const struct record_batch *b)
{
    const int64_t numbers[] = {partition, b->producer_id, b->producer_epoch};

    return hash_bytes(hash_bytes(f->seed, topic.ptr, (size_t)MAX(topic.len, 0)), numbers,
                      sizeof numbers);
}

/* It also makes room for one more. */
static void forget_old(struct first_sequences *f) REQUIRES(f->lock)
{
    uint64_t now_ns = env_now_ns(f->env);

    list_for_each_safe (n, &f->by_age) {
        struct refusal *oldest = list_entry(n, struct refusal, by_age);

        if (elapsed_ns(now_ns, oldest->refused_ns) < REMEMBERED_NS &&
            f->refusals.count < FIRST_SEQUENCES_MAX)
            break;
        forget(f, oldest);
    }
}

bool first_sequences_is_empty(const struct first_sequences *f)
{
    return !atomic_load(&f->has_refusals);
}

void first_sequences_expire(struct first_sequences *f)
{
    if (first_sequences_is_empty(f))
        return;
    mutex_lock(&f->lock);
    forget_old(f);
    mutex_unlock(&f->lock);
}

static struct refusal *find(struct first_sequences *f, uint64_t key) REQUIRES(f->lock)
{
    forget_old(f);

    struct hmap_node *found = hmap_first_with_hash(&f->refusals, key);

    return found != NULL ? CONTAINER_OF(found, struct refusal, node) : NULL;
}

void first_sequences_refused(struct first_sequences *f, struct str topic, int32_t partition,
                             const struct record_batch *b)
{
    uint64_t key = key_of(f, topic, partition, b);

    mutex_lock(&f->lock);

    struct refusal *r = find(f, key);

    if (r == NULL) {
        r = xcalloc(1, sizeof *r);
        r->sequence = INT32_MAX;
        hmap_insert(&f->refusals, &r->node, key);
        atomic_store(&f->has_refusals, true);
    }
    if (b->base_sequence <= r->sequence) {
        if (r->refused_ns != 0)
            list_remove(&r->by_age);
        r->sequence = b->base_sequence;
        r->held_sequence = -1;
        r->refused_ns = MAX(env_now_ns(f->env), (uint64_t)1);
        list_push_back(&f->by_age, &r->by_age);
    }
    mutex_unlock(&f->lock);
}

bool first_sequences_admit(struct first_sequences *f, struct str topic, int32_t partition,
                           const struct record_batch *b)
{
    uint64_t key = key_of(f, topic, partition, b);

    mutex_lock(&f->lock);

    struct refusal *r = find(f, key);
    bool admitted = r == NULL || b->base_sequence <= MAX(r->sequence, r->held_sequence);

    if (!admitted)
        r->held_sequence = b->base_sequence;
    else if (r != NULL)
        forget(f, r);
    mutex_unlock(&f->lock);
    return admitted;
}
