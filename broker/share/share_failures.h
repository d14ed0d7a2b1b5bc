/* broker/share/share_failures.h -- the failing records of the share partitions that a node leads.
 *
 * SH12 in share_partition.h says which records are failing. Their delivery counts are stored, so a
 * new leader lists them again as soon as it has loaded the state.
 *
 * Thread: any.
 */
#ifndef FLUXMQ_BROKER_SHARE_FAILURES_H
#define FLUXMQ_BROKER_SHARE_FAILURES_H

#include "broker/share/share_partition.h"
#include "raft-meta/image/partition_set.h"

#define SHARE_FAILURES_GROUP_BYTES 256

struct node;

struct share_failures_row {
    char group[SHARE_FAILURES_GROUP_BYTES]; /* escaped, and shortened to fit */
    struct topic_partition place;
    struct share_failures failures;
};

/* Fills `rows` with the share partitions whose records began to fail first. Returns the number of
 * all share partitions with failing records, which may be above `capacity`. */
int32_t share_failures_list(struct node *n, struct share_failures_row *rows, int32_t capacity);

#endif
