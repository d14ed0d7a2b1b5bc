/* broker/client/salvage_merge.h -- merges the salvage entries of one partition.
 *
 * SM1  Records come in the order of their leader epochs, and then of their offsets.
 * SM2  A record is left out as a copy only if another has the same leader epoch, offset, timestamp,
 *      key, value and headers. So one entry fills the gaps of another, and different records that
 *      had the same offset are all kept.
 *
 * Thread: one. It does I/O only through its source.
 */
#ifndef FLUXMQ_BROKER_CLIENT_SALVAGE_MERGE_H
#define FLUXMQ_BROKER_CLIENT_SALVAGE_MERGE_H

#include "broker/client/salvage_stream.h"

/* Each entry holds a page in memory. */
#define SALVAGE_MERGE_ITEMS_MAX 1024

/* Returns false to stop. */
typedef bool salvage_visitor(void *ctx, const struct salvage_item *item, const struct record *r,
                             enum salvage_outcome outcome);

/* `visit` gets the source's context. Returns false if it has stopped the merge. */
MUST_USE bool salvage_merge(const struct salvage_source *source, const struct salvage_item *items,
                            size_t count, salvage_visitor *visit);

#endif
