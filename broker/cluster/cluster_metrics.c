#include "broker/cluster/cluster_metrics.h"

#include <stdio.h>
#include <stdlib.h>

#include "broker/context/features.h"
#include "broker/context/node_context.h"
#include "raft-meta/fsm/maintenance.h"

struct cluster_metrics {
    struct node *home;
    struct mutex lock;
    uint64_t version GUARDED_BY(lock); /* of the image that was counted */
    struct cluster_counts counts GUARDED_BY(lock);
};

static void count_partition(const struct partition_image *p, int32_t node_id,
                            struct cluster_counts *out)
{
    out->partitions++;
    out->offline += p->leader < 0;
    out->imbalanced += p->leader != p->replicas[0];
    if (p->leader != node_id)
        return;
    out->at_min_isr += p->isr_count == p->effective_min_isr;
}

void cluster_count(const struct image *i, int32_t node_id, struct cluster_counts *out)
{
    *out = (struct cluster_counts){.unclean_elections = image_unclean_elections(i),
                                   .index = (int64_t)image_index(i),
                                   .time_ms = image_time_ms(i)};
    for (const struct topic_image *t = image_topic_next(i, STR_NULL); t != NULL;
         t = image_topic_next(i, t->name)) {
        out->topics++;
        for (int32_t p = 0; p < t->partition_count; p++)
            count_partition(topic_partition(t, p), node_id, out);
    }
    for (const struct broker_image *b = image_broker_next(i, -1); b != NULL;
         b = image_broker_next(i, b->id)) {
        out->in_maintenance += maintenance_has(maintenance_nodes(i), b->id);
        if (b->controller_only)
            continue;
        out->active_brokers += !b->fenced;
        out->fenced_brokers += b->fenced;
    }
}

static struct cluster_counts counts(struct cluster_metrics *m)
{
    struct cluster_counts c;

    mutex_lock(&m->lock);

    uint64_t version = atomic_load(&m->home->images.version);

    if (version != m->version) {
        struct image *i = image_slot_acquire(&m->home->images);

        cluster_count(i, m->home->config->node_id, &m->counts);
        m->version = version;
        image_unref(i);
    }
    c = m->counts;
    mutex_unlock(&m->lock);
    return c;
}

#define READ(field)                                                                                \
    static double read_##field(void *ctx)                                                          \
    {                                                                                              \
        return (double)counts(ctx).field;                                                          \
    }
READ(topics)
READ(partitions)
READ(offline)
READ(imbalanced)
READ(at_min_isr)
READ(active_brokers)
READ(fenced_brokers)
READ(in_maintenance)
READ(unclean_elections)
READ(index)
#undef READ

/* The metric is a wall time, as in Kafka. */
static double read_time_ms(void *ctx)
{
    const struct node *n = ((const struct cluster_metrics *)ctx)->home;
    int64_t time_ms = counts(ctx).time_ms;

    if (time_ms == 0)
        return 0;

    int64_t unix_ms = env_unix_ms(n->env);

    return (double)(unix_ms - cluster_time_age_ms(&n->images.time, time_ms, env_now_ns(n->env)));
}

static struct quorum_view quorum(const struct cluster_metrics *m)
{
    struct quorum_view q;

    raft_node_quorum(m->home->raft, &q);
    return q;
}

static double read_active_controller(void *ctx)
{
    const struct cluster_metrics *m = ctx;

    return quorum(m).leader_id == m->home->config->node_id ? 1.0 : 0.0;
}

static double read_quorum_leader(void *ctx)
{
    return quorum(ctx).leader_id;
}

static double read_quorum_epoch(void *ctx)
{
    return quorum(ctx).leader_epoch;
}

static double read_voters(void *ctx)
{
    return quorum(ctx).voter_count;
}

static double read_level(void *ctx)
{
    struct image *i = image_slot_acquire(&((struct cluster_metrics *)ctx)->home->images);
    double level = image_feature(i, "fluxmq.version");

    image_unref(i);
    return level;
}

static double read_highest_level(void *ctx)
{
    return ((const struct cluster_metrics *)ctx)->home->features[0].max;
}

static double read_one(void *ctx)
{
    (void)ctx;
    return 1;
}

static void add_build_info(struct cluster_metrics *m, const char *software)
{
    char labels[METRIC_LABEL_MAX];

    (void)snprintf(labels, sizeof labels, "version=\"%s\"", software);
    metrics_add_callback(m->home->metrics, METRIC_GAUGE, "fluxmq_build_info", labels,
                         "Always 1; the label has the version of this node's software", read_one,
                         m);
}

struct cluster_metrics *cluster_metrics_new(struct node *n, const char *software)
{
    struct cluster_metrics *m = xcalloc(1, sizeof *m);

    m->home = n;
    m->version = UINT64_MAX;
    mutex_init(&m->lock, n->env);

#define CONTROLLER "kafka_controller_kafkacontroller_"
    const struct {
        const char *name, *help;
        double (*read)(void *ctx);
    } gauges[] = {
        {CONTROLLER "activecontrollercount", "1 if this node is the active controller, otherwise 0",
         read_active_controller},
        {CONTROLLER "offlinepartitionscount", "Partitions of the cluster without a leader",
         read_offline},
        {CONTROLLER "globaltopiccount", "Topics of the cluster", read_topics},
        {CONTROLLER "globalpartitioncount", "Partitions of the cluster", read_partitions},
        {CONTROLLER "preferredreplicaimbalancecount",
         "Partitions of the cluster whose leader is not the preferred replica", read_imbalanced},
        {CONTROLLER "activebrokercount", "Registered brokers that are not fenced",
         read_active_brokers},
        {CONTROLLER "fencedbrokercount", "Registered brokers that are fenced", read_fenced_brokers},
        {"fluxmq_nodes_in_maintenance", "Nodes of the cluster that are in maintenance",
         read_in_maintenance},
        {CONTROLLER "lastappliedrecordoffset", "Index of the last applied metadata command",
         read_index},
        {CONTROLLER "lastappliedrecordtimestamp",
         "Cluster time of the last applied metadata command, in milliseconds; this is not wall "
         "time",
         read_time_ms},
        {"kafka_server_replicamanager_atminisrpartitioncount",
         "Partitions led by this node whose ISR is no larger than the min ISR", read_at_min_isr},
        {"kafka_server_raft_metrics_current_leader",
         "Node id of the quorum's leader, or -1 if this node knows none", read_quorum_leader},
        {"kafka_server_raft_metrics_current_epoch", "Current epoch (Raft term) of the quorum",
         read_quorum_epoch},
        {"kafka_server_raft_metrics_number_of_voters", "Voters of the quorum", read_voters},
        {"fluxmq_feature_level", "Level of fluxmq.version that the cluster has finalized",
         read_level},
        {"fluxmq_feature_level_highest", "Highest level of fluxmq.version that this node supports",
         read_highest_level},
    };
#undef CONTROLLER

    for (size_t i = 0; i < ARRAY_COUNT(gauges); i++)
        metrics_add_callback(n->metrics, METRIC_GAUGE, gauges[i].name, "", gauges[i].help,
                             gauges[i].read, m);
    metrics_add_callback(n->metrics, METRIC_COUNTER,
                         "kafka_controller_controllerstats_uncleanleaderelections_total", "",
                         "Leaders elected from outside the ISR and ELR since the cluster was "
                         "formed; acknowledged records may be lost",
                         read_unclean_elections, m);
    if (software != NULL)
        add_build_info(m, software);
    return m;
}

void cluster_metrics_free(struct cluster_metrics *m)
{
    if (m == NULL)
        return;
    mutex_deinit(&m->lock);
    free(m);
}
