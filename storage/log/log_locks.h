/* storage/log/log_locks.h -- lets background work sync a log's files while appends go on.
 *
 * An append that needs preallocation or a roll waits for `structure`. *Upkeep* is the work that
 * syncs although no append needs it to: compaction, retention, DeleteRecords and some snapshots.
 *
 * Invariants
 *  U1  Neither upkeep nor log_sync() holds `structure` across a sync.
 *  U2  Upkeep holds `upkeep` throughout. While it has paused, the log can only grow, roll and store
 *      indexes. No segment is removed, replaced or closed, and the directory keeps its name.
 *  U3  The job that makes space for appends never waits for `upkeep`, unless it has to delete an
 *      uploaded segment to avoid a refusal (SP9).
 *  U4  While the pool extends the active segment, an append returns ERR_AGAIN. The kernel locks the
 *      inode until the disk has answered, so a write would block its thread.
 *  U5  The kernel can block any write, and any store into a mapping, so none is made under `lock`.
 *      An append holds `writing` from its checks until its batch is visible. A roll, a truncation,
 *      a deletion and a stop wait for that, so a late write never lands in a log that has changed.
 *  U6  While the disk does not respond, a step is not allocated. A background sync and the
 *      write-back of a slow log are put off. On ext4, each would wait for the journal with a lock
 *      of the inode, and so block appends that the page cache can take.
 *  U7  A roll truncates no file, because the kernel may first wait for the file's dirty pages.
 * Upkeep releases the rolled segment's preallocation, which counts in the budget until then. A lack
 * of space and log_lock_files() release it at once.
 *
 * Thread: pool threads.
 */
#ifndef FLUXMQ_STORAGE_LOG_LOCKS_H
#define FLUXMQ_STORAGE_LOG_LOCKS_H

#include "storage/log/log_internal.h"

/* Excludes every other change of the log's files, for a truncation, a deletion or a stop. */
void log_lock_files(struct log *l) ACQUIRE(l->structure);
void log_unlock_files(struct log *l) RELEASE(l->structure);

void log_lock_upkeep(struct log *l) ACQUIRE(l->structure);
void log_unlock_upkeep(struct log *l) RELEASE(l->structure);

/* These two bracket a sync under `structure`. If the caller is upkeep, that lock is free between
 * them. The second takes the result of the first. */
MUST_USE bool log_pause_upkeep(struct log *l);
void log_resume_upkeep(struct log *l, bool paused);

#endif
