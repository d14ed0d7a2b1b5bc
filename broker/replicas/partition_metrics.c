#include "broker/replicas/partition_metrics.h"

#include <stdio.h>
#include <stdlib.h>

#include "broker/context/node_context.h"
#include "broker/context/tier_view.h"
#include "protocol/base/metric_set.h"
#include "replication/replica_traffic.h"

#define TOPICS_MAX_KEY     "metrics.topic.series.max"
#define PARTITIONS_MAX_KEY "metrics.partition.series.max"
#define LABELS_SIZE        300 /* a legal topic name needs no escaping */

/* The first TRAFFIC_KINDS metrics are those of enum traffic_kind, for each topic. */
enum {
    TOPIC_SIZE = TRAFFIC_KINDS,
    /* These are added up for the replicas that the limit omits. */
    SIZE,
    SEGMENTS,
    REPLICAS,
    IN_SYNC_REPLICAS,
    UNDER_REPLICATED,
    AT_MIN_ISR,
    UNDER_MIN_ISR,
    /* These are not. */
    START_OFFSET,
    END_OFFSET,
    HIGH_WATERMARK,
    BYTES_IN,
    RECORDS_IN,
    BYTES_OUT,
    OMITTED,
    METRICS,
};

/* worker_metrics.c describes these metrics, and registers the node's total of each. */
#define TOPIC_COUNTER(name)                                                                        \
    {                                                                                              \
        METRIC_COUNTER, "kafka_server_brokertopicmetrics_" name "_total", NULL                     \
    }

static const struct metric_description descriptions[METRICS] = {
    [TRAFFIC_BYTES_IN] = TOPIC_COUNTER("bytesin"),
    [TRAFFIC_RECORDS_IN] = TOPIC_COUNTER("messagesin"),
    [TRAFFIC_BYTES_OUT] = TOPIC_COUNTER("bytesout"),
    [TRAFFIC_PRODUCES] = TOPIC_COUNTER("totalproducerequests"),
    [TRAFFIC_FAILED_PRODUCES] = TOPIC_COUNTER("failedproducerequests"),
    [TRAFFIC_FETCHES] = TOPIC_COUNTER("totalfetchrequests"),
    [TRAFFIC_FAILED_FETCHES] = TOPIC_COUNTER("failedfetchrequests"),
    [TOPIC_SIZE] = {METRIC_GAUGE, "fluxmq_topic_log_size_bytes",
                    "Bytes in a topic's replicas on this node"},
    [SIZE] = {METRIC_GAUGE, "kafka_log_log_size", "Bytes in a replica's log"},
    [SEGMENTS] = {METRIC_GAUGE, "kafka_log_log_numlogsegments", "Segments of a replica's log"},
    [REPLICAS] = {METRIC_GAUGE, "kafka_cluster_partition_replicascount",
                  "Replicas of a partition that this node leads"},
    [IN_SYNC_REPLICAS] = {METRIC_GAUGE, "kafka_cluster_partition_insyncreplicascount",
                          "Size of the ISR of a partition that this node leads"},
    [UNDER_REPLICATED] = {METRIC_GAUGE, "kafka_cluster_partition_underreplicated",
                          "1 if a partition that this node leads has an ISR smaller than its "
                          "replication factor"},
    [AT_MIN_ISR] = {METRIC_GAUGE, "kafka_cluster_partition_atminisr",
                    "1 if a partition that this node leads has an ISR of exactly the min ISR"},
    [UNDER_MIN_ISR] = {METRIC_GAUGE, "kafka_cluster_partition_underminisr",
                       "1 if a partition that this node leads has an ISR smaller than the min ISR"},
    [START_OFFSET] = {METRIC_GAUGE, "kafka_log_log_logstartoffset",
                      "Log start offset of a replica"},
    [END_OFFSET] = {METRIC_GAUGE, "kafka_log_log_logendoffset", "Log end offset of a replica"},
    [HIGH_WATERMARK] = {METRIC_GAUGE, "kafka_topic_partition_current_offset",
                        "High watermark of a partition that this node leads"},
    [BYTES_IN] = {METRIC_COUNTER, "fluxmq_partition_bytes_in_total",
                  "Record bytes produced to a partition through this node"},
    [RECORDS_IN] = {METRIC_COUNTER, "fluxmq_partition_records_in_total",
                    "Records produced to a partition through this node"},
    [BYTES_OUT] = {METRIC_COUNTER, "fluxmq_partition_bytes_out_total",
                   "Record bytes that consumers fetched from a partition on this node"},
    [OMITTED] = {METRIC_GAUGE, "fluxmq_topic_metric_series_omitted",
                 "Topics or replicas that have no series because of " TOPICS_MAX_KEY
                 " or " PARTITIONS_MAX_KEY},
};

struct topic_series {
    struct text_node by_name;
    struct list_node node;
    struct traffic traffic;
    int64_t size_bytes; /* as the last scrape found it */
    bool is_present;    /* the scrape in progress has found a replica */
    char name[LOG_TOPIC_SIZE];
};

struct partition_metrics {
    struct node *node;
    struct hmap by_name;
    struct list topics; /* those that have series, oldest first */
};

struct scrape {
    struct partition_metrics *metrics;
    struct metric_lines *const *out;
    const struct image *image;
    int64_t topics_max, partitions_max;
    char previous_topic[LOG_TOPIC_SIZE];
    int32_t previous;                  /* replicas come in the order of topic name and partition */
    struct topic_series *topic;        /* of `previous` */
    struct topic_series *other_topics; /* stands for all topics that have no series */
    int64_t topics_omitted, partitions_written, partitions_omitted;
    int64_t rest[METRICS];
};

/* ---- topics ---- */

static struct topic_series *series_of_topic(struct scrape *s, const char *name)
{
    struct partition_metrics *m = s->metrics;
    struct text_node *found = hmap_find_text(&m->by_name, str_from(name));

    if (found != NULL)
        return CONTAINER_OF(found, struct topic_series, by_name);
    if ((int64_t)m->by_name.count >= s->topics_max) {
        s->topics_omitted++;
        return s->other_topics;
    }

    struct topic_series *t = xcalloc(1, sizeof *t);

    (void)snprintf(t->name, sizeof t->name, "%s", name);
    hmap_insert_text(&m->by_name, &t->by_name, str_from(t->name));
    list_push_back(&m->topics, &t->node);
    return t;
}

/* A topic that has left this node loses its series, and another may have them at the next scrape.
 */
static void write_topics(const struct scrape *s)
{
    struct partition_metrics *m = s->metrics;
    char labels[LABELS_SIZE];

    for (size_t left = m->by_name.count; left > 0; left--) {
        struct topic_series *t = list_entry(list_pop_front(&m->topics), struct topic_series, node);

        if (!t->is_present) {
            hmap_remove(&m->by_name, &t->by_name.node);
            free(t);
            continue;
        }
        (void)snprintf(labels, sizeof labels, "topic=\"%s\"", t->name);
        for (int k = 0; k < TRAFFIC_KINDS; k++)
            metric_count(s->out[k], labels, (int64_t)t->traffic.counts[k]);
        metric_count(s->out[TOPIC_SIZE], labels, t->size_bytes);
        t->size_bytes = 0;
        t->is_present = false;
        list_push_back(&m->topics, &t->node);
    }
}

/* ---- partitions ---- */

/* `labels` is NULL for a replica that has no series of its own. */
static void write_or_add(struct scrape *s, const char *labels, int metric, int64_t value)
{
    if (labels != NULL)
        metric_count(s->out[metric], labels, value);
    else
        s->rest[metric] += value;
}

/* Returns whether this node leads the partition. */
static bool write_health(struct scrape *s, const char *labels, const struct log_identity *id)
{
    const struct topic_image *t = image_topic_by_id(s->image, &id->topic_id);
    const struct partition_image *p = t != NULL ? topic_partition(t, id->partition) : NULL;

    if (p == NULL || p->leader != s->metrics->node->config->node_id)
        return false;
    write_or_add(s, labels, REPLICAS, p->replica_count);
    write_or_add(s, labels, IN_SYNC_REPLICAS, p->isr_count);
    write_or_add(s, labels, UNDER_REPLICATED, p->isr_count < p->replica_count - p->adding_count);
    write_or_add(s, labels, AT_MIN_ISR, p->isr_count == p->effective_min_isr);
    write_or_add(s, labels, UNDER_MIN_ISR, p->isr_count < p->effective_min_isr);
    return true;
}

static void write_progress(const struct scrape *s, const char *labels, struct replica *r,
                           const struct traffic *traffic, bool leads)
{
    const struct log_identity *id = log_identity(replica_log(r));
    struct replica_view view;

    replica_look(r, &view);
    metric_count(
        s->out[START_OFFSET], labels,
        tier_view_log_start(s->image, &id->topic_id, id->partition, view.log_start_offset));
    metric_count(s->out[END_OFFSET], labels, view.log_end_offset);
    if (leads)
        metric_count(s->out[HIGH_WATERMARK], labels, view.high_watermark);
    metric_count(s->out[BYTES_IN], labels, (int64_t)traffic->counts[TRAFFIC_BYTES_IN]);
    metric_count(s->out[RECORDS_IN], labels, (int64_t)traffic->counts[TRAFFIC_RECORDS_IN]);
    metric_count(s->out[BYTES_OUT], labels, (int64_t)traffic->counts[TRAFFIC_BYTES_OUT]);
}

static void visit_replica(void *ctx, struct replica *r)
{
    struct scrape *s = ctx;
    const struct log_identity *id = log_identity(replica_log(r));
    bool is_same_topic = s->topic != NULL && strcmp(id->topic, s->previous_topic) == 0;
    /* While a topic is replaced by one of the same name, two replicas could have equal labels. */
    bool is_repeated = is_same_topic && id->partition == s->previous;
    int64_t size_bytes = log_size_bytes(replica_log(r));
    char text[LABELS_SIZE];
    const char *labels = NULL;

    if (!is_same_topic) {
        s->topic = series_of_topic(s, id->topic);
        (void)snprintf(s->previous_topic, sizeof s->previous_topic, "%s", id->topic);
    }
    s->previous = id->partition;
    s->topic->is_present = true;
    s->topic->size_bytes += size_bytes;

    struct traffic traffic = replica_traffic_collect(r, &s->topic->traffic);

    if (s->partitions_written < s->partitions_max && !is_repeated) {
        (void)snprintf(text, sizeof text, "topic=\"%s\",partition=\"%d\"", id->topic,
                       id->partition);
        labels = text;
        s->partitions_written++;
    } else {
        s->partitions_omitted++;
    }
    write_or_add(s, labels, SIZE, size_bytes);
    write_or_add(s, labels, SEGMENTS, log_segment_count(replica_log(r)));

    bool leads = write_health(s, labels, id);

    if (labels != NULL)
        write_progress(s, labels, r, &traffic, leads);
}

/* ---- what has no series of its own ---- */

static void write_rest(const struct scrape *s)
{
    if (s->topics_omitted > 0)
        metric_count(s->out[TOPIC_SIZE], "", s->other_topics->size_bytes);
    for (int metric = SIZE; metric < START_OFFSET && s->partitions_omitted > 0; metric++)
        metric_count(s->out[metric], "", s->rest[metric]);
    metric_count(s->out[OMITTED], "per=\"topic\"", s->topics_omitted);
    metric_count(s->out[OMITTED], "per=\"partition\"", s->partitions_omitted);
}

static void collect(void *ctx, struct metric_lines *const *out)
{
    struct partition_metrics *m = ctx;
    struct node *n = m->node;
    struct image *i = image_slot_acquire(&n->images);
    struct topic_series other_topics = {0};
    struct scrape s = {.metrics = m,
                       .other_topics = &other_topics,
                       .out = out,
                       .image = i,
                       .topics_max = config_number(n->config, NULL, TOPICS_MAX_KEY),
                       .partitions_max = config_number(n->config, NULL, PARTITIONS_MAX_KEY)};

    replica_manager_each(n->replicas, visit_replica, &s);
    write_topics(&s);
    write_rest(&s);
    image_unref(i);
}

struct partition_metrics *partition_metrics_new(struct node *n)
{
    struct partition_metrics *m = xcalloc(1, sizeof *m);

    m->node = n;
    hmap_init(&m->by_name, 0); /* the limit on topics bounds the cost of collisions */
    list_init(&m->topics);
    metrics_add_set(n->metrics, descriptions, METRICS, collect, m);
    return m;
}

void partition_metrics_free(struct partition_metrics *m)
{
    if (m == NULL)
        return;
    for (struct hmap_node *n; (n = hmap_pop(&m->by_name)) != NULL;)
        free(CONTAINER_OF(n, struct topic_series, by_name.node));
    hmap_deinit(&m->by_name);
    free(m);
}
