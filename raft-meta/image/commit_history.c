#include "raft-meta/image/commit_history.h"

#include <stdlib.h>
#include <string.h>

#include "raft-meta/image/image_edit.h"
#include "raft-meta/image/txn_table.h"

#define AGE_MAX_MS (30ll * 24 * 3600 * 1000)
/* If every offset changes between two of them, each costs as much as the table. */
#define BYTES_MAX (128ll << 20)

/* A smaller change of the wall clock is ignored. Clients page through the history by the times that
 * it returns, so these must not jitter. */
#define WALL_STEP_MS 100

struct kept {
    struct image *image;
    int64_t monotonic_ms; /* of its last command, or of its mark */
    bool is_marked;
};

struct commit_history {
    struct env *env;
    struct mutex lock;
    struct kept *kept GUARDED_BY(lock);      /* by age, the oldest first */
    int64_t wall_offset_ms GUARDED_BY(lock); /* wall time minus monotonic time */
    int count GUARDED_BY(lock), count_max;
};

struct commit_history *commit_history_new(struct env *env, int count_max)
{
    struct commit_history *h = xcalloc(1, sizeof *h);

    h->env = env;
    h->count_max = count_max;
    h->kept = xcalloc((size_t)count_max + 1, sizeof(struct kept));
    mutex_init(&h->lock, env);
    return h;
}

void commit_history_free(struct commit_history *h) NO_LOCK_CHECK
{
    if (h == NULL)
        return;
    for (int i = 0; i < h->count; i++)
        image_unref(h->kept[i].image);
    free(h->kept);
    mutex_deinit(&h->lock);
    free(h);
}

struct dropped {
    struct job job;
    struct image *image;
};

static void free_dropped(struct job *j)
{
    struct dropped *d = CONTAINER_OF(j, struct dropped, job);

    image_unref(d->image);
    free(d);
}

/* What only an old image has is freed with it, which takes long after many commits: on the pool,
 * for the caller serves clients. */
static void drop(struct commit_history *h, int at) REQUIRES(h->lock)
{
    struct dropped *d = xcalloc(1, sizeof *d);

    d->job.work = free_dropped;
    d->image = h->kept[at].image;
    env_pool_submit(h->env, JOB_LONG, &d->job);
    h->count--;
    memmove(&h->kept[at], &h->kept[at + 1], (size_t)(h->count - at) * sizeof *h->kept);
}

/* The one whose neighbours are nearest to each other, for its age: so the distances grow with it.
 * Neither the newest nor the oldest, unless all others are recent marks. */
static int least_missed(const struct commit_history *h, int64_t now_ms) REQUIRES(h->lock)
{
    double least = 1e300;
    int at = 0, marks = h->kept[h->count - 1].is_marked;

    for (int i = h->count - 2; i >= 1; i--) {
        if (h->kept[i].is_marked && ++marks <= h->count_max / 2)
            continue;

        int64_t gap = image_time_ms(h->kept[i + 1].image) - image_time_ms(h->kept[i - 1].image);
        double missed = (double)gap / (double)(now_ms - image_time_ms(h->kept[i].image) + 1);

        if (missed <= least) {
            least = missed;
            at = i;
        }
    }
    return at;
}

static bool is_due(const struct commit_history *h, const struct image *i) REQUIRES(h->lock)
{
    const struct image *last = h->count > 0 ? h->kept[h->count - 1].image : NULL;

    if (last == NULL)
        return image_groups(i)->groups.root != NULL;
    return image_time_ms(i) - image_time_ms(last) >= COMMIT_HISTORY_INTERVAL_MS &&
           image_groups(i)->groups.root != image_groups(last)->groups.root;
}

static int64_t monotonic_ms(const struct commit_history *h)
{
    return (int64_t)(env_now_ns(h->env) / 1000000u);
}

/* Returns a reference. Old transaction tables would take memory that BYTES_MAX does not count. */
static struct image *without_transactions(struct image *i)
{
    if (image_txns(i)->bytes == 0)
        return image_ref(i);

    struct image *copy = image_edit(i);

    txn_table_drop(image_edit_txns(copy));
    *image_edit_txns(copy) = (struct txn_table){0};
    return copy;
}

/* The memory that the kept images take beside the current one. */
static int64_t unshared_bytes(const struct commit_history *h, const struct image *current)
    REQUIRES(h->lock)
{
    int64_t bytes = 0;

    for (int k = 0; k < h->count; k++)
        bytes += group_table_unshared_bytes(
            image_groups(h->kept[k].image),
            image_groups(k + 1 < h->count ? h->kept[k + 1].image : current));
    return bytes;
}

/* Two images of a large table would exceed BYTES_MAX. They may instead take a quarter of the
 * table's size, so that a voter stays within 2.5 times the size of its snapshot. */
static bool is_too_large(const struct commit_history *h, const struct image *current)
    REQUIRES(h->lock)
{
    int64_t largest = 0;

    for (int k = 0; k < h->count; k++)
        largest = MAX(largest, image_groups(h->kept[k].image)->bytes);
    return largest > BYTES_MAX / 2 && unshared_bytes(h, current) > MIN(largest / 4, BYTES_MAX);
}

/* Clients page through the history by its times, so these must differ. */
static void keep(struct commit_history *h, struct image *i, int64_t at_ms, bool is_marked)
    REQUIRES(h->lock)
{
    int64_t now_ms = image_time_ms(i);

    if (h->count > 0)
        at_ms = MAX(at_ms, h->kept[h->count - 1].monotonic_ms + 1);
    h->kept[h->count++] = (struct kept){without_transactions(i), at_ms, is_marked};
    while (h->count > 1 && now_ms - image_time_ms(h->kept[0].image) > AGE_MAX_MS)
        drop(h, 0);
    while (h->count > h->count_max ||
           (h->count > 2 && h->count * image_groups(i)->bytes > BYTES_MAX))
        drop(h, least_missed(h, now_ms));
}

void commit_history_mark(struct commit_history *h, struct image *i)
{
    mutex_lock(&h->lock);

    struct kept *last = h->count > 0 ? &h->kept[h->count - 1] : NULL;

    if (last != NULL && (image_index(last->image) >= image_index(i) ||
                         image_groups(last->image)->groups.root == image_groups(i)->groups.root))
        last->is_marked = true;
    else if (h->count_max > 0)
        keep(h, i, monotonic_ms(h), true);
    mutex_unlock(&h->lock);
}

void commit_history_add(struct commit_history *h, struct image *i, int64_t age_ms)
{
    mutex_lock(&h->lock);
    if (h->count_max > 0 && is_due(h, i))
        keep(h, i, monotonic_ms(h) - age_ms, false);
    while (is_too_large(h, i))
        drop(h, 0);
    mutex_unlock(&h->lock);
}

struct image *commit_history_find(struct commit_history *h, int64_t unix_ms, int64_t *found_unix_ms)
{
    int64_t wall_offset_ms = env_unix_ms(h->env) - monotonic_ms(h);
    struct image *found = NULL;

    mutex_lock(&h->lock);
    if (llabs(wall_offset_ms - h->wall_offset_ms) > WALL_STEP_MS)
        h->wall_offset_ms = wall_offset_ms;
    for (int i = h->count - 1; i >= 0 && found == NULL; i--) {
        if (h->kept[i].monotonic_ms + h->wall_offset_ms <= unix_ms) {
            found = image_ref(h->kept[i].image);
            *found_unix_ms = h->kept[i].monotonic_ms + h->wall_offset_ms;
        }
    }
    mutex_unlock(&h->lock);
    return found;
}
