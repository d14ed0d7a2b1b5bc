/* storage/log/log_doubt.h -- which unsynced bytes recovery must write again (S3).
 *
 * If a page cannot be written, the kernel keeps it as a clean page, and reports the error once. If
 * no process has been told, the next start is. So an error is hidden only if the process that was
 * told dies before it acts on it. The bytes that such an error could concern are *in doubt*.
 *
 * Invariants
 *  DB1 Each call that can report an error of a log's segment runs under a mark (sync_marks.h). The
 *      mark covers every byte of that file that no earlier call has confirmed.
 *  DB2 If such a call fails, if it cannot be marked, or if a log cannot be recovered, the marks are
 *      void until the next start. All unsynced bytes are then in doubt.
 *  DB3 The marks are sealed with the identity of storage-life, which each start of any release
 *      removes before it recovers a log. So no other process has run since a matching seal.
 *  DB4 If the page cache is younger than the last completed start, the records in it were read from
 *      the disk. No seal is needed then.
 *  DB5 Marked bytes are written again, unless the disk is shown to have them.
 *  DB6 Another program's fsync can take a file's error, but the next syncfs still reports it. So
 *      after a start with a kept page cache, no checkpoint or clean stop vouches for recovered
 *      bytes before a syncfs has succeeded. If that fails, the next start writes them again.
 *
 * Thread: pool threads, without log.lock.
 */
#ifndef FLUXMQ_STORAGE_LOG_DOUBT_H
#define FLUXMQ_STORAGE_LOG_DOUBT_H

#include "protocol/base/env.h"

struct log;
struct log_dir;
struct segment;

/* ---- while the node runs ---- */

/* These return the slot for log_doubt_end(). A sync also flushes the disk's own cache, so its mark
 * includes what was written back. */
int log_doubt_begin_sync(struct log *l);
int log_doubt_begin_write_back(struct log *l, const struct segment *s, uint64_t position);
/* For the syncs of a truncation. New records will lie below the log's other marks, so those are
 * widened. */
int log_doubt_begin_truncation(struct log *l);
void log_doubt_end(struct log *l, int slot, enum err result);
void log_doubt_all(struct log_dir *d); /* DB2 */
void log_doubt_seal(struct log_dir *d, const struct disk_identity *storage_life);

/* ---- at the start ---- */

enum cache_fate { CACHE_KEPT, CACHE_REMOUNTED, CACHE_REBOOTED };

/* Reads the marks of the last process. Without this call, and after log_doubt_forget(), all
 * unsynced bytes are in doubt. No log may be in recovery during either call. */
void log_doubt_load(struct log_dir *d, enum cache_fate fate,
                    const struct disk_identity *storage_life);
void log_doubt_forget(struct log_dir *d);
/* Makes sure that the next sync covers the recovered segment from the position `unsynced` on. */
MUST_USE enum err log_doubt_resolve(struct log *l, struct segment *s, uint64_t unsynced,
                                    struct errmsg *why);

#endif
