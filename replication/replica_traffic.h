/* replication/replica_traffic.h -- counts what clients write to and read from each replica.
 *
 * The counters are part of the replica, so counting takes no lookup and no lock.
 *
 * Thread: any may count; one at a time may collect.
 */
#ifndef FLUXMQ_REPLICATION_REPLICA_TRAFFIC_H
#define FLUXMQ_REPLICATION_REPLICA_TRAFFIC_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

struct replica;

enum traffic_kind {
    TRAFFIC_BYTES_IN,
    TRAFFIC_RECORDS_IN,
    TRAFFIC_BYTES_OUT, /* to consumers, not to followers */
    TRAFFIC_PRODUCES,
    TRAFFIC_FAILED_PRODUCES,
    TRAFFIC_FETCHES,
    TRAFFIC_FAILED_FETCHES,
    TRAFFIC_KINDS,
};

struct traffic {
    uint64_t counts[TRAFFIC_KINDS];
};

void replica_traffic_on_append(struct replica *r, size_t bytes, int32_t records);
/* These count one partition of a response. They do nothing if `r` is NULL. */
void replica_traffic_on_produce(struct replica *r, bool failed);
void replica_traffic_on_fetch(struct replica *r, size_t consumer_bytes, bool failed);
/* Call it after that, if the response has records. Returns whether the same records were sent a
 * while ago, as they are to a reader that has found them damaged. It is only a hint. */
bool replica_traffic_is_resent(struct replica *r, int64_t offset, uint64_t now_ns);

/* What was counted since the replica was opened. Any thread. */
uint64_t replica_traffic_total(struct replica *r, enum traffic_kind kind);

/* Returns what was counted since the replica was opened, and adds to *sum what was counted since
 * the last call. So a sum over a topic's replicas does not fall when one of them is removed. */
struct traffic replica_traffic_collect(struct replica *r, struct traffic *sum);

#endif
