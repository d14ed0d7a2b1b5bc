#include "broker/cluster/stale_metrics.h"

#include <string.h>

#include "protocol/base/metric_set.h"
#include "raft-meta/quorum/raft_node.h"

#define MS_PER_S 1000.0

struct stale_metrics {
    struct env *env;
    _Atomic(struct raft_node *) raft;
    bool is_stale, was_confirmed; /* for the scrape in progress */
};

/* Both lists hold prefixes of names. */
static const char *const unknown_while_stale[] = {
    "fluxmq_consumergroup_",
    "fluxmq_sharegroup_lag",
    "fluxmq_sharegroup_oldest_unfinished_seconds",
    "fluxmq_sharegroup_unfinished_records",
    "fluxmq_sharegroup_unknown_lag_partitions",
    "fluxmq_transaction_markers_due",
    "fluxmq_transaction_oldest_open_seconds",
    "fluxmq_transactions_open",
    "kafka_cluster_partition_atminisr",
    "kafka_cluster_partition_insyncreplicascount",
    "kafka_cluster_partition_under",
    "kafka_consumergroup_",
    "kafka_controller_kafkacontroller_activebrokercount",
    "kafka_controller_kafkacontroller_fencedbrokercount",
    "kafka_controller_kafkacontroller_offlinepartitionscount",
    "kafka_controller_kafkacontroller_preferredreplicaimbalancecount",
    "kafka_server_replicafetchermanager_maxlag",
    "kafka_server_replicamanager_atminisrpartitioncount",
    "kafka_server_replicamanager_under",
    NULL,
};

/* These cannot change without a quorum. But a node that starts without one has only its last
 * snapshot, or an empty image. */
static const char *const unknown_until_confirmed[] = {
    "fluxmq_metadata_bytes",
    "fluxmq_nodes_in_maintenance",
    "fluxmq_schema_registry_bytes",
    "fluxmq_schema_registry_max_",
    "fluxmq_schema_registry_schemas",
    "fluxmq_schema_registry_subjects",
    "fluxmq_schema_registry_text_bytes",
    "fluxmq_schema_registry_user_share_percent",
    "fluxmq_schema_registry_versions",
    "fluxmq_transaction",
    "kafka_controller_controllerstats_uncleanleaderelections_total",
    "kafka_controller_kafkacontroller_global",
    "kafka_server_replicamanager_offlinereplicacount",
    "kafka_server_replicamanager_partitioncount",
    NULL,
};

static bool is_listed(const char *const *prefixes, const char *name)
{
    while (*prefixes != NULL && strncmp(name, *prefixes, strlen(*prefixes)) != 0)
        prefixes++;
    return *prefixes != NULL;
}

static bool is_unknown(void *ctx, const char *name)
{
    const struct stale_metrics *m = ctx;

    /* This name is a prefix of fluxmq_feature_level_highest, which is always known. */
    if (!m->was_confirmed && strcmp(name, "fluxmq_feature_level") == 0)
        return true;
    return (m->is_stale && is_listed(unknown_while_stale, name)) ||
           (!m->was_confirmed && is_listed(unknown_until_confirmed, name));
}

enum { AGE, STALE, METRICS };

static void collect(void *ctx, struct metric_lines *const *out)
{
    struct stale_metrics *m = ctx;
    struct raft_node *raft = atomic_load(&m->raft);

    if (raft != NULL) {
        struct quorum_view view;

        raft_node_quorum(raft, &view);

        uint64_t now_ns = env_now_ns(m->env);
        int64_t age_ms = quorum_view_age_ms(&view, now_ns);

        m->was_confirmed = age_ms >= 0;
        m->is_stale = quorum_view_is_stale(&view, now_ns);
        if (m->was_confirmed)
            metric_value(out[AGE], (double)age_ms / MS_PER_S);
    }
    metric_count(out[STALE], "", m->is_stale);
}

struct stale_metrics *stale_metrics_new(struct metrics *registry, struct env *env)
{
    static const struct metric_description descriptions[METRICS] = {
        [AGE] = {METRIC_GAUGE, "fluxmq_metadata_age_seconds",
                 "Time since the quorum last confirmed that this node's metadata is current; "
                 "absent until it first does"},
        [STALE] = {METRIC_GAUGE, "fluxmq_metadata_stale",
                   "1 while this node's metadata is stale, so that it omits the gauges of cluster "
                   "health and of groups"},
    };
    struct stale_metrics *m = xcalloc(1, sizeof *m);

    m->env = env;
    m->is_stale = true;
    metrics_add_set(registry, descriptions, METRICS, collect, m);
    metrics_omit_unknown(registry, is_unknown, m);
    return m;
}

void stale_metrics_watch(struct stale_metrics *m, struct raft_node *raft)
{
    atomic_store(&m->raft, raft);
}
