/* storage/log/log_link.h -- what the log of a mirror has that other logs lack.
 *
 * Besides the source's batches and the abort markers of a failover, a mirror can hold two batches
 * of its leader. Each takes one offset at which the source has no record.
 *
 *  - An *epoch start* is an empty batch. It precedes the first batch of a leader epoch if that one
 *    leaves a gap, so that every replica sees the epoch begin at the same offset (P3).
 *  - A *skip* is a control batch that says that the source has deleted everything up to it (Y5).
 *    The log forgets all producers there, and each replica moves its log start offset past the skip
 *    when its high watermark has passed it. So a skip is replicated and truncated like any batch.
 *
 * Thread: any, except for what is marked [pool].
 */
#ifndef FLUXMQ_STORAGE_LOG_LINK_H
#define FLUXMQ_STORAGE_LOG_LINK_H

#include "storage/log/log.h"

/* Neither of the two batches is larger. */
#define LOG_LINK_BATCH_BYTES 78
/* A source's batch is refused beyond these limits. */
#define LOG_LINK_OFFSET_MAX            (INT64_C(1) << 62)
#define LOG_LINK_CONTROL_BYTES_MAX     1024
#define LOG_LINK_OPEN_TRANSACTIONS_MAX 100000u

/* Says that the log is or was a mirror. `writable_epoch` is 0 before the first promotion, and a
 * lower one than the log knows is ignored. Appends return ERR_AGAIN
 * until fluxmq-link holds the epoch, which log_wait_for_room() brings about (Y6). */
void log_link_set(struct log *l, int32_t writable_epoch);

/* Y6: a leader calls this before it looks at the producers. If `leader_epoch` is the log's first
 * writable one, the source's producers are forgotten. False: call log_wait_for_room() and repeat.
 */
MUST_USE bool log_link_enter_epoch(struct log *l, int32_t leader_epoch);

/* Whether the source's batch keeps the limits above. */
bool log_link_admits(struct log *l, const struct record_batch *b);

/* The errors are those of log_append_replicated(). */
MUST_USE enum err log_link_append_epoch_start(struct log *l, int32_t leader_epoch,
                                              int64_t now_unix_ms);
/* Afterwards, the log ends at `end_offset`. */
MUST_USE enum err log_link_append_skip(struct log *l, int64_t end_offset, int32_t leader_epoch,
                                       int64_t now_unix_ms);
/* The offset after the last skip, or 0. */
int64_t log_link_skip_end(struct log *l);
/* [pool] Does at once what log_wait_for_room() asks the pool for. */
void log_link_make_room(struct log *l);

/* The first writable epoch that the log knows, also one that the image has forgotten. 0: none. */
int32_t log_link_writable_epoch(struct log *l);

/* [pool] The first batch that reaches `offset`. Its bytes are in `*bytes`, which is reallocated,
 * and its CRC is not checked. ERR_NOT_FOUND: there is none. ERR_AGAIN: repeat. Otherwise
 * ERR_KAFKA_STORAGE_ERROR. */
MUST_USE enum err log_link_read_batch(struct log *l, int64_t offset, uint8_t **bytes,
                                      struct record_batch *out);
/* [pool] Where the last few batches begin, and their size. It goes back until it has some
 * kilobytes, but not across a gap. An empty log gives its end. The errors are the last two above.
 */
MUST_USE enum err log_link_tail(struct log *l, int64_t *offset, size_t *bytes);

#endif
