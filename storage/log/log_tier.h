/* storage/log/log_tier.h -- what differs in the log of a tiered partition.
 *
 * Its start offset is the local start, and its retention is the local retention. The cleaner skips
 * it. These fields of its log_config come from one image, together with that retention (TS3):
 *
 *   tier_start_offset      The start offset that clients see.
 *   tier_limit_offset      The log deletes only below this offset.
 *   tier_recovering_epoch  The leader epoch of the last unclean election, or 0. Until the log has
 *                          reached it, the log deletes nothing by itself. It may hold other records
 *                          than the bucket, and those must be salvaged first (SV1).
 *
 * TS14  The local retention takes effect whatever segment.bytes is. If a segment has outlived or
 *       outgrown it, the segment's records are due for their upload, and the next append rolls the
 *       log. No restart, change of the leader, timestamp or pause of the cleanup postpones that.
 *
 * Thread: any, except for what is marked [pool].
 */
#ifndef FLUXMQ_STORAGE_LOG_TIER_H
#define FLUXMQ_STORAGE_LOG_TIER_H

#include "storage/log/log.h"

/* The config's `tier_start_offset`. It is 0 if the log is not tiered. */
int64_t log_tier_start_offset(struct log *l);
/* Where the log should begin, by the image's start offset and by the local retention. The result
 * is above `high_watermark` only if the log's start offset is. */
int64_t log_tier_due_start(struct log *l, int64_t high_watermark, int64_t now_unix_ms);
/* While it is held, the local retention deletes nothing. A full disk still evicts segments. */
void log_tier_hold(struct log *l, bool is_held);
/* [pool] Finds out from the files' times when the segments that this process has not begun got
 * their first records. Call it before you rely on their age. */
void log_tier_date_segments(struct log *l);

/* The oldest segment, if TS3 allows its deletion. */
struct log_evictable {
    int64_t end_offset, size_bytes, modified_ms;
};
MUST_USE bool log_tier_evictable(struct log *l, int64_t high_watermark, struct log_evictable *out);
/* The size of all segments that could be evicted one after the other. */
uint64_t log_tier_evictable_bytes(struct log *l);
/* [pool] Deletes that segment, if there is one, although the local retention would keep it
 * (SP9). */
void log_tier_evict(struct log *l, int64_t high_watermark);

#endif
