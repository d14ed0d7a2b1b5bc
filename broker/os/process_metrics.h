/* broker/os/process_metrics.h -- what the kernel says about this process, under the names that
 * Prometheus' client libraries and Kafka use. A figure that cannot be read has no series.
 */
#ifndef FLUXMQ_BROKER_PROCESS_METRICS_H
#define FLUXMQ_BROKER_PROCESS_METRICS_H

struct metrics;

void process_metrics_register(struct metrics *m);

#endif
