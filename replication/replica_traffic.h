/* replication/replica_traffic.h -- counts what clients write to and read from each replica.
 *
 * The counters are part of the replica, so counting takes no lookup and no lock. The reader of the
 * counters is given each increment exactly once: by replica_traffic_collect() while the replica
 * exists, and by replica_traffic_unattributed() after its removal. A sum of what it was given
 * therefore never falls when a partition moves to another node.
 *
 * Thread: any.
 */
#ifndef FLUXMQ_REPLICATION_REPLICA_TRAFFIC_H
#define FLUXMQ_REPLICATION_REPLICA_TRAFFIC_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

struct replica;
struct replica_manager;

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
/* These count one partition of a response. `r` is NULL if the request found no replica of it. */
void replica_traffic_on_produce(struct replica_manager *m, struct replica *r, bool failed);
void replica_traffic_on_fetch(struct replica_manager *m, struct replica *r, size_t consumer_bytes,
                              bool failed);

/* Adds to *sum what was counted since the last call for this replica, and returns what was counted
 * since the replica was opened. */
struct traffic replica_traffic_collect(struct replica *r, struct traffic *sum);
/* What found no replica, plus what removed replicas had counted since their last collection. */
struct traffic replica_traffic_unattributed(const struct replica_manager *m);
/* For replica_manager_remove(). */
void replica_traffic_retire(struct replica *r);

#endif
