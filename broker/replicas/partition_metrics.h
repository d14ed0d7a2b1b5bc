/* broker/replicas/partition_metrics.h -- the series of each topic and partition on this node.
 *
 * Invariants:
 *   - No metric has more labelled series than metrics.topic.series.max or
 *     metrics.partition.series.max allows.
 *   - A topic keeps its series for as long as the node has a replica of it, and its counters never
 *     fall meanwhile.
 *   - A size or a health flag is in exactly one series of its metric. What has no labelled series
 *     is in the series without labels, so sum() is right whatever the limits are.
 *
 * The traffic counters differ, as they do in Kafka: their series without labels is the node's
 * total.
 *
 * Thread: the scraping thread, under the registry's lock (metric_set.h).
 */
#ifndef FLUXMQ_BROKER_PARTITION_METRICS_H
#define FLUXMQ_BROKER_PARTITION_METRICS_H

struct node;
struct partition_metrics;

/* Registers the metrics. The node's replica manager must exist. */
struct partition_metrics *partition_metrics_new(struct node *n);
void partition_metrics_free(struct partition_metrics *m);

#endif
