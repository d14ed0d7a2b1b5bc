/* broker/client/links_lag.h -- what a mirror lacks, and how well that is known (Y19).
 *
 * A leader hears the source's end in Fetch responses, and a round reads it with ListOffsets. Either
 * may be outdated, so these functions use both. They need a description with partitions.
 *
 * Thread: any; no state and no I/O.
 */
#ifndef FLUXMQ_BROKER_CLIENT_LINKS_LAG_H
#define FLUXMQ_BROKER_CLIENT_LINKS_LAG_H

#include <jansson.h>

#include "broker/client/links.h"

enum links_certainty {
    LINKS_EXACT,      /* the source has just reported its end */
    LINKS_LAST_HEARD, /* the link keeps asking, and this is the last end that it has heard */
    LINKS_UNKNOWN,    /* a leader is silent, the source was never heard, or the link does not ask */
};

/* A number of offsets. */
struct links_count {
    int64_t at_least;
    enum links_certainty certainty;
};

struct links_count links_lag_add(struct links_count a, struct links_count b);
/* The number for JSON, or -1 for null. It is 0 only if that is exact. */
int64_t links_lag_value(struct links_count c);
/* For a table: 12, ">=12" or null. The caller owns it. */
json_t *links_lag_cell(struct links_count c);

/* The last known end of the source, or -1. */
int64_t links_lag_source_end(const struct peer_link_result_peer_mirror_partition *p);
/* From the high watermark to the source's end. */
struct links_count links_lag_of_partition(const struct peer_link_result_peer_mirror *m,
                                          const struct peer_link_result_peer_mirror_partition *p);
/* The sum, with the partitions that only the source has. */
struct links_count links_lag_of_mirror(const struct peer_link_result_peer_mirror *m);
/* What the source has beyond the ends of the logs or, if `sealed` is not NULL, beyond its cuts. */
struct links_count links_lag_missing(const struct peer_link_result_peer_mirror *planned,
                                     const struct peer_link_result_peer_mirror *sealed);
/* When the mirror last had all records of the source, by the nodes' clocks. -1: never. */
int64_t links_lag_complete_ms(const struct peer_link_result_peer_mirror *m, int64_t now_ms);

#endif
