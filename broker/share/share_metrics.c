/* broker/share/share_metrics.c -- the metrics of share partitions. A partition's leader exports
 * them, so each series exists once in the cluster. A scrape changes nothing. */
#include "broker/share/share_leader_internal.h"

#include "protocol/base/metric_set.h"

#define MS_PER_S 1000.0

enum {
    LAG,
    AGE,
    IN_FLIGHT,
    LAG_SUM,
    UNKNOWN,
    DEAD_LETTERS,
    LOST,
    ARCHIVED,
    DROPPED,
    EXPIRED,
    ACKNOWLEDGED,
    WRITE_FAILURES,
    OMITTED,
    METRICS
};

static const struct metric_description descriptions[METRICS] = {
    [LAG] = {METRIC_GAUGE, "fluxmq_sharegroup_lag",
             "Records that a share group can read and has not finished"},
    [AGE] = {METRIC_GAUGE, "fluxmq_sharegroup_oldest_unfinished_seconds",
             "Age of a share group's first unfinished record by its timestamp; 0 without lag"},
    [IN_FLIGHT] = {METRIC_GAUGE, "kafka_server_sharepartitionmetrics_inflightmessagecount",
                   "Records that were delivered to a share group and are not finished"},
    [LAG_SUM] = {METRIC_GAUGE, "fluxmq_sharegroup_unfinished_records",
                 "Lag of a share group over the partitions that this node leads; no limit on "
                 "series applies"},
    [UNKNOWN] = {METRIC_GAUGE, "fluxmq_sharegroup_unknown_lag_partitions",
                 "Partitions that are missing from a share group's lag, because they are offline "
                 "or this node has not loaded their state"},
    [DEAD_LETTERS] = {METRIC_GAUGE, "fluxmq_sharegroup_dead_letters_pending",
                      "Failed records of a share group that are not yet in its dead-letter topic"},
    [LOST] =
        {METRIC_COUNTER, "fluxmq_sharegroup_lost_records_total",
         "Records that retention or DeleteRecords deleted before a share group had finished them"},
    [ARCHIVED] = {METRIC_COUNTER, "fluxmq_sharegroup_archived_records_total",
                  "Records of a share group that were rejected or have reached the delivery limit"},
    [DROPPED] = {METRIC_GAUGE, "fluxmq_sharegroup_dropped_records",
                 "Records that a share group has dropped at its delivery limit, until they are run "
                 "again or cleared; every broker reports the same number"},
    [EXPIRED] = {METRIC_COUNTER, "kafka_server_sharepartitionmetrics_acquisitionlocktimeout_total",
                 "Records of a share group whose lock has expired"},
    [ACKNOWLEDGED] = {METRIC_COUNTER, "kafka_server_sharegroupmetrics_recordacknowledgements_total",
                      "Records that share consumers have acknowledged, by type"},
    [WRITE_FAILURES] = {METRIC_COUNTER, "fluxmq_share_state_write_failures_total",
                        "Loads and writes of a share partition's state that have failed"},
    [OMITTED] =
        {METRIC_GAUGE, "fluxmq_sharegroup_series_omitted",
         "Series that metrics.consumergroup.series.max omits from each metric of share partitions"},
};

struct scrape {
    struct share_leader *leader;
    const struct image *image;
    struct metric_lines *const *out;
    int64_t limit, groups, partitions; /* the counts include omitted series */
    /* Of the current group. */
    struct str group;
    char label[2 * METRIC_LABEL_MAX + 1];
    int64_t known, unknown, dead_letters;
    double lag;
};

struct reading {
    int64_t lag, age_ms, in_flight, dead_letters;
};

static bool look(const struct node *n, const struct topic_partition *place,
                 struct replica_view *out)
{
    struct replica *r = replica_manager_find(n->replicas, &place->topic, place->partition);

    if (r == NULL)
        return false;
    replica_look(r, out);
    replica_unref(r);
    return out->role == PARTITION_LEADER;
}

static bool read_entry(struct scrape *s, const struct share_image *share,
                       const struct replica_view *view, struct reading *out)
{
    struct share_owner *o = share_leader_owner(s->leader, s->group, &share->place);
    bool is_known = false;

    mutex_lock(&o->lock);

    struct share_entry *e = share_leader_find(o, s->group, &share->place);

    if (e != NULL) {
        mutex_lock(&e->lock);
        is_known = e->is_loaded && e->state_epoch == share->state_epoch &&
                   e->leader_epoch == view->leader_epoch;
        out->lag = share_partition_lag(&e->core, share_readable_end(&e->core.settings, view));
        out->age_ms = share_ages_oldest_ms(e, out->lag);
        out->in_flight = e->core.summary.unfinished;
        out->dead_letters = share_waiting_dead_letters(&e->core);
        mutex_unlock(&e->lock);
    }
    mutex_unlock(&o->lock);
    return is_known;
}

static void write_series(struct scrape *s, int metric, const struct topic_image *t,
                         int32_t partition, double value)
{
    metric_line(s->out[metric], value, "group=\"%s\",topic=\"%.*s\",partition=\"%d\"", s->label,
                STR_ARG(t->name), partition);
}

/* `share` is NULL for an added partition that is not created yet. All its records count. */
static void write_partition(struct scrape *s, const struct topic_image *t, int32_t partition,
                            const struct share_image *share)
{
    const struct node *n = s->leader->node;
    const struct partition_image *p = topic_partition(t, partition);
    struct reading r = {.age_ms = -1};
    struct replica_view view;

    if (p == NULL || (p->leader >= 0 && p->leader != n->config->node_id))
        return;
    if (p->leader < 0 || !look(n, &(struct topic_partition){t->id, partition}, &view) ||
        (share != NULL && !read_entry(s, share, &view, &r))) {
        s->unknown++;
        return;
    }
    if (share == NULL)
        r.lag = MAX(view.high_watermark -
                        tier_view_log_start(s->image, &t->id, partition, view.log_start_offset),
                    (int64_t)0);
    s->known++;
    s->lag += (double)r.lag;
    s->dead_letters += r.dead_letters;
    if (s->partitions++ >= s->limit)
        return;
    write_series(s, LAG, t, partition, (double)r.lag);
    write_series(s, IN_FLIGHT, t, partition, (double)r.in_flight);
    if (r.age_ms >= 0)
        write_series(s, AGE, t, partition, (double)r.age_ms / MS_PER_S);
}

static void write_added_partitions(struct scrape *s, const struct topic_image *t)
{
    const struct share_table *table = image_shares(s->image);

    for (int32_t p = share_table_first_added(table, s->group, &t->id); p < t->partition_count; p++)
        if (share_table_find(table, s->group, &(struct topic_partition){t->id, p}) == NULL)
            write_partition(s, t, p, NULL);
}

/* Beyond the limit, only zeros are left out, so that no alert is missed. */
static void write_of_group(struct scrape *s, int metric, double value)
{
    if (s->groups < s->limit || value > 0)
        metric_line(s->out[metric], value, "group=\"%s\"", s->label);
}

static void write_tally(struct scrape *s)
{
    static const struct share_tally none;

    mutex_lock(&s->leader->lock);

    struct text_node *n = hmap_find_text(&s->leader->tallies, s->group);
    const struct share_tally *t = n != NULL ? CONTAINER_OF(n, struct share_tally, node) : &none;

    write_of_group(s, LOST, (double)t->lost);
    write_of_group(s, ARCHIVED, (double)t->archived);
    write_of_group(s, EXPIRED, (double)t->expired);
    mutex_unlock(&s->leader->lock);
}

static void write_group(struct scrape *s)
{
    const struct share_table *table = image_shares(s->image);
    const struct topic_image *t = NULL;

    (void)metric_label(s->group, s->label);
    s->known = s->unknown = s->dead_letters = 0;
    s->lag = 0;
    for (const struct share_image *share = share_table_next(table, s->group, NULL); share != NULL;
         share = share_table_next(table, s->group, &share->place)) {
        if (t == NULL || !uuid_eq(&t->id, &share->place.topic)) {
            t = image_topic_by_id(s->image, &share->place.topic);
            if (t == NULL)
                continue;
            write_added_partitions(s, t);
        }
        write_partition(s, t, share->place.partition, share);
    }
    if (s->known > 0)
        metric_line(s->out[LAG_SUM], s->lag, "group=\"%s\"", s->label);
    write_of_group(s, UNKNOWN, (double)s->unknown);
    write_of_group(s, DEAD_LETTERS, (double)s->dead_letters);
    write_of_group(s, DROPPED, (double)share_table_dropped(table, s->group));
    write_tally(s);
    s->groups++;
}

static void write_counters(const struct share_leader *l, struct metric_lines *const *out)
{
    static const char *const names[SHARE_ACK_TYPES] = {"Gap", "Accept", "Release", "Reject",
                                                       "Renew"};
    uint64_t failures = 0;

    for (int type = 0; type < SHARE_ACK_TYPES; type++) {
        uint64_t sum = 0;

        for (int k = 0; k < l->owner_count; k++)
            sum += counter_get(&l->owners[k].acknowledged[type]);
        metric_line(out[ACKNOWLEDGED], (double)sum, "acktype=\"%s\"", names[type]);
    }
    for (int k = 0; k < l->owner_count; k++)
        failures += counter_get(&l->owners[k].write_failures);
    metric_value(out[WRITE_FAILURES], (double)failures);
}

static void collect(void *ctx, struct metric_lines *const *out)
{
    struct node *n = ctx;
    struct share_leader *l = atomic_load(&n->share_leader);

    if (l == NULL)
        return;

    struct image *i = image_slot_acquire(&n->images);
    struct scrape s = {.leader = l,
                       .image = i,
                       .out = out,
                       .limit = config_number(n->config, NULL, "metrics.consumergroup.series.max")};

    for (s.group = share_table_next_group(image_shares(i), STR_NULL); !str_is_null(s.group);
         s.group = share_table_next_group(image_shares(i), s.group))
        write_group(&s);
    image_unref(i);
    write_counters(l, out);
    metric_count(out[OMITTED], "", MAX(s.partitions - s.limit, (int64_t)0));
}

void share_leader_register_metrics(struct node *n)
{
    metrics_add_set(n->metrics, descriptions, METRICS, collect, n);
}
