/* broker/handlers/share/share_read.h -- reads the batches that a member may acquire next.
 *
 * Only the batches' headers are read, and the offsets in a compacted batch that begins a delivery.
 * The records stay in the log, and go out as a Fetch's do.
 * Tiered batches are copied, so that a slow connection keeps nothing in the cache.
 *
 * Thread: any. Nothing here waits for the disk.
 */
#ifndef FLUXMQ_BROKER_SHARE_READ_H
#define FLUXMQ_BROKER_SHARE_READ_H

#include "broker/share/share_seat.h"
#include "broker/tier/tier_reader.h"
#include "replication/replica_manager.h"

/* One read lists this many batches at most. */
#define SHARE_READ_BATCHES_MAX 512

struct share_read_limits {
    int32_t records_max;
    size_t bytes_max;  /* of the batches that are not skipped */
    bool at_least_one; /* the first such batch may exceed `bytes_max` (KIP-74) */
    bool accepts_cold; /* only the headers must be in memory */
    bool needs_record; /* the response has no record of the partition yet */
};

struct share_read {
    struct replica_read_result result;
    int64_t gap_end; /* if it is not 0, the log has no record from the plan's offset up to it */
    bool is_full;    /* the next batch would exceed `bytes_max` */
    int32_t count;
    struct share_batch batches[SHARE_READ_BATCHES_MAX];
    size_t positions[SHARE_READ_BATCHES_MAX + 1]; /* of each batch, and of the end of the last */
};

/* ERR_AGAIN: the range must be loaded first. Other errors are those of replica_read(). The caller
 * calls share_read_deinit() in every case. */
MUST_USE enum err share_read_init(struct share_read *read, const struct share_plan *plan,
                                  const struct share_read_limits *limits);
/* Reads from the bucket, after share_read_init() has given ERR_OFFSET_OUT_OF_RANGE for an offset
 * that is tiered. The errors are those of tier_reader_read(), and the caller ends the wait. */
MUST_USE enum err share_read_tiered(struct share_read *read, const struct share_plan *plan,
                                    const struct share_read_limits *limits,
                                    struct tier_reader *reader, const struct tier_view *view,
                                    struct tier_wait *wait);
void share_read_deinit(struct share_read *read);
/* Appends the batches that have acquired records, and returns the last offset of the last one. */
int64_t share_read_take_acquired(const struct share_read *read, struct ioqueue *out);
/* Returns how many bytes follow the plan's offset, but at most `enough`. A range that cannot be
 * read now counts as enough. */
size_t share_read_available(const struct share_plan *plan, size_t enough);

#endif
