/* storage/cleaner/cleaned_segment.h -- writes a cleaned segment beside a log, and swaps it in.
 *
 * The files are BASE.log.cleaned and its three indexes with the same suffix. The steps of the swap
 * are listed in docs/internals/compaction.md, and storage/format/swap_files.h completes a swap that
 * a crash has interrupted.
 *
 * Invariants
 *  K6  No input is removed before the rename to BASE.log.swap is on stable storage.
 *  K7  After that rename, either the swap is completed or the log goes offline.
 *  K8  If a .cleaned file cannot be removed, the log goes offline, because that file would make a
 *      later BASE.log.swap count as not committed.
 *
 * Thread: one pool thread at a time.
 */
#ifndef FLUXMQ_STORAGE_CLEANED_SEGMENT_H
#define FLUXMQ_STORAGE_CLEANED_SEGMENT_H

#include "storage/log/log_internal.h"

struct cleaned_segment {
    struct log *log;
    struct segment *segment; /* NULL: there is no output at the moment */
    struct file *txn_file;
    int64_t index_interval_bytes;
    uint8_t *buffer; /* holds the last `buffered` bytes of the segment, which are not written yet */
    size_t buffered, buffer_size;
    uint64_t unsynced_bytes;
};

/* The caller holds `structure`, and has checked that the log is not closed. After an error here or
 * in the next three functions, it calls cleaned_segment_discard(). */
MUST_USE enum err cleaned_segment_open(struct cleaned_segment *c, struct log *l,
                                       int64_t base_offset, size_t buffer_size, struct errmsg *why);
/* `aborted` is the entry of .txnindex that belongs with the batch, or NULL. Returns ERR_NO_SPACE if
 * the bytes do not fit on the disk (SP4), and ERR_TOO_LARGE if the segment is full. */
MUST_USE enum err cleaned_segment_add(struct cleaned_segment *c, const struct record_batch *b,
                                      const struct completed_transaction *aborted,
                                      struct errmsg *why);
/* Writes what is left, and syncs all four files. */
MUST_USE enum err cleaned_segment_finish(struct cleaned_segment *c, struct errmsg *why);

/* Puts the finished segment in the place of the log's segments whose base offsets lie between its
 * own and `last_base_offset`. The caller is upkeep (U2). ERR_IO must take the log offline; after
 * any other error the log is unchanged. */
MUST_USE enum err cleaned_segment_swap(struct cleaned_segment *c, int64_t last_base_offset,
                                       struct errmsg *why);
/* Removes the files, if there are any. The caller does not hold `structure`. */
void cleaned_segment_discard(struct cleaned_segment *c);

#endif
