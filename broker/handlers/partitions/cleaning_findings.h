/* broker/handlers/partitions/cleaning_findings.h -- what `fluxmq status` is told about the
 * compaction of one replica, in the response to DescribeLogDirs.
 *
 * Thread: any.
 */
#ifndef FLUXMQ_BROKER_CLEANING_FINDINGS_H
#define FLUXMQ_BROKER_CLEANING_FINDINGS_H

#include "replication/replica_manager.h"
#include "storage/format/checkpoint.h"

/* Adds a sentence to `out` if the replica's last round failed, and another if this node leads and a
 * follower holds the removal offset back. */
void cleaning_findings(struct replica *r, struct text *out);

#endif
