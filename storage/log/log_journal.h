/* storage/log/log_journal.h -- makes the small appends of many logs durable with one write.
 *
 * A log copies its small batches, and the directory's journal writes the copies of all waiting logs
 * as one frame. That raises their durable ends, but not their recovery points. A log *pins* its
 * frames until a sync of its segments covers them. After a crash, the start writes the runs into
 * the segments before it recovers them. docs/internals/journal.md explains the design.
 *
 * Invariants
 *  JN1 At every instant, a replay of what is on the disk reaches each log's durable end.
 *  JN2 A run begins where its segment's durable bytes end. All earlier segments, the segment's name
 *      and the log's identity are synced by then.
 *  JN3 Before a log's bytes are truncated, compacted, moved or deleted, no replay can find a run of
 *      it. Retention is exempt, because a replay skips the segments before the first one.
 *  JN4 A frame is overwritten or deleted only when every log has synced or saved its runs. For an
 *      overwrite, a durable frame must also say so.
 *  JN5 One frame is in flight at a time, and a failed write is never repeated. So a torn frame is
 *      not damage. After any other loss, the directory vouches for no earlier incarnation.
 *  JN6 A replay creates no file, and overwrites no other valid batch.
 *  JN7 No append waits for the journal's space. If the journal is absent, full or has failed, the
 *      logs sync in place.
 *
 * Locks, outermost first: `files`, `turn`, `writing`, log.lock, `lock`. `files` is also taken
 * before every other lock of a log, and `writing` is held together with none of those.
 */
#ifndef FLUXMQ_STORAGE_LOG_JOURNAL_H
#define FLUXMQ_STORAGE_LOG_JOURNAL_H

#include "storage/format/partition_files.h"
#include "storage/journal/journal_ring.h"

struct log;
struct log_dir;
struct log_identity;
struct record_batch;
struct segment;

enum journal_state {
    JOURNAL_ABSENT,
    JOURNAL_OPEN,
    JOURNAL_CLOSING, /* its file may exist, and takes no more frames */
};

struct dir_journal {
    _Atomic(enum journal_state) state; /* changed under `writing` */
    atomic_bool is_wanted;             /* an append could have used it */
    atomic_bool must_erase, is_stopped;
    atomic_bool is_tended, has_ticked; /* its upkeep is queued or runs; a tick asks for it */
    _Atomic uint64_t pending_bytes;    /* the copies that the logs hold */
    _Atomic uint64_t file_bytes, frame_count;
    _Atomic uint64_t write_began_ns; /* of the frame in flight, or 0 */
    _Atomic uint64_t purge_stamp;    /* see log_manager_erase_journals() */
    _Atomic uint64_t retry_ns;       /* after a failure, it is not opened again before then */
    _Atomic uint64_t tail;           /* ring.tail, for threads without `writing` */
    size_t run_bytes_max;            /* a log with this many waiting bytes syncs in place */
    int64_t idle_ms;
    struct job commit_job, upkeep_job;
    struct journal_start *start; /* only while the directory's logs are opened */
    bool is_in_disk_life; /* under log_dir.checkpoint_lock: that file must name the journal */

    struct mutex files; /* for creating, extending and removing the file; held across disk waits */
    bool is_damaged;    /* under it: the file is kept instead of removed */
    uint64_t file_purge_stamp; /* under it: purge_stamp when the file was created */

    /* Frames follow each other without a pause, so a thread that waits for `writing` holds `turn`.
     */
    struct mutex turn, writing;
    struct journal_ring ring;
    struct file *file;
    uint8_t *frame; /* an aligned buffer of one extent */
    uint64_t generation;
    uint64_t filled_frame, filled_ns; /* the newest frame with entries, and when it began */

    struct mutex lock;
    struct list queue; /* the logs that wait for a frame; each holds a reference */
    struct list pins;  /* by their oldest pinned frame; each holds a reference */
    int pin_count;
    bool is_committing; /* commit_job is queued or runs */
};

/* ---- for a log: log_commit.c ---- */

/* A batch is in the active segment `s` at `position`, and about to become visible. Under `lock`. */
void log_commit_on_append(struct log *l, const struct segment *s, uint64_t position,
                          const struct record_batch *b, const uint8_t *bytes);
/* Returns true if the journal will make the log's present end durable. Otherwise the log must be
 * synced in place. Any thread, without a lock of the log. */
MUST_USE bool log_commit_try(struct log *l);
/* These bracket a sync in place, under `lock`. `has_names` says that it also syncs names.
 * `is_synced` says that the segments' bytes are durable, and `counts` that the recovery point may
 * rise. */
void log_commit_begin_sync(struct log *l, bool has_names);
void log_commit_end_sync(struct log *l, bool is_synced, bool counts);
/* Whether durable bytes of the log may be only in the journal. Under `lock`. */
bool log_commit_is_pinned(const struct log *l);

/* JN3. Syncs the log and voids its runs. Until log_commit_return(), it syncs in place. That call
 * must also follow a failure, unless the log goes out of use. [pool], without a lock of any log. */
MUST_USE enum err log_commit_leave(struct log *l, struct errmsg *why);
void log_commit_return(struct log *l);
/* Drops the journal's references to a log that is out of use. It never waits for the disk. */
void log_commit_forget(struct log *l);
void log_commit_free(struct log *l);

/* ---- for the directory: log_journal.c ---- */

/* After log_write_back_init(). The file is removed when it has had no run for `idle_ms`. */
void log_journal_init(struct log_dir *d, int64_t idle_ms);
void log_journal_deinit(struct log_dir *d);
/* Once a second. It does not wait for the disk. */
void log_journal_tick(struct log_dir *d);
/* Syncs the pinning logs, saves the runs of those that are offline, and removes the file. The
 * journal opens again when it is wanted. After a failure, the ticks try again. [pool], without a
 * lock of any log. */
MUST_USE enum err log_journal_close(struct log_dir *d, struct errmsg *why);
/* The same for all directories on the file system of `d`, which is full (SP3). */
void log_journal_give_way(struct log_dir *d);
/* After log_commit_leave() has failed for a log that goes out of use, this voids its runs without a
 * frame. With `needs_records`, it fails unless the log's segments have them. [pool] */
MUST_USE enum err log_journal_release_by_file(struct log *l, bool needs_records,
                                              struct errmsg *why);
/* From now on, no frame is written and no observer is called by the journal. [pool] */
void log_journal_stop(struct log_dir *d);

/* ---- at the start, in this order: log_journal_start.c; all [pool] ---- */

MUST_USE enum err log_journal_load(struct log_dir *d, struct errmsg *why);
bool log_journal_has_runs(const struct log *l);
/* Whether it has runs of a partition with this name. The topic id is ignored. */
bool log_journal_names(const struct log_dir *d, const struct log_identity *id);
/* Before a log is recovered, also while the node runs. It sets the end that the log must reach. */
MUST_USE enum err log_journal_replay(struct log *l, const struct folder *f, int64_t synced_offset,
                                     int64_t *end_offset, struct errmsg *why);
void log_journal_check_end(struct log *l, int64_t end_offset);
/* These two come before and after the directory's verdict. */
void log_journal_end_replay(struct log_dir *d);
void log_journal_end_start(struct log_dir *d);

/* ---- shared by these three files ---- */

void log_journal_lock_writing(struct dir_journal *j) ACQUIRE(j->writing);
/* Ends the writing of frames after an error. */
void log_journal_fail(struct log_dir *d, const struct errmsg *why);
void log_journal_start_upkeep(struct log_dir *d);
/* Writes a frame with the waiting logs, or an empty one if `confirms`. Under `writing`. */
void log_commit_write_frame(struct log_dir *d, bool confirms);
/* The oldest frame that a log pins, or else `otherwise`. */
uint64_t log_commit_oldest_pin(struct dir_journal *j, uint64_t otherwise);
/* The logs that pin a frame below `sequence`, each with a reference; malloc'ed. */
struct log **log_commit_pinning(struct dir_journal *j, uint64_t sequence, size_t *count);
/* The log has a run in this frame. Under `lock`, as is the next. */
void log_commit_pin(struct log *l, uint64_t sequence);
void log_commit_unpin(struct log *l);

#endif
