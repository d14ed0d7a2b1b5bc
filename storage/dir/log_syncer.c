/* storage/dir/log_syncer.c -- the jobs that fsync the logs of a directory: group commit without
 * linger.
 *
 * A *flusher* syncs logs that acknowledgements wait for, one at a time. Many flushers run at once,
 * because the kernel merges the journal commits and cache flushes only of concurrent syncs. A
 * *syncer* does the background syncs, in small rounds.
 *
 * Invariants
 *  GC1 A log has one sync at a time. All requests that arrive during it share the next one.
 *  GC2 An awaited log waits for another log only at the limits of GC3 and GC4, or if threads are
 *      lacking. The logs then take turns in the order of their requests.
 *  GC3 A directory uses only its share of the flush threads, so a hung disk stops no other disk.
 *  GC4 The flushers of a directory write at most FLUSHING_PIECES_MAX pieces at once, so that the
 *      syncs of the Raft log find a short queue at the disk.
 *  GC5 While the journal is in use, a few background syncs run one at a time.
 */
#include <stdlib.h>

#include "storage/dir/log_manager.h"

#define SYNC_ROUND_MAX 4
/* More syncs than this disturb the journal less if they share the file system's commits. */
#define GENTLE_SYNCS_MAX    32
#define FLUSHERS_MIN        4
#define FLUSHERS_MAX        128
#define FLUSHING_PIECES_MAX 8
/* A sync may open a file or a directory, which the logs' share of descriptors does not count. */
#define OPEN_LOGS_PER_FLUSHER 8
/* Flushers start each other, so that a worker wakes or creates few threads for a large request. */
#define FLUSHERS_STARTED_AT_ONCE 2
/* A flusher that runs as a JOB_SYNC must let the other jobs of that class have their turn. */
#define SYNCS_PER_TURN 64

struct sync_job {
    struct job job;
    struct log_dir *dir;
};

static void start_job(struct log_dir *d, enum job_class class, void (*work)(struct job *j))
{
    struct sync_job *s = xcalloc(1, sizeof *s);

    s->dir = d;
    s->job.work = work;
    log_manager_ref(d->manager);
    log_dir_submit(d, class, &s->job);
}

static void end_job(struct sync_job *s)
{
    log_manager_unref(s->dir->manager);
    free(s);
}

/* ---- the queues; a log whose sync is running is in neither ---- */

/* Takes the lock that guards the log's place in the queues. The log was last seen in `d`. */
static struct log_dir *lock_queues(struct log_dir *d, const struct log *l) NO_LOCK_CHECK
{
    mutex_lock(&d->lock);
    while (l->dir != d) {
        mutex_unlock(&d->lock);
        d = l->dir;
        mutex_lock(&d->lock);
    }
    return d;
}

static void enqueue(struct log_dir *d, struct log *l, enum sync_need need) REQUIRES(d->lock)
{
    if (l->sync_need == SYNC_NONE)
        (void)log_ref(l);
    else
        list_remove(&l->sync_node);
    l->sync_need = need;
    list_push_back(need == SYNC_AWAITED ? &d->sync_awaited : &d->sync_behind, &l->sync_node);
    d->awaited_count += need == SYNC_AWAITED;
}

/* The queue's reference passes to the caller. */
static struct log *dequeue(struct log_dir *d, struct list *queue) REQUIRES(d->lock)
{
    struct log *l = list_entry(list_pop_front(queue), struct log, sync_node);

    d->awaited_count -= l->sync_need == SYNC_AWAITED;
    l->sync_need = SYNC_NONE;
    return l;
}

/* Returns what was requested during the sync. */
static enum sync_need end_sync(struct log *l)
{
    enum sync_need again = l->sync_again;

    l->sync_running = false;
    l->sync_again = SYNC_NONE;
    return again;
}

static void end_and_repeat(struct log_dir *d, struct log *l) NO_LOCK_CHECK
{
    d = lock_queues(d, l);

    enum sync_need again = end_sync(l);

    mutex_unlock(&d->lock);
    if (again != SYNC_NONE)
        log_dir_request_sync(d, l, again);
}

/* ---- flushers ---- */

static void run_flusher(struct job *j);

static int flushers_max(const struct log_manager *m)
{
    int64_t of_node = JOB_FLUSH_THREADS_MAX;

    if (m->options.open_logs_max > 0)
        of_node = MIN(of_node, m->options.open_logs_max / OPEN_LOGS_PER_FLUSHER);

    int share = MIN((int)of_node / m->dir_count, FLUSHERS_MAX); /* GC3 */

    return MAX(share, FLUSHERS_MIN);
}

static uint64_t piece_bytes(const struct log_dir *d)
{
    return WRITE_BACK_PIECE_UNITS * d->write_back.unit_bytes;
}

static bool may_write_more(const struct log_dir *d) REQUIRES(d->lock)
{
    return d->flushing_bytes <= (FLUSHING_PIECES_MAX - 1) * piece_bytes(d); /* GC4 */
}

/* If a waiting log lacks a flusher and may have one, this counts it. The caller must start it. */
static bool reserve_flusher(struct log_dir *d) REQUIRES(d->lock)
{
    if (d->flushers_queued >= d->awaited_count || d->flushers >= flushers_max(d->manager) ||
        !may_write_more(d))
        return false;
    d->flushers++;
    d->flushers_queued++;
    return true;
}

/* What a sync of the log would write at once. It writes a larger backlog piece by piece (WB1). */
static uint64_t bytes_to_write(struct log *l)
{
    uint64_t bytes = 0;

    mutex_lock(&l->lock);
    for (int i = 0; i < l->segment_count; i++)
        bytes += l->segments[i]->unwritten_bytes;
    log_unlock(l);
    return MIN(bytes, piece_bytes(l->dir));
}

/* Returns NULL if the flusher must end. If logs still wait then, another flusher is in a sync and
 * takes them afterwards. The log counts as a whole piece until flush() has looked at it. */
static struct log *take_awaited(struct log_dir *d, bool was_queued)
{
    struct log *l = NULL;

    mutex_lock(&d->lock);
    d->flushers_queued -= was_queued;
    if (d->awaited_count > 0 && may_write_more(d)) {
        l = dequeue(d, &d->sync_awaited);
        CHECK(!l->sync_running); /* GC1 */
        l->sync_running = true;
        d->flushing_bytes += piece_bytes(d);
    } else {
        d->flushers--;
    }
    mutex_unlock(&d->lock);
    return l;
}

static void flush(struct log_dir *d, struct log *l)
{
    uint64_t bytes = bytes_to_write(l);
    int helpers = 0;

    mutex_lock(&d->lock);
    d->flushing_bytes -= piece_bytes(d) - bytes;
    while (helpers < FLUSHERS_STARTED_AT_ONCE && reserve_flusher(d))
        helpers++;
    mutex_unlock(&d->lock);
    for (int i = 0; i < helpers; i++)
        start_job(d, JOB_FLUSH, run_flusher);

    if (!log_commit_try(l)) /* the sync before may have let it return to the journal */
        log_sync(l);

    mutex_lock(&d->lock);
    bool has_moved = l->dir != d;
    enum sync_need again = has_moved ? SYNC_NONE : end_sync(l);

    d->flushing_bytes -= bytes;
    if (again == SYNC_AWAITED)
        enqueue(d, l, again); /* This flusher goes on, so none is started. */
    mutex_unlock(&d->lock);
    if (has_moved)
        end_and_repeat(d, l);
    else if (again == SYNC_BEHIND)
        log_dir_request_sync(d, l, again);
}

static void run_flusher(struct job *j)
{
    struct sync_job *s = CONTAINER_OF(j, struct sync_job, job);
    struct log_dir *d = s->dir;

    for (int i = 0; i < SYNCS_PER_TURN; i++) {
        struct log *l = take_awaited(d, i == 0);

        if (l == NULL) {
            end_job(s);
            return;
        }
        flush(d, l);
        log_unref(l);
    }
    mutex_lock(&d->lock);
    d->flushers_queued++;
    mutex_unlock(&d->lock);
    log_dir_submit(d, JOB_FLUSH, j);
}

/* ---- syncers ---- */

/* GC5. Each write in the disk's queue delays the next frame, and so every acknowledgement. */
static bool syncs_gently(struct log_dir *d) REQUIRES(d->lock)
{
    int count = 0;

    if (atomic_load(&d->journal.state) != JOURNAL_OPEN)
        return false;
    list_for_each (n, &d->sync_behind) {
        if (++count > GENTLE_SYNCS_MAX)
            return false;
    }
    return true;
}

/* Returns 0 if the syncer must end. */
static int take_round(struct log_dir *d, struct log *round[SYNC_ROUND_MAX])
{
    int count = 0;

    mutex_lock(&d->lock);

    int most = SYNC_ROUND_MAX;

    if (syncs_gently(d))
        most = d->syncers == 1 ? 1 : 0; /* a second syncer ends */
    while (count < most && !list_empty(&d->sync_behind))
        round[count++] = dequeue(d, &d->sync_behind);
    if (count == 0)
        d->syncers--;
    mutex_unlock(&d->lock);
    return count;
}

/* If another job has taken the log since the round began, or a flusher will, that is enough. */
static void sync_behind(struct log_dir *d, struct log *l) NO_LOCK_CHECK
{
    d = lock_queues(d, l);

    bool is_taken = l->sync_running || l->sync_need == SYNC_AWAITED;
    bool was_queued_again = l->sync_need == SYNC_BEHIND;

    if (was_queued_again) {
        list_remove(&l->sync_node);
        l->sync_need = SYNC_NONE;
    }
    if (!is_taken)
        l->sync_running = true;
    mutex_unlock(&d->lock);
    if (was_queued_again)
        log_unref(l);
    if (is_taken)
        return;

    log_sync(l);
    end_and_repeat(d, l);
}

static void run_syncer(struct job *j)
{
    struct sync_job *s = CONTAINER_OF(j, struct sync_job, job);
    struct log_dir *d = s->dir;
    struct log *round[SYNC_ROUND_MAX];
    int count = take_round(d, round);

    if (count == 0) {
        end_job(s);
        return;
    }
    for (int i = 0; count > 1 && i < count; i++)
        log_sync_begin(round[i]);
    for (int i = 0; i < count; i++) {
        sync_behind(d, round[i]);
        log_unref(round[i]);
    }
    /* Behind whoever else waits for a sync: a directory that is always written to would keep the
     * threads from the others. */
    log_dir_submit(d, JOB_SYNC, j);
}

void log_dir_request_sync(struct log_dir *d, struct log *l, enum sync_need need) NO_LOCK_CHECK
{
    bool starts_flusher = false, starts_syncer = false;

    d = lock_queues(d, l);
    if (l->sync_running) {
        l->sync_again = MAX(l->sync_again, need);
    } else if (need > l->sync_need) {
        enqueue(d, l, need);
        if (need == SYNC_AWAITED)
            starts_flusher = d->flushers_queued < FLUSHERS_STARTED_AT_ONCE && reserve_flusher(d);
        else
            starts_syncer = d->syncers < (syncs_gently(d) ? 1 : SYNCERS_PER_DIR);
        d->syncers += starts_syncer;
    }
    mutex_unlock(&d->lock);
    if (starts_flusher)
        start_job(d, JOB_FLUSH, run_flusher);
    if (starts_syncer)
        start_job(d, JOB_SYNC, run_syncer);
}
