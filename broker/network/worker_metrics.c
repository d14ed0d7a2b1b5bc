/* broker/network/worker_metrics.c -- the names under which the counters of a worker are exported.
 */
#include "broker/network/worker.h"

#include <stdio.h>

#include "broker/context/node_context.h"
#include "protocol/wire/api.h"

void worker_register_metrics(struct worker *w)
{
    struct metrics *m = w->node->metrics;
    char label[96];

#define COUNT(field, name, help) metrics_add(m, METRIC_COUNTER, name, "", help, &w->metrics.field)
    COUNT(bytes_in, "kafka_server_brokertopicmetrics_bytesin_total", "Record bytes produced");
    COUNT(bytes_out, "kafka_server_brokertopicmetrics_bytesout_total", "Record bytes fetched");
    COUNT(replication_bytes_out, "kafka_server_brokertopicmetrics_replicationbytesout_total",
          "Record bytes fetched by followers");
    COUNT(messages_in, "kafka_server_brokertopicmetrics_messagesin_total", "Records produced");
    COUNT(produce_requests, "kafka_server_brokertopicmetrics_totalproducerequests_total",
          "Partitions produced to");
    COUNT(fetch_requests, "kafka_server_brokertopicmetrics_totalfetchrequests_total",
          "Partitions fetched from");
    COUNT(failed_produce_requests, "kafka_server_brokertopicmetrics_failedproducerequests_total",
          "Partitions whose Produce failed");
    COUNT(failed_fetch_requests, "kafka_server_brokertopicmetrics_failedfetchrequests_total",
          "Partitions whose Fetch failed");
    COUNT(connections_accepted, "fluxmq_connections_accepted_total", "Connections accepted");
    COUNT(connections_closed, "fluxmq_connections_closed_total", "Connections closed");
    COUNT(connections_rejected, "fluxmq_connections_rejected_total",
          "Connections closed at max.connections or max.connections.per.ip");
    COUNT(bad_requests, "fluxmq_bad_requests_total",
          "Connections closed for what they sent, counted by reason in the log");
    COUNT(duplicate_batches, "fluxmq_duplicate_batches_total",
          "Batches of idempotent producers that had been stored before");
#undef COUNT
    metrics_add_histogram(m, "fluxmq_group_rebalance_duration_seconds", "",
                          "From the first change of a group to the last member's new share",
                          &w->metrics.rebalances);
    metrics_add_histogram(m, "fluxmq_worker_turn_duration_seconds", "",
                          "For how long a worker looked at no other connection", &w->metrics.turns);
    for (size_t i = 0; i < api_count; i++) {
        const struct api_desc *a = api_at(i);

        if (a->key >= (int)ARRAY_COUNT(w->metrics.requests))
            continue;
        (void)snprintf(label, sizeof label, "request=\"%s\"", a->name);
        metrics_add(m, METRIC_COUNTER, "kafka_network_requestmetrics_requests_total", label,
                    "Requests answered", &w->metrics.requests[a->key]);
        metrics_add_histogram(m, "fluxmq_request_duration_seconds", label,
                              "From the whole request to its answer", &w->metrics.latency[a->key]);
    }
}
