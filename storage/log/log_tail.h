/* storage/log/log_tail.h -- tells damage in a log's unsynced tail from a torn write, and salvages
 * that tail.
 *
 * Above the recovery point, an invalid batch is normally what a crash has left of a write, and
 * recovery truncates the log there. But published-offsets shows which batches had been written
 * whole, and those may have been acknowledged.
 *
 * S18 Below the log end offset in published-offsets, recovery does not take damage for a torn
 *     write. The log goes offline for a repair. If the repair gives up, the rest of the log is in a
 *     salvage entry before it is truncated.
 *
 * Thread: the pool, during the log's recovery.
 */
#ifndef FLUXMQ_STORAGE_LOG_TAIL_H
#define FLUXMQ_STORAGE_LOG_TAIL_H

#include "storage/format/partition_files.h"
#include "storage/log/log.h"
#include "storage/salvage/salvage.h"

/* What a recovery knows about the log's end from before. Zeros mean that it knows nothing. */
struct log_tail {
    int64_t end_offset;
    uint64_t stamp;     /* of the batch that ended there; see log_stamp.h */
    bool is_cache_kept; /* so no write below `end_offset` can be torn */
    /* The repair is over. If the log still ends too early, the rest becomes an entry of `cause`. */
    bool salvages;
    enum salvage_cause cause;
};

/* Where the valid batches of a segment end. */
struct log_tail_break {
    struct file *file;
    uint64_t position;
    int64_t base_offset, offset; /* of the segment, and of the batch that is expected there */
    bool has_next_segment;
};

/* Whether the bytes at the break are damage even if the page cache was lost. That is so if the log
 * goes on after them, and no lost sector explains them. `buffer` has BATCH_READER_LARGE bytes. */
bool log_tail_is_damage(const struct log_tail_break *at, uint8_t *buffer);

/* What a recovery is about to remove from the log. */
struct log_tail_rest {
    int64_t offset;          /* where the log will end */
    int64_t start_offset;    /* of the log; the records below it were deleted */
    const char *cut_file;    /* the copy of the last segment's bytes from there on, or NULL */
    const int64_t *segments; /* the base offsets of the later segments */
    int segment_count;
};

/* Makes a salvage entry of the rest. If this fails, the log must not be truncated. */
MUST_USE enum err log_tail_salvage(struct log *l, const struct log_tail *tail,
                                   const struct log_tail_rest *rest, uint8_t *buffer,
                                   struct errmsg *why);

#endif
