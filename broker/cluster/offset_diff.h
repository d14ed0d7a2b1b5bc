/* broker/cluster/offset_diff.h -- turns changes of committed offsets into the records that Kafka
 * writes to __consumer_offsets: key version 1, value version 3. It does no I/O.
 *
 * A pass compares an image with the image of the pass before. The first pass has no such image, and
 * compares with the records that the topic already holds.
 *
 * Invariants:
 *   - After the batches of a pass are appended, the last record of each key is the committed offset
 *     in that pass's image, or a tombstone if the image has none.
 *   - A commit is written at most once, also by a successor. A repeated commit of the same offset
 * is a new commit.
 *   - Offsets of open transactions are never written.
 *
 * Thread: one at a time.
 */
#ifndef FLUXMQ_BROKER_OFFSET_DIFF_H
#define FLUXMQ_BROKER_OFFSET_DIFF_H

#include "protocol/records/record_batch.h"
#include "raft-meta/image/image.h"

/* A batch ends with the record that reaches this size. */
#define OFFSET_DIFF_BATCH_BYTES ((size_t)256 * 1024)

struct offset_diff;

struct offset_diff *offset_diff_new(uint64_t seed);
void offset_diff_free(struct offset_diff *d);

/* Before the first pass, call it with each batch of the topic, in order. The errors are those of
 * the record iterator. */
MUST_USE enum err offset_diff_learn(struct offset_diff *d, const struct record_batch *b);

/* Starts a pass, and takes its own reference. The previous pass must have ended. `cluster_ms` is
 * the cluster time (cluster_time.h) at the wall time `unix_ms`. */
void offset_diff_begin(struct offset_diff *d, struct image *i, int64_t cluster_ms, int64_t unix_ms);
/* Returns the next batch, which the caller owns. NULL ends the pass. */
struct iobuf *offset_diff_next(struct offset_diff *d);

#endif
