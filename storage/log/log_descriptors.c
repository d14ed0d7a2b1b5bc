#include "storage/log/log_descriptors.h"

#include <stdlib.h>

#include "protocol/base/descriptors.h"
#include "storage/log/log_internal.h"

#define SEGMENT_FILES   3 /* .log, .index and .timeindex */
#define RESWEEP_MS      100
#define RECOVERY_SHARES 64 /* one log's recovery keeps this part of the share open, in segments */

void descriptor_share_init(struct descriptor_share *share, struct env *env, int64_t max,
                           struct log_dir *dirs, int dir_count)
{
    share->max = max;
    share->dirs = dirs;
    share->dir_count = dir_count;
    mutex_init(&share->lock, env);
}

void descriptor_share_deinit(struct descriptor_share *share)
{
    mutex_deinit(&share->lock);
}

static struct descriptor_share *share_of(const struct log *l)
{
    return &l->dir->shared->descriptors;
}

/* ---- one segment ---- */

static int count_open(const struct segment *s)
{
    return (s->file != NULL) + (s->offsets.file != NULL) + (s->times.file != NULL);
}

static bool is_unsynced(const struct segment *s)
{
    return s->dirty || s->index_dirty;
}

/* An active segment that has preallocated space, or is getting some, expects an append. */
static bool is_written(const struct log *l, const struct segment *s) REQUIRES(l->lock)
{
    if (is_unsynced(s))
        return true;
    return s == log_active(l) && (l->working || l->upkeep_working || l->gate == LOG_GATE_CLOSED ||
                                  (s->file != NULL && file_ready_end(s->file) > s->size_bytes));
}

static bool is_in_use(const struct log *l, const struct segment *s) REQUIRES(l->lock)
{
    return s->views > 0 || is_written(l, s);
}

struct closing {
    struct file **files;
    size_t count, capacity;
};

/* A file that a response or a sync still holds stays with the segment. Closing it would free no
 * descriptor, and the next read would take a second one. */
static void take_file(struct closing *c, struct file **place)
{
    if (*place == NULL || descriptors_file_is_shared(*place))
        return;
    if (c->count == c->capacity) {
        c->capacity = MAX(c->capacity * 2, (size_t)SEGMENT_FILES);
        c->files = xrealloc(c->files, c->capacity * sizeof(struct file *));
    }
    c->files[c->count++] = *place;
    *place = NULL;
}

static void take_unused_files(struct closing *c, const struct log *l, struct segment *s)
    REQUIRES(l->lock)
{
    if (is_in_use(l, s)) /* FD1 */
        return;
    take_file(c, &s->file);
    take_file(c, &s->offsets.file);
    take_file(c, &s->times.file);
}

/* Without log.lock, because a close may wait for the disk. Returns how many it closed. */
static int64_t close_taken(struct closing *c)
{
    for (size_t i = 0; i < c->count; i++)
        file_unref(c->files[i]);
    free(c->files);
    return (int64_t)c->count;
}

void log_descriptors_close(struct log *l, struct segment *s)
{
    struct closing c = {.files = NULL};

    mutex_lock(&l->lock);
    if (s->sealed)
        take_unused_files(&c, l, s);
    log_unlock(l);
    (void)close_taken(&c);
}

void log_descriptors_tick(struct log *l, bool are_short)
{
    struct closing c = {.files = NULL};

    mutex_lock(&l->lock);
    for (int i = 0; i < l->segment_count; i++) {
        struct segment *s = l->segments[i];

        if (s->file != NULL)
            segment_age_trust(s);
        if (!s->sealed || count_open(s) == 0 || is_in_use(l, s))
            continue;
        if (s->idle_ticks < IDLE_TICKS_MAX && !are_short)
            s->idle_ticks++;
        else
            take_unused_files(&c, l, s);
    }
    log_unlock(l);
    (void)close_taken(&c);
}

/* ---- the sweep ---- */

struct candidate {
    struct log *log;
    struct segment *segment;
    uint64_t last_used;
    size_t order; /* breaks ties, so that the result does not depend on qsort() */
};

struct census {
    struct candidate *candidates; /* each holds a reference to its log and its segment */
    size_t count, capacity;
    int64_t open, written, in_responses;
};

static void add_candidate(struct census *c, struct log *l, struct segment *s)
{
    if (c->count == c->capacity) {
        c->capacity = MAX(c->capacity * 2, (size_t)64);
        c->candidates = xrealloc(c->candidates, c->capacity * sizeof *c->candidates);
    }
    c->candidates[c->count] =
        (struct candidate){log_ref(l), segment_ref(s), s->last_used, c->count};
    c->count++;
}

/* Recovery changes a log without its lock, so such a log is left out. */
static void count_log(struct census *c, struct log *l)
{
    mutex_lock(&l->lock);
    for (int i = 0; l->phase != LOG_PHASE_RECOVERING && i < l->segment_count; i++) {
        struct segment *s = l->segments[i];
        int open = count_open(s);

        if (open == 0)
            continue;
        c->open += open;
        if (is_written(l, s)) {
            c->written += open;
        } else if (s->views == 0) {
            c->in_responses +=
                s->handed_end > 0 && s->file != NULL && descriptors_file_is_shared(s->file);
            add_candidate(c, l, s);
        }
    }
    log_unlock(l);
}

static void count_dir(struct census *c, struct log_dir *d)
{
    size_t count;
    struct log **logs = log_dir_active_logs(d, &count);

    for (size_t i = 0; i < count; i++) {
        count_log(c, logs[i]);
        log_unref(logs[i]);
    }
    free(logs);
}

static int by_last_use(const void *a, const void *b)
{
    const struct candidate *x = a, *y = b;

    if (x->last_used != y->last_used)
        return x->last_used < y->last_used ? -1 : 1;
    return (x->order > y->order) - (x->order < y->order);
}

static int64_t close_candidate(const struct candidate *x)
{
    struct closing c = {.files = NULL};

    mutex_lock(&x->log->lock);
    if (!x->segment->is_gone)
        take_unused_files(&c, x->log, x->segment);
    log_unlock(x->log);
    return close_taken(&c);
}

/* It closes down to three quarters of the share, and allows opens up to seven eighths. The last
 * eighth is for opens that were allowed before the sweep and have not happened yet. */
static void sweep(struct descriptor_share *share, struct env *env) REQUIRES(share->lock)
{
    int64_t eighth = MAX(share->max / 8, (int64_t)SEGMENT_FILES), low = share->max - 2 * eighth;
    struct census c = {.candidates = NULL};

    for (int i = 0; i < share->dir_count; i++)
        count_dir(&c, &share->dirs[i]);
    if (c.open > low && c.count > 0)
        qsort(c.candidates, c.count, sizeof *c.candidates, by_last_use);
    for (size_t i = 0; i < c.count; i++) {
        if (c.open > low)
            c.open -= close_candidate(&c.candidates[i]);
        segment_unref(c.candidates[i].segment);
        log_unref(c.candidates[i].log);
    }
    free(c.candidates);
    for (int i = 0; c.written > low && i < share->dir_count; i++)
        atomic_store(&share->dirs[i].crowded, true); /* the next ticks close the idle logs */
    share->writes_hold_half = c.written > share->max / 2;
    share->responses_hold_most = c.in_responses >= MAX(low, eighth);
    share->swept_ns = env_now_ns(env);
    share->allowance = MAX(share->max - eighth - c.open, eighth);
}

static bool is_recovering(struct log *l)
{
    mutex_lock(&l->lock);
    bool recovering = l->phase == LOG_PHASE_RECOVERING;

    log_unlock(l);
    return recovering;
}

void log_descriptors_take(struct log *l)
{
    struct descriptor_share *share = share_of(l);

    if (share->max == 0 || is_recovering(l))
        return;
    share->clock++;
    while (atomic_fetch_sub(&share->allowance, 1) <= 0) {
        mutex_lock(&share->lock);
        if (share->allowance <= 0)
            sweep(share, l->env);
        mutex_unlock(&share->lock);
    }
}

void log_descriptors_note_use(struct log *l, struct segment *s)
{
    s->last_used = atomic_load_explicit(&share_of(l)->clock, memory_order_relaxed);
}

/* ---- when descriptors are short ---- */

unsigned log_descriptors_open_flags(struct log *l)
{
    mutex_lock(&l->lock);
    bool may_use_reserve = l->phase != LOG_PHASE_SERVING || l->stopping;

    log_unlock(l);
    return may_use_reserve ? 0 : FILE_HELD;
}

bool log_descriptors_awaited(struct log *l, enum err e)
{
    if (e != ERR_NO_DESCRIPTORS)
        return false;
    mutex_lock(&l->lock);
    bool must_succeed = l->phase != LOG_PHASE_SERVING;

    log_unlock(l);
    return must_succeed && descriptors_awaited(l->env, e);
}

bool log_descriptors_need_sync(struct log *l)
{
    bool found = false;

    if (!share_of(l)->writes_hold_half)
        return false;
    mutex_lock(&l->lock);
    for (int i = l->segment_count - 2; l->roll_wanted && i >= 0 && !found; i--)
        found = is_unsynced(l->segments[i]);
    log_unlock(l);
    return found;
}

/* The last two segments are exempt, so that an in-sync follower is never refused. */
bool log_descriptors_may_send(struct log *l, const struct segment *s)
{
    struct descriptor_share *share = share_of(l);

    if (!share->responses_hold_most)
        return true;
    mutex_lock(&l->lock);
    bool exempt = s->file != NULL || l->segment_count < 2 ||
                  s->base_offset >= l->segments[l->segment_count - 2]->base_offset;

    log_unlock(l);
    if (exempt)
        return true;
    mutex_lock(&share->lock);
    if (env_now_ns(l->env) >= after_ms(share->swept_ns, RESWEEP_MS))
        sweep(share, l->env); /* the responses may have been sent since */
    mutex_unlock(&share->lock);
    return !share->responses_hold_most;
}

/* ---- recovery ---- */

static enum err sync_if_open(struct log *l, struct file *f, struct errmsg *why)
{
    if (f == NULL)
        return ERR_NONE;

    int slot = log_dir_io_begin(l->dir);
    enum err e = file_sync(f, why);

    log_dir_io_end(l->dir, slot);
    return e == ERR_NONE ? e : ERR_IO; /* a failed sync is final (S3) */
}

enum err log_descriptors_limit_recovery(struct log *l, struct errmsg *why)
{
    int64_t max = share_of(l)->max;
    int64_t i = l->segment_count - 2 - max / RECOVERY_SHARES;

    if (max == 0 || i < 0)
        return ERR_NONE;

    struct segment *s = l->segments[i];
    enum err e = s->dirty ? sync_if_open(l, s->file, why) : ERR_NONE;

    if (e == ERR_NONE && s->index_dirty)
        e = sync_if_open(l, s->offsets.file, why);
    if (e == ERR_NONE && s->index_dirty)
        e = sync_if_open(l, s->times.file, why);
    if (e != ERR_NONE)
        return e;
    s->dirty = s->index_dirty = false;
    log_descriptors_close(l, s);
    return ERR_NONE;
}

bool log_descriptors_keep_recovered(struct log *l)
{
    struct descriptor_share *share = share_of(l);
    int64_t open = 0;

    mutex_lock(&l->lock);
    for (int i = 0; i < l->segment_count; i++)
        open += count_open(l->segments[i]);
    log_unlock(l);
    return share->max == 0 || open == 0 ||
           atomic_fetch_add(&share->recovered, open) + open <= share->max / 4 * 3;
}
