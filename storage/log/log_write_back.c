#include "storage/log/log_write_back.h"

#include <stdlib.h>

#include "protocol/base/elapsed.h"
#include "storage/log/log_doubt.h"
#include "storage/log/log_internal.h"
#include "storage/log/page_cache.h"

/* In units. The first limit lets the page cache absorb a burst. A replica that is catching up gains
 * nothing from a long backlog, and would take it along into the ISR. */
static const uint64_t backlog_limit_units[WRITE_BACK_QUEUES] = {
    [WRITE_BACK_IN_SYNC] = 512,
    [WRITE_BACK_CATCHING_UP] = 32,
};
/* WB6. These divide the budget. A queue's limit is at most a third of its ceiling, so that WB3
 * holds a few busy logs before the quiet ones must wait. */
static const uint64_t ceiling_share[WRITE_BACK_QUEUES] = {
    [WRITE_BACK_IN_SYNC] = 2,
    [WRITE_BACK_CATCHING_UP] = 8,
};
#define LIMITS_PER_CEILING  3
#define STRIDES_SHARE       4  /* for incomplete strides */
#define STEPS_SHARE         16 /* for the populated pages of steps that are larger than a unit */
#define STRIDE_HALVINGS_MAX 7
#define BUDGET_EVERY_MS     5000

#define CATCHING_UP_TURN_EVERY 4
#define PACE_CREDITS_PER_UNIT  32
#define SLOW_STRIDES_PER_UNIT  8
#define STRIDE_STEPS_MAX       4
/* Recovery reads what lies above the recovery point, so a busy log is synced sooner
 * than by the clock. */
#define SYNC_AFTER_UNITS 128
/* Before a sync of the file system, an incomplete unit is written back if it has this share of a
 * unit. A wait for each of thousands of tiny logs would cost more than it saves. */
#define TAIL_SHARE_OF_UNIT 16

static uint64_t unit_of(const struct log *l)
{
    return l->dir->write_back.unit_bytes;
}

static uint64_t piece_of(const struct log *l)
{
    return WRITE_BACK_PIECE_UNITS * unit_of(l) >> l->dir->write_back.piece_halvings;
}

static uint64_t ceiling_of(const struct dir_write_back *d, enum write_back_queue queue)
{
    return d->budget_bytes / ceiling_share[queue];
}

static uint64_t limit_of(const struct dir_write_back *d, enum write_back_queue queue)
{
    uint64_t fitting = ceiling_of(d, queue) / LIMITS_PER_CEILING;

    return MIN(backlog_limit_units[queue] * d->unit_bytes, fitting);
}

static bool is_writable(const struct log *l)
{
    return !l->closed && log_offline_reason(l) == NULL;
}

/* ---- counting ---- */

static uint64_t written_end(const struct segment *s)
{
    return s->size_bytes - s->unwritten_bytes;
}

/* A step of preallocation is one second of the log's rate. */
static bool is_slow(const struct log *l)
{
    return l->step_bytes > 0 && l->step_bytes < unit_of(l) / 2;
}

static uint64_t stride_of(const struct log *l, int halvings)
{
    uint64_t stride = unit_of(l) >> halvings;
    /* Every 30 s, the kernel writes what all logs have left, and the journal waits behind that. */
    uint64_t sooner = l->config->flush_messages == 1 ? STRIDE_STEPS_MAX : 1;

    while (is_slow(l) && stride * sooner > unit_of(l) / SLOW_STRIDES_PER_UNIT &&
           stride * sooner > STRIDE_STEPS_MAX * l->step_bytes)
        stride /= 2;
    return stride;
}

/* WB5. For the lag, the golden ratio spreads any run of partition numbers evenly. */
struct grid {
    uint64_t stride, lag;
};

static struct grid grid_of(const struct log *l)
{
    uint64_t stride = stride_of(l, l->dir->write_back.stride_halvings);

    return (struct grid){
        stride, is_slow(l) ? (((uint32_t)l->id.partition * 0x9e3779b9u) * stride) >> 32 : 0};
}

/* Where the backlog of an active segment of this size ends. */
static uint64_t due_end(struct grid g, uint64_t size)
{
    return (size - MIN(size, g.lag)) & ~(g.stride - 1);
}

/* The end of the active segment is still being appended to. */
static uint64_t backlog_end(const struct log *l, const struct segment *s)
{
    uint64_t end = s->sealed ? s->size_bytes : due_end(grid_of(l), s->size_bytes);

    return s->file != NULL ? MAX(end, written_end(s)) : written_end(s);
}

/* Returns the log's backlog, and the oldest segment that has a part of it. Segments are written
 * back from the oldest on, so the search ends at the first rolled segment without unwritten bytes.
 */
static uint64_t find_backlog(const struct log *l, struct segment **oldest) REQUIRES(l->lock)
{
    uint64_t bytes = 0;

    *oldest = NULL;
    for (int i = l->segment_count - 1; i >= 0 && is_writable(l); i--) {
        struct segment *s = l->segments[i];

        if (s->sealed && s->unwritten_bytes == 0)
            break;
        if (backlog_end(l, s) > written_end(s))
            *oldest = s;
        bytes += backlog_end(l, s) - written_end(s);
    }
    return bytes;
}

static bool lacks_credit(const struct log *l)
{
    return l->write_back.throttled && l->write_back.credit_bytes <= 0 && is_writable(l) &&
           !l->stopping;
}

static bool meets_ceiling(const struct log *l)
{
    const struct dir_write_back *d = &l->dir->write_back;

    return d->is_full[WRITE_BACK_IN_SYNC] ||
           (d->is_full[WRITE_BACK_CATCHING_UP] && !l->in_sync && !l->write_back.leads);
}

/* Returns false if the backlog has fallen meanwhile. */
static bool hold(struct log *l)
{
    struct dir_write_back *d = &l->dir->write_back;

    mutex_lock(&l->dir->lock);
    bool waits = meets_ceiling(l);

    if (waits && !l->write_back.is_held) {
        if (d->held_count == d->held_capacity) {
            d->held_capacity = MAX(2 * d->held_capacity, (size_t)16);
            d->held = xrealloc(d->held, d->held_capacity * sizeof(struct log *));
        }
        d->held[d->held_count++] = log_ref(l);
        l->write_back.is_held = true;
    }
    mutex_unlock(&l->dir->lock);
    return waits;
}

bool log_write_back_blocks(struct log *l)
{
    return lacks_credit(l) || (meets_ceiling(l) && is_writable(l) && !l->stopping && hold(l));
}

static void wake_held(struct log_dir *d)
{
    struct dir_write_back *w = &d->write_back;

    if (!atomic_exchange(&w->wakes_held, false))
        return;
    mutex_lock(&d->lock);
    struct log **held = w->held;
    size_t held_count = w->held_count;

    for (size_t i = 0; i < held_count; i++)
        held[i]->write_back.is_held = false;
    w->held = NULL;
    w->held_count = w->held_capacity = 0;
    mutex_unlock(&d->lock);
    for (size_t i = 0; i < held_count; i++) {
        mutex_lock(&held[i]->lock);
        if (!list_empty(&held[i]->waiters))
            log_want(held[i], LOG_WORK_ROOM);
        log_unlock(held[i]);
        log_kick(held[i]);
        log_unref(held[i]);
    }
    free(held);
}

/* A full queue opens a little below its ceiling, so that not each piece wakes all held logs. */
static void check_ceilings(struct log *l) REQUIRES(l->lock)
{
    struct dir_write_back *d = &l->dir->write_back;

    for (enum write_back_queue q = 0; q < WRITE_BACK_QUEUES; q++) {
        uint64_t ceiling = ceiling_of(d, q);

        if (d->backlog_bytes[q] > ceiling) {
            d->is_full[q] = true;
        } else if (d->is_full[q] &&
                   d->backlog_bytes[q] + MIN(piece_of(l), ceiling / 8) <= ceiling) {
            d->is_full[q] = false;
            d->wakes_held = true;
            l->write_back.wants_job = true;
        }
    }
}

/* U6. Above the queue's limit, appends may be waiting for the backlog to fall. A fast log is not
 * put off, because after a short delay of the disk it would be throttled until the next tick. */
static bool is_put_off(const struct log *l, bool is_above_limit)
{
    return is_slow(l) && !is_above_limit && log_dir_is_unresponsive(l->dir);
}

/* Brings the directory's counts up to date, and applies WB3. `credit_bytes` is what the log has
 * earned since the last count. */
static void count(struct log *l, uint64_t credit_bytes) REQUIRES(l->lock)
{
    struct log_write_back *w = &l->write_back;
    struct dir_write_back *d = &l->dir->write_back;
    struct segment *oldest;
    uint64_t backlog = find_backlog(l, &oldest);
    bool was_blocked = w->throttled && w->credit_bytes <= 0;

    if (backlog == 0 && w->backlog_bytes == 0)
        return;
    mutex_lock(&l->dir->lock);
    d->backlog_bytes[w->queue] -= w->backlog_bytes;
    w->queue = w->catching_up ? WRITE_BACK_CATCHING_UP : WRITE_BACK_IN_SYNC;
    w->backlog_bytes = backlog;
    d->backlog_bytes[w->queue] += backlog;
    check_ceilings(l);

    uint64_t total = d->backlog_bytes[w->queue], limit = limit_of(d, w->queue);
    bool throttled = backlog >= piece_of(l) && total > limit;

    d->throttled_logs += (int)throttled - (int)w->throttled;
    if (backlog > 0 && !w->scheduled && !is_put_off(l, total > limit)) {
        w->scheduled = w->wants_job = true;
        (void)log_ref(l);
        list_push_back(&d->queues[w->queue], &w->node);
    }
    mutex_unlock(&l->dir->lock);
    w->throttled = throttled;
    if (!throttled)
        w->credit_bytes = 0;
    else if (credit_bytes > 0 && total <= 2 * limit)
        w->credit_bytes = MAX(w->credit_bytes, (int64_t)credit_bytes);
    if (was_blocked && !lacks_credit(l) && !list_empty(&l->waiters))
        log_want(l, LOG_WORK_ROOM);
}

void log_write_back_recount(struct log *l) REQUIRES(l->lock)
{
    count(l, 0);
}

void log_write_back_leave(struct log *l) REQUIRES(l->lock)
{
    struct log_dir *d = l->dir;
    struct dir_write_back *w = &d->write_back;

    for (int i = 0; i < l->segment_count; i++)
        l->segments[i]->unwritten_bytes = 0;
    count(l, 0);
    mutex_lock(&d->lock);
    bool was_held = l->write_back.is_held;

    for (size_t i = 0; i < w->held_count; i++)
        if (w->held[i] == l)
            w->held[i] = w->held[--w->held_count];
    l->write_back.is_held = false;
    mutex_unlock(&d->lock);
    if (was_held)
        log_unref(l);
}

void log_write_back_appended(struct log *l, uint64_t size, bool replicated) REQUIRES(l->lock)
{
    struct segment *s = log_active(l);
    uint64_t before = s->size_bytes - size;
    struct grid grid = grid_of(l);

    s->unwritten_bytes += size;
    l->write_back.leads = !replicated;
    if (l->write_back.throttled)
        l->write_back.credit_bytes -= (int64_t)size;
    /* The backlog grows only when another stride joins it or a segment was rolled. */
    if (before > 0 && due_end(grid, before) == due_end(grid, s->size_bytes))
        return;
    l->write_back.catching_up = replicated && !l->in_sync;
    count(l, 0);
}

bool log_write_back_is_small(const struct log *l, const struct segment *s)
{
    return s->unwritten_bytes <= piece_of(l);
}

/* ---- writing ---- */

static bool has_queued_logs(const struct dir_write_back *d)
{
    return !list_empty(&d->queues[WRITE_BACK_IN_SYNC]) ||
           !list_empty(&d->queues[WRITE_BACK_CATCHING_UP]);
}

static void time_piece(struct log *l, uint64_t piece, uint64_t size, uint64_t began_ns)
{
    struct dir_write_back *d = &l->dir->write_back;
    uint64_t took_ns = elapsed_ns(env_now_ns(l->env), began_ns);

    mutex_lock(&l->dir->lock);
    if (has_queued_logs(d))
        write_depth_on_written(&d->depth, d->jobs_max, size, took_ns);
    /* A much smaller write says little about the time that a whole piece would take. */
    if (size >= piece / 2 && piece == piece_of(l))
        piece_size_on_written(&d->piece_size, took_ns * piece / size);
    d->piece_halvings = d->piece_size.halvings;
    mutex_unlock(&l->dir->lock);
}

/* Writes back the next piece of the segment below `end`, and returns its size in *size. */
static enum err write_piece(struct log *l, struct segment *s, struct file *f, uint64_t end,
                            uint64_t *size, struct errmsg *why)
{
    mutex_lock(&l->lock);
    uint64_t from = written_end(s), piece = piece_of(l);
    uint64_t to = MIN((from + piece) & ~(piece / WRITE_BACK_PIECE_UNITS - 1), end);

    log_unlock(l);
    *size = to > from ? to - from : 0;
    if (*size == 0)
        return ERR_NONE;

    int slot = log_dir_io_begin(l->dir);
    int mark = log_doubt_begin_write_back(l, s, from);
    uint64_t began_ns = env_now_ns(l->env);
    enum err e = file_write_back(f, from, *size, why);

    time_piece(l, piece, *size, began_ns);
    log_doubt_end(l, mark, e);
    log_dir_io_end(l->dir, slot);
    atomic_fetch_add(&l->dir->write_back.written_bytes, *size);
    mutex_lock(&l->lock);
    s->unwritten_bytes -= *size;
    l->write_back.unsynced_bytes += *size;
    count(l, piece / 2);
    log_unlock(l);
    log_kick(l);
    return e;
}

enum err log_write_back_segment(struct log *l, struct segment *s, struct file *f, uint64_t end,
                                struct errmsg *why)
{
    enum err e = ERR_NONE;

    for (uint64_t size = 1; e == ERR_NONE && size > 0 && !l->closed;)
        e = write_piece(l, s, f, end, &size, why);
    return e;
}

enum err log_write_back_sync(struct log *l, struct file *f, uint64_t size, struct errmsg *why)
{
    /* On an overloaded disk much may have been appended since the sync began (WB1). */
    bool has_grown = size > 0 && file_size(f) > size + piece_of(l);
    int slot = log_dir_io_begin(l->dir);
    enum err e = has_grown ? file_sync_until(f, size, why) : file_sync(f, why);

    log_dir_io_end(l->dir, slot);
    log_dir_note_progress(l->dir);
    return e;
}

static bool has_large_tail(const struct log *l) REQUIRES(l->lock)
{
    const struct segment *s = log_active(l);

    return s != NULL && s->file != NULL && is_writable(l) &&
           s->unwritten_bytes >= unit_of(l) / TAIL_SHARE_OF_UNIT;
}

/* Writes back the oldest piece of the log's backlog, and returns its size. If `with_tail` is set
 * and there is no backlog, that piece is what remains unwritten at the log's end. */
static uint64_t write_next_piece(struct log *l, bool with_tail)
{
    struct errmsg why = {""};
    struct segment *s;
    uint64_t size = 0;

    mutex_lock(&l->sync_lock);
    mutex_lock(&l->lock);
    bool is_tail = find_backlog(l, &s) == 0 && with_tail && has_large_tail(l);

    if (is_tail)
        s = log_active(l);

    struct file *f = s != NULL ? file_ref(segment_ref(s)->file) : NULL;
    uint64_t end = s == NULL ? 0 : is_tail ? s->size_bytes : backlog_end(l, s);

    log_unlock(l);
    if (s != NULL) {
        enum err e = write_piece(l, s, f, end, &size, &why);

        if (e != ERR_NONE && (e != ERR_NO_SPACE || !log_sync_again_later(l)))
            log_failed(l, ERR_IO, &why); /* WB2 */
        file_unref(f);
        segment_unref(s);
    }
    mutex_unlock(&l->sync_lock);
    log_kick(l);
    return size;
}

static void write_whole_backlog(struct log *l)
{
    struct segment *oldest;

    mutex_lock(&l->lock);
    uint64_t left = find_backlog(l, &oldest);

    log_unlock(l);
    while (left > 0) {
        uint64_t size = write_next_piece(l, false);

        left = size > 0 ? left - MIN(left, size) : 0;
    }
}

void log_dir_write_back_all(struct log_dir *d)
{
    size_t log_count;
    struct log **active = log_dir_active_logs(d, &log_count);

    for (size_t i = 0; i < log_count; i++) {
        write_whole_backlog(active[i]);
        (void)write_next_piece(active[i], true);
        log_unref(active[i]);
    }
    free(active);
}

/* ---- the jobs ---- */

/* Returns the log whose turn it is, with the queue's reference. If there is none, the job ends. */
static struct log *take_turn(struct write_back_job *j)
{
    struct dir_write_back *d = &j->dir->write_back;

    mutex_lock(&j->dir->lock);
    bool catching_up = list_empty(&d->queues[WRITE_BACK_IN_SYNC]) ||
                       (!list_empty(&d->queues[WRITE_BACK_CATCHING_UP]) &&
                        ++d->turns % CATCHING_UP_TURN_EVERY == 0);
    struct list_node *n =
        list_pop_front(&d->queues[catching_up ? WRITE_BACK_CATCHING_UP : WRITE_BACK_IN_SYNC]);

    j->busy = n != NULL;
    d->busy_jobs -= !j->busy;
    mutex_unlock(&j->dir->lock);
    return n != NULL ? list_entry(n, struct log, write_back.node) : NULL;
}

static void serve(const struct log_dir *d, struct log *l)
{
    /* A running sync writes the backlog itself, and queues the log again when it ends. */
    mutex_lock(&l->lock);
    bool syncing = l->syncing;

    l->write_back.scheduled = !syncing;
    log_unlock(l);
    if (syncing)
        return;
    (void)write_next_piece(l, false);
    mutex_lock(&l->lock);
    bool sync = l->write_back.unsynced_bytes >= SYNC_AFTER_UNITS * unit_of(l) && !l->stopping;

    if (sync)
        l->write_back.unsynced_bytes = 0;
    l->write_back.scheduled = false;
    count(l, 0);
    l->write_back.wants_job = l->dir != d; /* else this job goes on */
    log_unlock(l);
    log_kick(l);
    if (sync)
        l->dir->calls->request_sync(l->dir, l, SYNC_BEHIND);
}

static void run_job(struct job *job)
{
    struct write_back_job *j = CONTAINER_OF(job, struct write_back_job, job);
    struct log_dir *d = j->dir;
    struct log *l = take_turn(j);

    if (l == NULL) {
        d->calls->unref_manager(d->manager);
        return;
    }
    serve(d, l);
    wake_held(d);
    log_unref(l);
    mutex_lock(&d->lock);
    struct dir_write_back *w = &d->write_back;
    int jobs = write_depth_jobs(&w->depth);
    bool goes_on = j->busy = has_queued_logs(w) && w->busy_jobs <= jobs;
    /* If all busy logs are queued already, no append starts a job that was just added. */
    bool adds_job = goes_on && jobs > WRITE_DEPTH_MIN && w->busy_jobs < jobs;

    w->busy_jobs -= !goes_on;
    mutex_unlock(&d->lock);
    if (adds_job)
        log_write_back_start(d);
    if (goes_on)
        log_dir_submit(d, JOB_SYNC, job); /* behind the syncs that wait for a thread */
    else
        d->calls->unref_manager(d->manager);
}

void log_write_back_start(struct log_dir *d)
{
    struct dir_write_back *w = &d->write_back;
    struct write_back_job *idle = NULL;

    wake_held(d);
    mutex_lock(&d->lock);
    bool starts = has_queued_logs(w) && w->busy_jobs < write_depth_jobs(&w->depth);

    for (int i = 0; starts && idle == NULL && i < WRITE_DEPTH_MAX; i++) {
        if (!w->jobs[i].busy)
            idle = &w->jobs[i];
    }
    if (idle != NULL) {
        idle->busy = true;
        w->busy_jobs++;
    }
    mutex_unlock(&d->lock);
    if (idle == NULL)
        return;
    d->calls->ref_manager(d->manager);
    log_dir_submit(d, JOB_SYNC, &idle->job);
}

void log_write_back_init(struct log_dir *d, uint64_t unit_bytes, int jobs_max)
{
    struct dir_write_back *w = &d->write_back;

    CHECK((unit_bytes & (unit_bytes - 1)) == 0);
    w->unit_bytes = unit_bytes > 0 ? unit_bytes : WRITE_BACK_UNIT_BYTES;
    w->budget_bytes = w->step_bytes_max = UINT64_MAX;
    w->jobs_max = jobs_max;
    for (int i = 0; i < WRITE_BACK_QUEUES; i++)
        list_init(&w->queues[i]);
    for (int i = 0; i < WRITE_DEPTH_MAX; i++)
        w->jobs[i] = (struct write_back_job){.job.work = run_job, .dir = d};
}

/* ---- the budget (WB6) ---- */

/* A log that has appended little since its last sync is not expected to fill a stride. */
static int stride_halvings_for(uint64_t room, struct log **active, size_t log_count,
                               uint64_t *fast_logs)
{
    uint64_t incomplete[STRIDE_HALVINGS_MAX] = {0};
    int halvings = 0;

    for (size_t i = 0; i < log_count; i++) {
        struct log *l = active[i];

        mutex_lock(&l->lock);
        const struct segment *s = log_active(l);
        uint64_t appended = l->write_back.unsynced_bytes + (s != NULL ? s->unwritten_bytes : 0);

        for (int k = 0; appended > 0 && k < STRIDE_HALVINGS_MAX; k++)
            incomplete[k] += MIN(2 * appended, stride_of(l, k));
        *fast_logs += l->step_bytes >= unit_of(l);
        log_unlock(l);
    }
    while (halvings < STRIDE_HALVINGS_MAX && incomplete[halvings] > room)
        halvings++;
    return halvings;
}

void log_write_back_tick(struct log_dir *d, int dir_count, struct log **active, size_t log_count)
{
    struct dir_write_back *w = &d->write_back;
    uint64_t now_ns = env_now_ns(d->env), fast_logs = 0;

    if (w->budget_due_ns == 0 || (log_count > 0 && now_ns >= w->budget_due_ns)) {
        w->budget_bytes = page_cache_dirty_limit(d->env, d->path) / (uint64_t)dir_count;
        w->budget_due_ns = after_ms(now_ns, BUDGET_EVERY_MS);
    }
    w->stride_halvings =
        stride_halvings_for(w->budget_bytes / STRIDES_SHARE, active, log_count, &fast_logs);

    uint64_t step = w->budget_bytes / STEPS_SHARE / MAX(fast_logs, (uint64_t)1);

    w->step_bytes_max = MAX(step, WRITE_BACK_UNIT_BYTES);
}

/* ---- throttling ---- */

uint64_t log_write_back_backlog(struct log_dir *d)
{
    mutex_lock(&d->lock);
    uint64_t bytes = d->write_back.backlog_bytes[WRITE_BACK_IN_SYNC] +
                     d->write_back.backlog_bytes[WRITE_BACK_CATCHING_UP];

    mutex_unlock(&d->lock);
    return bytes;
}

int log_write_back_throttled(struct log_dir *d)
{
    mutex_lock(&d->lock);
    int logs = MAX(d->write_back.throttled_logs, (int)d->write_back.held_count);

    mutex_unlock(&d->lock);
    return logs;
}

void log_write_back_pace(struct log_dir *d)
{
    size_t log_count;

    if (log_write_back_throttled(d) == 0)
        return;

    struct log **active = log_dir_active_logs(d, &log_count);

    for (size_t i = 0; i < log_count; i++) {
        struct log *l = active[i];

        mutex_lock(&l->lock);
        if (l->write_back.throttled)
            count(l, unit_of(l) / PACE_CREDITS_PER_UNIT);
        log_unlock(l);
        log_kick(l);
        log_unref(l);
    }
    free(active);
}
