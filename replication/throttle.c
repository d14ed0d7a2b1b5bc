#include "replication/throttle.h"

#include <math.h>
#include <stdlib.h>

#include "protocol/base/elapsed.h"

/* Values of oldest_began_ns that are no time. */
#define NO_SAMPLE UINT64_MAX
#define CHANGING  (UINT64_MAX - 1)

struct sample {
    uint64_t began_ns;
    uint64_t bytes_before; /* the throttle's `bytes` at that time */
};

/* The lock is taken only when a sample begins or expires. */
struct throttle {
    struct env *env;
    uint64_t sample_ns;
    int32_t capacity;
    _Atomic int64_t limit, fallback;
    struct mutex lock;
    struct sample *samples GUARDED_BY(lock); /* a ring: `count` from `first` on */
    int32_t first GUARDED_BY(lock), count GUARDED_BY(lock);
    /* Copies from the ring, which are written under the lock and read without it. */
    _Atomic uint64_t oldest_began_ns, oldest_bytes_before, newest_ends_ns;
    _Atomic uint64_t bytes; /* all that were ever counted */
};

struct throttle *throttle_new(struct env *env, int64_t samples, uint64_t sample_ns)
{
    struct throttle *t = xcalloc(1, sizeof *t);

    t->env = env;
    t->capacity = (int32_t)MIN(MAX(samples, 1), THROTTLE_SAMPLES_MAX);
    t->sample_ns = MIN(sample_ns, UINT64_MAX / 2 / (uint64_t)t->capacity);
    t->samples = xcalloc((size_t)t->capacity, sizeof *t->samples);
    atomic_init(&t->limit, INT64_MAX);
    atomic_init(&t->fallback, INT64_MAX);
    atomic_init(&t->oldest_began_ns, NO_SAMPLE);
    mutex_init(&t->lock, env);
    return t;
}

void throttle_free(struct throttle *t) NO_LOCK_CHECK
{
    if (t == NULL)
        return;
    mutex_deinit(&t->lock);
    free(t->samples);
    free(t);
}

void throttle_set_limit(struct throttle *t, int64_t bytes_per_second)
{
    atomic_store(&t->limit, bytes_per_second);
}

void throttle_set_fallback(struct throttle *t, int64_t bytes_per_second)
{
    atomic_store(&t->fallback, bytes_per_second);
}

static struct sample *sample_at(struct throttle *t, int32_t i) REQUIRES(t->lock)
{
    return &t->samples[(t->first + i) % t->capacity];
}

/* Threads read the clock before they take the lock: what is newer than `now_ns` is of now. */
static uint64_t age_ns(const struct sample *s, uint64_t now_ns)
{
    return elapsed_ns(now_ns, s->began_ns);
}

static uint64_t window_ns(const struct throttle *t)
{
    return t->sample_ns * (uint64_t)t->capacity;
}

static void forget_old(struct throttle *t, uint64_t now_ns) REQUIRES(t->lock)
{
    while (t->count > 0 && age_ns(sample_at(t, 0), now_ns) >= window_ns(t)) {
        t->first = (t->first + 1) % t->capacity;
        t->count--;
    }
}

static struct sample publish_oldest(struct throttle *t) REQUIRES(t->lock)
{
    struct sample oldest = t->count > 0 ? *sample_at(t, 0) : (struct sample){.began_ns = NO_SAMPLE};

    atomic_store(&t->oldest_began_ns, CHANGING);
    atomic_store(&t->oldest_bytes_before, oldest.bytes_before);
    atomic_store(&t->oldest_began_ns, oldest.began_ns);
    return oldest;
}

/* Returns false if the window has no sample. No two samples begin at the same time, so if the time
 * is the same before and after the bytes are read, both belong to one sample. */
static bool find_oldest(struct throttle *t, uint64_t now_ns, struct sample *out)
{
    out->began_ns = atomic_load(&t->oldest_began_ns);
    out->bytes_before = atomic_load(&t->oldest_bytes_before);
    if (out->began_ns == CHANGING || out->began_ns != atomic_load(&t->oldest_began_ns) ||
        age_ns(out, now_ns) >= window_ns(t)) {
        mutex_lock(&t->lock);
        forget_old(t, now_ns);
        *out = publish_oldest(t);
        mutex_unlock(&t->lock);
    }
    return out->began_ns != NO_SAMPLE;
}

static double bytes_since(const struct throttle *t, const struct sample *oldest)
{
    return (double)(atomic_load(&t->bytes) - oldest->bytes_before);
}

/* What the bytes are spread over. */
static double span_ns(const struct throttle *t, const struct sample *oldest, uint64_t now_ns)
{
    return (double)MAX(age_ns(oldest, now_ns), t->sample_ns);
}

static void begin_sample(struct throttle *t, uint64_t now_ns)
{
    mutex_lock(&t->lock);
    if (now_ns >= atomic_load(&t->newest_ends_ns)) { /* otherwise another thread has begun it */
        forget_old(t, now_ns);
        CHECK(t->count < t->capacity); /* the oldest of so many would have been forgotten */
        *sample_at(t, t->count++) = (struct sample){now_ns, atomic_load(&t->bytes)};
        (void)publish_oldest(t);
        atomic_store(&t->newest_ends_ns, now_ns + t->sample_ns);
    }
    mutex_unlock(&t->lock);
}

void throttle_count(struct throttle *t, size_t bytes, uint64_t now_ns)
{
    if (bytes == 0)
        return;
    if (now_ns >= atomic_load(&t->newest_ends_ns))
        begin_sample(t, now_ns);
    (void)atomic_fetch_add(&t->bytes, bytes);
}

uint64_t throttle_until_ns(struct throttle *t, uint64_t now_ns)
{
    int64_t limit = atomic_load(&t->limit);
    struct sample oldest;

    if (limit == INT64_MAX)
        limit = atomic_load(&t->fallback);
    if (limit == INT64_MAX || !find_oldest(t, now_ns, &oldest))
        return 0;

    /* How long these bytes take at the limit. */
    double needed_ns = limit > 0 ? bytes_since(t, &oldest) * 1e9 / (double)limit : HUGE_VAL;

    if (needed_ns <= span_ns(t, &oldest, now_ns))
        return 0;
    return oldest.began_ns + (uint64_t)MIN(needed_ns, (double)window_ns(t)) + 1;
}

double throttle_rate(struct throttle *t, uint64_t now_ns)
{
    struct sample oldest;

    if (!find_oldest(t, now_ns, &oldest))
        return 0;
    return bytes_since(t, &oldest) * 1e9 / span_ns(t, &oldest, now_ns);
}

static double read_rate(void *ctx)
{
    struct throttle *t = ctx;

    return throttle_rate(t, env_now_ns(t->env));
}

void throttle_register_metric(struct throttle *t, struct metrics *m, const char *name,
                              const char *help)
{
    metrics_add_callback(m, METRIC_GAUGE, name, "", help, read_rate, t);
}
