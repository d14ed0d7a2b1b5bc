#include "broker/network/load_metrics.h"

#include "broker/config/config_client_access.h"
#include "broker/context/node_context.h"
#include "broker/network/worker.h"
#include "protocol/base/elapsed.h"
#include "protocol/base/metric_set.h"
#include "protocol/base/recent_ratio.h"

enum { NETWORK_IDLE, HANDLER_IDLE, CONNECTIONS, DISK_AVAILABLE, DISK_SIZE, METRICS };

static const struct metric_description descriptions[METRICS] = {
    [NETWORK_IDLE] = {METRIC_GAUGE, "kafka_network_socketserver_networkprocessoravgidle_percent",
                      "Recent part of the time, from 0 to 1, in which the workers were idle"},
    [HANDLER_IDLE] = {METRIC_GAUGE,
                      "kafka_server_kafkarequesthandlerpool_requesthandleravgidle_percent",
                      "The same as networkprocessoravgidle_percent, because workers also handle "
                      "the requests"},
    [CONNECTIONS] = {METRIC_GAUGE, "kafka_server_socket_server_metrics_connection_count",
                     "Open connections, by listener"},
    [DISK_AVAILABLE] = {METRIC_GAUGE, "fluxmq_log_directory_available_bytes",
                        "Free space on the file system of a log directory"},
    [DISK_SIZE] = {METRIC_GAUGE, "fluxmq_log_directory_capacity_bytes",
                   "Size of the file system of a log directory"},
};

struct load_metrics {
    struct node *node;
    uint64_t started_ns;
    struct recent_ratio busy;
};

static void write_idle(struct load_metrics *m, struct metric_lines *const *out)
{
    const struct node *n = m->node;
    struct ratio_reading now = {.at_ns = env_now_ns(n->env)};
    double busy;

    now.denominator = (double)elapsed_ns(now.at_ns, m->started_ns) / 1000 * n->worker_count;
    for (int w = 0; w < n->worker_count; w++)
        now.numerator += (double)counter_get(&n->workers[w]->metrics.turns.sum_us);
    if (!recent_ratio_read(&m->busy, now, &busy))
        return;
    metric_value(out[NETWORK_IDLE], MAX(1 - busy, 0.0));
    metric_value(out[HANDLER_IDLE], MAX(1 - busy, 0.0));
}

static void write_connections(const struct node *n, struct metric_lines *out)
{
    char label[2 * METRIC_LABEL_MAX + 1];

    for (int l = 0; l < n->config->listener_count; l++) {
        const struct listener_config *listener = &n->config->listeners[l];
        int count = 0;

        for (int w = 0; w < n->worker_count; w++)
            count += atomic_load(&n->workers[w]->metrics.connections[l]);
        if (!listener->controller || config_client_access(n->config) != CLIENT_ACCESS_NONE)
            metric_line(out, count, "listener=\"%s\"",
                        metric_label(str_from(listener->name), label));
    }
}

static void write_disks(const struct node *n, struct metric_lines *const *out)
{
    char label[2 * METRIC_LABEL_MAX + 1];

    for (int d = 0; d < log_manager_dir_count(n->logs); d++) {
        struct log_dir_view view;

        log_manager_dir_view(n->logs, d, &view);
        if (view.offline_reason != NULL || view.space.total_bytes == 0)
            continue;
        (void)metric_label(str_from(view.path), label);
        metric_line(out[DISK_AVAILABLE], (double)view.space.free_bytes, "path=\"%s\"", label);
        metric_line(out[DISK_SIZE], (double)view.space.total_bytes, "path=\"%s\"", label);
    }
}

static void collect(void *ctx, struct metric_lines *const *out)
{
    struct load_metrics *m = ctx;

    write_idle(m, out);
    write_connections(m->node, out[CONNECTIONS]);
    write_disks(m->node, out);
}

struct load_metrics *load_metrics_new(struct node *n)
{
    struct load_metrics *m = xcalloc(1, sizeof *m);

    m->node = n;
    m->started_ns = env_now_ns(n->env);
    metrics_add_set(n->metrics, descriptions, METRICS, collect, m);
    return m;
}
