/* broker/network/load_metrics.h -- how loaded a node is: its workers, listeners and disks.
 *
 * Thread: the scraping thread, under the registry's lock (metric_set.h).
 */
#ifndef FLUXMQ_BROKER_LOAD_METRICS_H
#define FLUXMQ_BROKER_LOAD_METRICS_H

struct load_metrics;
struct node;

/* Registers the metrics. The node's workers and log manager must exist. free() releases them. */
struct load_metrics *load_metrics_new(struct node *n);

#endif
