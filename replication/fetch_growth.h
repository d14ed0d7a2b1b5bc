/* replication/fetch_growth.h -- how many bytes a follower asks for of a partition that lags.
 *
 * A follower gets one response for each round trip, so a fixed limit bounds a partition's rate on a
 * long link. A partition *lags* here if a response had more than half of the usual limit for it.
 * That includes an in-sync follower of a busy partition.
 *
 * The limit of such partitions doubles while responses take at most twice the connection's shortest
 * time, and halves if they take four times that. So it grows only while the time goes to the link's
 * latency, and the other partitions, which wait for the whole response, lose little. It also leaves
 * them what they last took of the response, and the usual limit once more.
 *
 * A core: it reads no clock. A zeroed struct is that of a new connection.
 */
#ifndef FLUXMQ_REPLICATION_FETCH_GROWTH_H
#define FLUXMQ_REPLICATION_FETCH_GROWTH_H

#include <stdint.h>

struct fetch_growth {
    uint64_t shortest_ns; /* from a request to its response; 0: there was none */
    int32_t bytes;        /* the limit of a lagging partition, if it is above the usual one */
};

struct fetch_growth_response {
    uint64_t took_ns;
    int32_t usual_bytes, lagging_bytes_max, response_bytes_max; /* the configured limits */
    int64_t lagging_count;
    int64_t lagging_bytes, other_bytes; /* the records of those partitions, and of the rest */
};

void fetch_growth_on_response(struct fetch_growth *g, const struct fetch_growth_response *r);

#endif
