/* broker/client/fetched.h -- walks the records of one partition in a Fetch response.
 *
 * It skips records below the position, control batches, and the batches of the aborted
 * transactions that the response lists. A batch that is truncated at the end is left for the next
 * request.
 *
 * Thread: any; no state and no I/O.
 */
#ifndef FLUXMQ_BROKER_CLIENT_FETCHED_H
#define FLUXMQ_BROKER_CLIENT_FETCHED_H

#include "protocol/records/record_batch.h"
#include "protocol/wire/api.h"

/* Of one batch after decompression. */
#define FETCHED_BATCH_BYTES_MAX ((size_t)1 << 30)

/* Returns false to stop before this record. */
typedef bool fetched_visitor(void *ctx, const struct record *r);

/* Visits the records from `*position` up to but not including `end`, and moves `*position` past
 * what it has visited or skipped. It changes the list of aborted transactions. After an error,
 * `*position` is in the batch that could not be read. */
MUST_USE enum err fetched_walk(struct fetch_response_partition_data *p, int64_t *position,
                               int64_t end, fetched_visitor *visit, void *ctx);
/* Whether the batch holds records of an aborted transaction. Call it once for each batch of the
 * response, in their order, because a marker ends its transaction in the list of `p`. */
bool fetched_is_aborted(struct fetch_response_partition_data *p, const struct record_batch *b);

#endif
