/* broker/network/worker_metrics.c -- the names under which the counters of a worker are exported.
 */
#include "broker/network/worker.h"

#include <stdio.h>

#include "broker/context/node_context.h"
#include "protocol/wire/api.h"

void worker_count_connection(struct worker *w, const struct listener_config *listener, int change)
{
    const struct config *c = w->node->config;

    for (int i = 0; i < c->listener_count; i++) {
        if (&c->listeners[i] == listener)
            atomic_fetch_add(&w->metrics.connections[i], change);
    }
}

void worker_register_refusals(struct metrics *m, const struct counter *refusals)
{
    metrics_add(m, METRIC_COUNTER, "fluxmq_connections_rejected_total", "",
                "Connections closed at a limit of connections or descriptors", refusals);
}

void worker_register_metrics(struct worker *w)
{
    struct metrics *m = w->node->metrics;
    char label[96];

#define COUNT(field, name, help) metrics_add(m, METRIC_COUNTER, name, "", help, &w->metrics.field)
    COUNT(bytes_in, "kafka_server_brokertopicmetrics_bytesin_total", "Record bytes produced");
    COUNT(bytes_out, "kafka_server_brokertopicmetrics_bytesout_total",
          "Record bytes fetched by consumers");
    COUNT(replication_bytes_out, "kafka_server_brokertopicmetrics_replicationbytesout_total",
          "Record bytes fetched by followers");
    COUNT(messages_in, "kafka_server_brokertopicmetrics_messagesin_total", "Records produced");
    COUNT(produce_requests, "kafka_server_brokertopicmetrics_totalproducerequests_total",
          "Produce requests; a topic's series counts each of its partitions");
    COUNT(fetch_requests, "kafka_server_brokertopicmetrics_totalfetchrequests_total",
          "Fetch requests; a topic's series counts each partition that was read");
    COUNT(failed_produce_requests, "kafka_server_brokertopicmetrics_failedproducerequests_total",
          "Produce requests in which a partition failed; a topic's series counts each one");
    COUNT(failed_fetch_requests, "kafka_server_brokertopicmetrics_failedfetchrequests_total",
          "Fetch requests in which a partition failed; a topic's series counts each one");
    COUNT(connections_accepted, "fluxmq_connections_accepted_total", "Connections accepted");
    COUNT(connections_closed, "fluxmq_connections_closed_total", "Connections closed");
    COUNT(connections_moved, "fluxmq_connections_moved_total",
          "Times that a connection moved to another worker thread");
    worker_register_refusals(m, &w->metrics.connections_rejected);
    COUNT(bad_requests, "fluxmq_bad_requests_total",
          "Connections closed because of an invalid request; the log has the reasons");
    COUNT(duplicate_batches, "fluxmq_duplicate_batches_total",
          "Retried batches of idempotent producers that were already stored");
    COUNT(schema_refused_records, "fluxmq_schema_refused_records_total",
          "Records in the batches that schema validation refused");
#undef COUNT
    metrics_add_histogram(
        m, "fluxmq_group_rebalance_duration_seconds", "",
        "Time from the start of a rebalance until the last member has its new assignment",
        &w->metrics.rebalances);
    metrics_add_histogram(
        m, "fluxmq_worker_turn_duration_seconds", "",
        "Time for which a worker thread was busy before it polled its connections again",
        &w->metrics.turns);
    for (size_t i = 0; i < api_count; i++) {
        const struct api_desc *a = api_at(i);

        if (a->key >= (int)ARRAY_COUNT(w->metrics.requests))
            continue;
        (void)snprintf(label, sizeof label, "request=\"%s\"", a->name);
        metrics_add(m, METRIC_COUNTER, "kafka_network_requestmetrics_requests_total", label,
                    "Requests that got a response, by API", &w->metrics.requests[a->key]);
        metrics_add_histogram(m, "fluxmq_request_duration_seconds", label,
                              "Time from receiving a whole request to its response, by API",
                              &w->metrics.latency[a->key]);
    }
}
