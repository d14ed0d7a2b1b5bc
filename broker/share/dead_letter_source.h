/* broker/share/dead_letter_source.h -- fills a batch of dead letters from the failed records' log.
 *
 * Thread: a pool's, because it waits for the disk.
 */
#ifndef FLUXMQ_BROKER_SHARE_DEAD_LETTER_SOURCE_H
#define FLUXMQ_BROKER_SHARE_DEAD_LETTER_SOURCE_H

#include "broker/share/dead_letter_batch.h"
#include "storage/log/log.h"

/* Reads a bounded amount, and finishes the batch. If it succeeds, the batch covers at least one
 * offset. Records below `start_offset` have been deleted. The errors are those of log_read(), and
 * ERR_CORRUPT_MESSAGE. */
MUST_USE enum err dead_letter_source_fill(struct log *log, int64_t start_offset,
                                          struct dead_letter_batch *b);
/* The same with what the bucket has returned for the batch's next offset. The caller reads on at
 * `end_offset`. */
MUST_USE enum err dead_letter_source_fill_tiered(const struct ioqueue *batches, int64_t end_offset,
                                                 struct dead_letter_batch *b);

#endif
