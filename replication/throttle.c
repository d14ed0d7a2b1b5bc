#include "replication/throttle.h"

#include <math.h>
#include <stdlib.h>

#include "protocol/base/elapsed.h"

struct sample {
    uint64_t began_ns, bytes;
};

struct throttle {
    struct env *env;
    uint64_t sample_ns;
    int32_t capacity;
    _Atomic int64_t limit;
    struct mutex lock;
    struct sample *samples GUARDED_BY(lock); /* a ring: `count` from `first` on */
    int32_t first GUARDED_BY(lock), count GUARDED_BY(lock);
    uint64_t bytes GUARDED_BY(lock); /* of all of them */
};

struct throttle *throttle_new(struct env *env, int64_t samples, uint64_t sample_ns)
{
    struct throttle *t = xcalloc(1, sizeof *t);

    t->env = env;
    t->capacity = (int32_t)MIN(MAX(samples, 1), THROTTLE_SAMPLES_MAX);
    t->sample_ns = MIN(sample_ns, UINT64_MAX / 2 / (uint64_t)t->capacity);
    t->samples = xcalloc((size_t)t->capacity, sizeof *t->samples);
    atomic_init(&t->limit, INT64_MAX);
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
        t->bytes -= sample_at(t, 0)->bytes;
        t->first = (t->first + 1) % t->capacity;
        t->count--;
    }
}

/* What the bytes are spread over. */
static uint64_t span_ns(struct throttle *t, uint64_t now_ns) REQUIRES(t->lock)
{
    return MAX(t->count > 0 ? age_ns(sample_at(t, 0), now_ns) : 0, t->sample_ns);
}

void throttle_count(struct throttle *t, size_t bytes, uint64_t now_ns)
{
    if (bytes == 0)
        return;
    mutex_lock(&t->lock);
    forget_old(t, now_ns);
    if (t->count == 0 || age_ns(sample_at(t, t->count - 1), now_ns) >= t->sample_ns) {
        CHECK(t->count < t->capacity); /* the oldest of so many would have been forgotten */
        *sample_at(t, t->count++) = (struct sample){.began_ns = now_ns};
    }
    sample_at(t, t->count - 1)->bytes += bytes;
    t->bytes += bytes;
    mutex_unlock(&t->lock);
}

uint64_t throttle_until_ns(struct throttle *t, uint64_t now_ns)
{
    int64_t limit = atomic_load(&t->limit);
    uint64_t until_ns = 0;

    if (limit == INT64_MAX)
        return 0;
    mutex_lock(&t->lock);
    forget_old(t, now_ns);
    if (t->count > 0) {
        /* How long these bytes take at the limit. */
        double needed_ns = limit > 0 ? (double)t->bytes * 1e9 / (double)limit : HUGE_VAL;

        if (needed_ns > (double)span_ns(t, now_ns))
            until_ns =
                sample_at(t, 0)->began_ns + (uint64_t)MIN(needed_ns, (double)window_ns(t)) + 1;
    }
    mutex_unlock(&t->lock);
    return until_ns;
}

double throttle_rate(struct throttle *t, uint64_t now_ns)
{
    mutex_lock(&t->lock);
    forget_old(t, now_ns);

    double rate = t->count > 0 ? (double)t->bytes * 1e9 / (double)span_ns(t, now_ns) : 0;

    mutex_unlock(&t->lock);
    return rate;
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
