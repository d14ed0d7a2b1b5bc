/* broker/handlers/partitions/list_offsets_internal.h -- the searches of one ListOffsets request.
 *
 * list_offsets.c searches the local logs, and list_offsets_tier.c adds what the bucket holds.
 */
#ifndef FLUXMQ_BROKER_LIST_OFFSETS_INTERNAL_H
#define FLUXMQ_BROKER_LIST_OFFSETS_INTERNAL_H

#include "broker/tier/tier_query.h"

/* Timestamps with a meaning of their own. */
enum special_timestamp {
    TIMESTAMP_LATEST = -1,
    TIMESTAMP_EARLIEST = -2,
    TIMESTAMP_MAX = -3,                     /* KIP-734 */
    TIMESTAMP_EARLIEST_LOCAL = -4,          /* KIP-405 */
    TIMESTAMP_LATEST_TIERED = -5,           /* KIP-1005 */
    TIMESTAMP_EARLIEST_PENDING_UPLOAD = -6, /* KIP-1023 */
};

/* One partition whose records or manifest must be looked into. */
struct search {
    struct list_offsets_response_list_offsets_partition_response *out;
    struct replica *replica;
    int64_t timestamp;
    int64_t limit;    /* exclusive: the last offset that may be answered */
    enum err no_find; /* what is answered when there is none below the limit */
    enum err err;
    struct timestamp_offset found;
};

static inline bool search_reads_records(const struct search *x)
{
    return x->timestamp >= 0 || x->timestamp == TIMESTAMP_MAX;
}

struct request;

/* These two run on the worker, after the local search. They are those of `struct tier_queries`. */
bool list_offsets_tier_prepare(struct request *r, struct search *x, struct tier_query *q);
void list_offsets_tier_take(struct search *x, const struct tier_query *q);

#endif
