/* broker/cluster/cluster_metrics.h -- what a node's image says of the whole cluster, as metrics
 * under Kafka's names. Each node says the same, as far as it has heard; the counts are made at a
 * scrape, once for each new image.
 *
 * Thread: any.
 */
#ifndef FLUXMQ_BROKER_CLUSTER_METRICS_H
#define FLUXMQ_BROKER_CLUSTER_METRICS_H

#include "raft-meta/image/image.h"

struct cluster_counts {
    int64_t topics, partitions;
    int64_t offline;    /* partitions without a leader */
    int64_t imbalanced; /* not led by their preferred replica */
    int64_t at_min_isr; /* among those that `node_id` leads */
    int64_t active_brokers, fenced_brokers;
    int64_t in_maintenance; /* nodes */
    int64_t unclean_elections;
    int64_t index, time_ms; /* of the last applied command */
};
void cluster_count(const struct image *i, int32_t node_id, struct cluster_counts *out);

struct node;
struct cluster_metrics;
/* Registers them; the raft node is there. `software` is as in struct node_options. */
struct cluster_metrics *cluster_metrics_new(struct node *n, const char *software);
void cluster_metrics_free(struct cluster_metrics *m);

#endif
