/* storage/log/log_write_back.h -- writes appended records to the disk steadily, in small pieces.
 *
 * Without this, one sync would write many seconds of records, and the Raft log and every other sync
 * would wait behind it. Write-back makes nothing durable; only a sync moves the recovery point.
 *
 * Sizes are multiples of the directory's *unit*, which is 2 MiB outside tests. A log's *backlog* is
 * what it has appended in whole *strides* and not yet written back. A log with a backlog waits in
 * one of the directory's two *queues*, and the logs of a queue take turns, one *piece* at a time.
 *
 * Invariants
 *  WB1 No write-back, and no sync of a segment, has more than a few pieces to write.
 *  WB2 A log is written back only under its sync_lock. After a failure, it goes offline or rewrites
 *      its unsynced bytes before that lock is released. The kernel reports an error once, so a
 *      parallel sync could succeed (S3).
 *  WB3 While a queue's backlog is above its limit, the logs with a backlog of at least one piece
 *      are throttled. They may append half of each of their pieces that is written. They may also
 *      append a little at each log_write_back_pace(), unless the backlog is above twice the limit.
 *  WB4 While both queues wait, replicas that are catching up get one piece in four.
 *  WB5 A stride is a unit, or for a slow log at most 4 s of its rate, down to an eighth. So slow
 *      logs leave little for a sync. A slow log completes its strides a little later, by an
 *      amount of its own, or else all partitions of a keyed topic would do so at the same moment.
 *  WB6 The directory's dirty pages stay within its *budget*, which is its share of what the kernel
 *      allows before it pauses writers. Limits, strides and steps of preallocation shrink to fit.
 *      If many logs take a queue to its *ceiling* all the same, all their appends wait.
 *
 * Thread: as marked. log.lock is taken before log_dir.lock.
 */
#ifndef FLUXMQ_STORAGE_LOG_WRITE_BACK_H
#define FLUXMQ_STORAGE_LOG_WRITE_BACK_H

#include "protocol/base/env.h"
#include "storage/log/piece_size.h"
#include "storage/log/write_depth.h"

struct log;
struct log_dir;
struct segment;

/* The largest folio on x86-64. Writing less would write the folio at the tail more than once. */
#define WRITE_BACK_UNIT_BYTES  ((uint64_t)2 << 20)
#define WRITE_BACK_PIECE_UNITS 2
#define WRITE_BACK_PIECE_BYTES (WRITE_BACK_PIECE_UNITS * WRITE_BACK_UNIT_BYTES)
#define WRITE_BACK_PACE_NS     UINT64_C(250000000)

enum write_back_queue { WRITE_BACK_IN_SYNC, WRITE_BACK_CATCHING_UP, WRITE_BACK_QUEUES };

/* A log's part, under log.lock. */
struct log_write_back {
    enum write_back_queue queue;
    uint64_t backlog_bytes;  /* as counted in that queue */
    uint64_t unsynced_bytes; /* written back since the last sync began */
    bool catching_up;        /* the last append was that of a follower outside the ISR */
    bool scheduled;          /* it is in a queue, or a job is writing it back */
    bool wants_job;          /* log_kick() must follow */
    bool throttled;
    bool leads;            /* the last append was a leader's */
    bool is_held;          /* it is in dir_write_back.held; under log_dir.lock */
    int64_t credit_bytes;  /* while it is throttled, it may append if this is positive */
    struct list_node node; /* under log_dir.lock; a queued log is referenced */
};

struct write_back_job {
    struct job job;
    struct log_dir *dir;
    bool busy;
};

/* A directory's part, under log_dir.lock. */
struct dir_write_back {
    uint64_t unit_bytes; /* a power of two; constant */
    struct list queues[WRITE_BACK_QUEUES];
    uint64_t backlog_bytes[WRITE_BACK_QUEUES];
    int throttled_logs;
    unsigned turns;
    struct write_back_job jobs[WRITE_DEPTH_MAX];
    int busy_jobs, jobs_max;
    struct write_depth depth;
    struct piece_size piece_size;
    struct log **held; /* the logs that have met a ceiling, in that order; each is referenced */
    size_t held_count, held_capacity;
    uint64_t budget_due_ns; /* only the tick uses it */

    /* These are read without the lock. */
    _Atomic uint64_t written_bytes; /* ever */
    _Atomic uint64_t synced_bytes;  /* what syncs have written without a write-back */
    _Atomic uint64_t budget_bytes, step_bytes_max;
    atomic_int piece_halvings, stride_halvings;
    atomic_bool is_full[WRITE_BACK_QUEUES]; /* the backlog is above the ceiling */
    atomic_bool wakes_held;                 /* a queue has stopped being full */
};

/* A unit of 0 stands for WRITE_BACK_UNIT_BYTES. */
void log_write_back_init(struct log_dir *d, uint64_t unit_bytes, int jobs_max);

/* ---- under log.lock ---- */

/* Whether an append must wait. The log's waiters are woken when that ends. */
bool log_write_back_blocks(struct log *l);
/* Accounts for a batch of `size` bytes that was appended to the active segment. */
void log_write_back_appended(struct log *l, uint64_t size, bool replicated);
/* Counts the log's backlog again, and queues the log if it has one, unless U6 puts that off.
 * log_kick() must follow without the lock. */
void log_write_back_recount(struct log *l);
/* Returns whether a sync may write the segment's unwritten bytes at once. If not,
 * log_write_back_segment() must precede it. */
bool log_write_back_is_small(const struct log *l, const struct segment *s);

/* ---- without log.lock ---- */

/* Starts a job if a log is queued. log_kick() calls it. */
void log_write_back_start(struct log_dir *d);
/* Lets each throttled log append a little. Call it every WRITE_BACK_PACE_NS while there is a
 * backlog. */
void log_write_back_pace(struct log_dir *d);
/* Applies WB6 to a directory that shares the kernel's limit with `dir_count` - 1 others. Call it
 * once a second, with the active logs. [pool] */
void log_write_back_tick(struct log_dir *d, int dir_count, struct log **active, size_t log_count);
uint64_t log_write_back_backlog(struct log_dir *d);
int log_write_back_throttled(struct log_dir *d);

/* Writes back the segment's file `f` below `end`, piece by piece. Under sync_lock. [pool] */
MUST_USE enum err log_write_back_segment(struct log *l, struct segment *s, struct file *f,
                                         uint64_t end, struct errmsg *why);
/* Syncs a file of the log that had `size` bytes when the sync began. Under sync_lock. [pool] */
MUST_USE enum err log_write_back_sync(struct log *l, struct file *f, uint64_t size,
                                      struct errmsg *why);
/* Writes back the backlog that the logs have now, before a sync of the whole file system. [pool] */
void log_dir_write_back_all(struct log_dir *d);

/* The log moves to another directory, where all its bytes are on the disk. Under log.lock. */
void log_write_back_leave(struct log *l);

#endif
