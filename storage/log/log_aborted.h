/* storage/log/log_aborted.h -- keeps the .txnindex files of a log true to its batches (S15).
 *
 * Recovery replays only the batches after the newest producer snapshot. So the files are synced
 * before a snapshot is written, and the snapshot records the length and CRC of each. If a file does
 * not match, its segment is replayed too.
 *
 * Thread: the pool, under the log's `structure` lock or during recovery, and without its `lock`.
 */
#ifndef FLUXMQ_STORAGE_LOG_ABORTED_H
#define FLUXMQ_STORAGE_LOG_ABORTED_H

#include "storage/log/log_internal.h"

/* Writes the entries that the segment's file lacks. It does not sync them. */
MUST_USE enum err log_aborted_store(struct log *l, struct segment *s, struct errmsg *why);

/* Stores and syncs the files of the segments that begin below `offset`, which take no more appends.
 * Sets *sums (malloc'ed) and *count for the snapshot at that offset, also after an error. */
MUST_USE enum err log_aborted_sync(struct log *l, int64_t offset, struct txn_index_sum **sums,
                                   uint32_t *count, struct errmsg *why);
/* Whether that would sync a file. `offset` is the base offset of a segment. */
bool log_aborted_needs_sync(const struct log *l, int64_t offset);

/* ---- recovery: load, replay, correct ---- */

/* The files as recovery found them, one for each segment. */
struct aborted_files {
    struct aborted_file *v;
    int count;
    int64_t rebuild_from, rebuild_until; /* the offsets that must be replayed; may be empty */
};

/* Gives each segment the entries below the snapshot at `offset`, unless its file is wrong. */
MUST_USE enum err log_aborted_load(struct log *l, const struct producer_state *snapshot,
                                   int64_t offset, struct aborted_files *out, struct errmsg *why);
/* After the replay: rewrites each file from the first entry that differs from the segment's. */
MUST_USE enum err log_aborted_correct(struct log *l, const struct aborted_files *files,
                                      struct errmsg *why);
void aborted_files_deinit(struct aborted_files *files);

#endif
