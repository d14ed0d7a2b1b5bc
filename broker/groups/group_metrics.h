/* broker/groups/group_metrics.h -- groups, their offsets and how far behind they are, as metrics.
 *
 * The names are those of the exporters that are in use beside Kafka, so that their dashboards and
 * alerts work. Of each partition its leader tells the lag, from its own high watermark; of each
 * group its coordinator tells the members: over all nodes each series is there once.
 * Abandoned topics and groups have no series, so they raise no alerts (GR7).
 *
 * Thread: any.
 */
#ifndef FLUXMQ_BROKER_GROUP_METRICS_H
#define FLUXMQ_BROKER_GROUP_METRICS_H

#include "raft-meta/image/image.h"

struct node;
void group_metrics_register(struct node *n); /* its images and replicas are there */

/* How many records that the group has not committed retention will soon delete, of partitions that
 * this node leads. Topics that it has abandoned by `cutoff_ms` do not count. */
int64_t group_expiring_records(struct node *n, const struct image *i, const struct group_image *g,
                               int64_t cutoff_ms);

#endif
