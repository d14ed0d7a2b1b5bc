#include "broker/groups/group_metrics.h"

#include "broker/context/node_context.h"
#include "broker/context/tier_view.h"
#include "broker/groups/group_gaps.h"
#include "broker/groups/group_lateness.h"
#include "broker/groups/group_retention.h"
#include "protocol/base/metric_set.h"
#include "raft-meta/groups/abandoned_offsets.h"
#include "raft-meta/groups/group.h"
#include "raft-meta/groups/group_assigned.h"

/* Clients make as many groups as they like, so each metric but a group's whole lag has a limit. */
#define SERIES_MAX_KEY "metrics.consumergroup.series.max"
#define READS_MAX      50000 /* of the page cache, in one scrape */
#define MS_PER_S       1000.0

enum {
    LAG_SUM,
    LAG_SECONDS,
    LAG_SECONDS_BOUND,
    CATCHING_UP,
    OMITTED,
    LAG,
    CURRENT_OFFSET,
    EXPIRING,
    MEMBERS,
    STATE,
    GENERATION,
    UNCOMMITTED,
    UNKNOWN,
    DELETED,
    NOT_READY,
    METRICS
};

static const struct metric_description descriptions[METRICS] = {
    [LAG_SUM] = {METRIC_GAUGE, "fluxmq_consumergroup_lag_sum",
                 "Lag of a group over the partitions with a committed offset that this node leads; "
                 "no limit on series applies"},
    [LAG_SECONDS] = {METRIC_GAUGE, "fluxmq_consumergroup_lag_seconds",
                     "Time for which a group's oldest uncommitted record has waited, over the "
                     "partitions that this node leads; absent if it is not known; no limit on "
                     "series applies"},
    [LAG_SECONDS_BOUND] = {METRIC_GAUGE, "fluxmq_consumergroup_lag_seconds_is_bound",
                           "1 if a group may be later than its lag in seconds says, and absent "
                           "otherwise; the label cause is unknown_age, no_commit or offline"},
    [CATCHING_UP] = {METRIC_GAUGE, "fluxmq_consumergroup_catching_up",
                     "1 if a group's lag is shrinking on its latest partition that this node "
                     "leads, and no other one there loses ground, or else 0; absent if no record "
                     "waits or the trend is not known"},
    [OMITTED] = {METRIC_GAUGE, "fluxmq_group_metric_series_omitted",
                 "Series that " SERIES_MAX_KEY
                 " omits from each per-group or per-partition metric"},
    [LAG] = {METRIC_GAUGE, "kafka_consumergroup_lag",
             "Records below the high watermark that a group has not committed"},
    [CURRENT_OFFSET] = {METRIC_GAUGE, "kafka_consumergroup_current_offset",
                        "Committed offset of a group"},
    [EXPIRING] = {METRIC_GAUGE, "fluxmq_consumergroup_expiring_records",
                  "Records that a group has not committed, and that retention will delete "
                  "within a tenth of retention.ms"},
    [MEMBERS] = {METRIC_GAUGE, "kafka_consumergroup_members", "Members of a group"},
    [STATE] = {METRIC_GAUGE, "fluxmq_consumergroup_state",
               "Always 1; the label state is the group's current state"},
    [GENERATION] = {METRIC_GAUGE, "fluxmq_consumergroup_generation",
                    "Generation, or group epoch, of a group"},
    [UNCOMMITTED] = {METRIC_GAUGE, "fluxmq_consumergroup_uncommitted_records",
                     "Records in the partitions that this node leads, that are assigned to a "
                     "group's members and have no committed offset"},
    [UNKNOWN] = {METRIC_GAUGE, "fluxmq_consumergroup_unknown_lag_partitions",
                 "Partitions of a group that are missing from its lag and its uncommitted records "
                 "because they are offline; every node counts all of them"},
    [DELETED] = {METRIC_GAUGE, "fluxmq_consumergroup_deleted_records",
                 "The part of a group's lag that is below the log start offsets of the partitions "
                 "that this node leads; absent if it is 0"},
    [NOT_READY] = {METRIC_GAUGE, "fluxmq_streamsgroup_not_ready",
                   "1 for a streams group whose members get no tasks, because a topic is missing "
                   "or has a wrong partition count; absent otherwise, and the same on every node"},
};

/* A metric with a series for each group. The groups beyond the limit share one without labels. */
struct limited_sum {
    int64_t groups;
    double rest;
};

/* One scrape. It visits each group and each committed offset once. */
struct writing {
    struct node *node;
    struct metric_lines *const *out;
    const struct image *image;
    int64_t limit;
    int64_t groups, offsets, expiring; /* the series so far, including omitted ones */
    struct limited_sum uncommitted, unknown, deleted, not_ready;
    struct group_lateness lateness;
    struct group_gaps gaps;
    struct partition_set abandoned; /* by the group that is being written */
    char group[2 * METRIC_LABEL_MAX + 1];
};

static int64_t series_max(const struct node *n)
{
    return config_number(n->config, NULL, SERIES_MAX_KEY);
}

/* ---- offsets, by the partition's leader ---- */

/* The partition on which a group is latest. */
struct latest {
    struct group_lateness *lateness;
    struct replica *replica; /* a reference, or NULL if no record waits */
    struct lateness late;    /* it is a bound if that of any partition is */
};

/* An offset of a partition that this node leads. */
struct led_offset {
    struct topic_partition at;
    struct str topic;
    int64_t offset, lag;
    int64_t deleted;     /* the part of the lag that is below the log start offset */
    bool wants_expiring; /* set by the caller; it costs a look at the log's segments */
    int64_t expiring;
    struct latest *latest;                 /* set by the caller, or NULL */
    const struct partition_set *abandoned; /* set by the caller; those topics are skipped */
    int64_t offline; /* partitions that were skipped because they are offline */
    const struct topic_image *last_topic;
    int64_t gaps; /* the partitions of the topics so far, less those with a commit */
};

/* Returns a reference to the replica if this node leads it. If no node can tell the partition's
 * offsets, it increments `offline`. */
static struct replica *find_led(struct node *n, const struct topic_image *t, int32_t partition,
                                int64_t *offline)
{
    const struct partition_image *p = t != NULL ? topic_partition(t, partition) : NULL;

    if (p == NULL || (p->leader >= 0 && p->leader != n->config->node_id))
        return NULL;

    struct replica *r =
        p->leader >= 0 ? replica_manager_find(n->replicas, &t->id, partition) : NULL;

    *offline += r == NULL;
    return r;
}

/* A client may commit a negative offset. Consumers treat it as if there were no commit. */
static bool is_position(const struct committed_offset *o)
{
    return o->offset >= 0;
}

/* With the start offset that clients see. */
static struct replica_view view_of(const struct image *i, struct replica *r)
{
    const struct log_identity *id = log_identity(replica_log(r));
    struct replica_view view;

    replica_look(r, &view);
    view.log_start_offset =
        tier_view_log_start(i, &id->topic_id, id->partition, view.log_start_offset);
    return view;
}

static void note_lateness(struct latest *l, struct replica *r, int64_t offset)
{
    struct lateness late;
    enum err e = group_lateness_measure(l->lateness, r, offset, l->late.waited_ms, &late);

    l->late.is_bound = l->late.is_bound || late.is_bound || e != ERR_NONE;
    if (late.waited_ms <= l->late.waited_ms)
        return;
    l->late.waited_ms = late.waited_ms;
    replica_unref(l->replica);
    l->replica = replica_ref(r);
}

static bool next_led(struct node *n, const struct image *i, const struct group_image *g,
                     struct led_offset *out)
{
    struct committed_offset o;

    while (group_image_offset_next(g, &out->at, &o)) {
        if (!is_position(&o) || abandoned_topics_have(out->abandoned, &out->at.topic))
            continue;

        const struct topic_image *t = image_topic_by_id(i, &out->at.topic);
        struct replica *r = find_led(n, t, out->at.partition, &out->offline);
        struct replica_view view;

        if (t != NULL && out->at.partition < t->partition_count) {
            out->gaps += (t != out->last_topic ? t->partition_count : 0) - 1;
            out->last_topic = t;
        }
        if (r == NULL)
            continue;
        view = view_of(i, r);
        out->topic = t->name;
        out->offset = o.offset;
        out->lag = MAX(view.high_watermark - o.offset, 0);
        out->deleted = MAX(view.log_start_offset - o.offset, 0);
        if (out->wants_expiring)
            out->expiring =
                MIN(log_start_soon(replica_log(r), env_unix_ms(n->env)) - o.offset, out->lag) -
                out->deleted;
        /* A new leader's high watermark may still be below what was committed (R6). */
        if (out->latest != NULL && o.offset < view.log_end_offset)
            note_lateness(out->latest, r, o.offset);
        replica_unref(r);
        return true;
    }
    return false;
}

static void write_led(struct writing *w, int metric, const struct led_offset *o, int64_t value)
{
    metric_line(w->out[metric], (double)value,
                "consumergroup=\"%s\",topic=\"%.*s\",partition=\"%d\"", w->group, STR_ARG(o->topic),
                o->at.partition);
}

static void write_limited(struct writing *w, int metric, struct limited_sum *sum, double value)
{
    if (sum->groups++ < w->limit)
        metric_line(w->out[metric], value, "consumergroup=\"%s\"", w->group);
    else
        sum->rest += value;
}

static void write_bound(struct writing *w, const char *cause)
{
    metric_line(w->out[LAG_SECONDS_BOUND], 1, "consumergroup=\"%s\",cause=\"%s\"", w->group, cause);
}

/* While the latest partition catches up, another one may be stalled or long be falling behind. */
static bool loses_ground(struct writing *w, const struct group_image *g)
{
    struct latest one = {.lateness = &w->lateness};
    struct led_offset o = {.at = TOPIC_PARTITION_FIRST, .latest = &one, .abandoned = &w->abandoned};
    bool loses = false;

    while (!loses && next_led(w->node, w->image, g, &o)) {
        enum group_trend trend =
            one.late.waited_ms >= GROUP_TREND_MS
                ? group_lateness_trend(one.lateness, group_image_id(g), one.replica, &one.late)
                : GROUP_TREND_UNKNOWN;

        loses = trend == GROUP_TREND_STALLED || trend == GROUP_TREND_FALLING_BEHIND;
        replica_unref(one.replica);
        one = (struct latest){.lateness = &w->lateness};
    }
    return loses;
}

static void write_lateness(struct writing *w, const struct group_image *g, const struct latest *l)
{
    enum group_trend trend =
        l->replica != NULL
            ? group_lateness_trend(l->lateness, group_image_id(g), l->replica, &l->late)
            : GROUP_TREND_UNKNOWN;

    if (l->late.waited_ms > 0 || !l->late.is_bound)
        metric_line(w->out[LAG_SECONDS], (double)l->late.waited_ms / MS_PER_S,
                    "consumergroup=\"%s\"", w->group);
    if (l->late.is_bound)
        write_bound(w, "unknown_age");
    if (trend != GROUP_TREND_UNKNOWN)
        metric_line(w->out[CATCHING_UP], trend == GROUP_TREND_CATCHING_UP && !loses_ground(w, g),
                    "consumergroup=\"%s\"", w->group);
}

/* A broker does not know where a member without a commit has started, so all records count.
 * Returns whether there are any. */
static bool write_uncommitted(struct writing *w, const struct group_image *g, int64_t *offline)
{
    struct partition_set assigned = group_assigned_partitions(g, w->image);
    bool leads_any = false;
    double sum = 0;

    for (int32_t k = 0; k < assigned.n; k++) {
        const struct topic_partition *at = &assigned.v[k];
        struct committed_offset committed;
        struct replica_view view;
        struct replica *r;

        if (group_image_offset(g, at, &committed) && is_position(&committed))
            continue;
        r = find_led(w->node, image_topic_by_id(w->image, &at->topic), at->partition, offline);
        if (r == NULL)
            continue;
        view = view_of(w->image, r);
        replica_unref(r);
        leads_any = true;
        sum += (double)MAX(view.high_watermark - view.log_start_offset, 0);
    }
    partition_set_clear(&assigned);
    if (leads_any)
        write_limited(w, UNCOMMITTED, &w->uncommitted, sum);
    return sum > 0;
}

static void write_offsets(struct writing *w, const struct group_image *g)
{
    struct latest latest = {.lateness = &w->lateness};
    struct led_offset o = {.at = TOPIC_PARTITION_FIRST,
                           .wants_expiring = w->expiring < w->limit,
                           .latest = &latest,
                           .abandoned = &w->abandoned};
    bool leads_any = false;
    double sum = 0, deleted = 0;

    while (next_led(w->node, w->image, g, &o)) {
        leads_any = true;
        sum += (double)o.lag;
        deleted += (double)o.deleted;
        if (w->offsets++ < w->limit) {
            write_led(w, LAG, &o, o.lag);
            write_led(w, CURRENT_OFFSET, &o, o.offset);
        }
        if (o.expiring > 0 && w->expiring++ < w->limit)
            write_led(w, EXPIRING, &o, o.expiring);
    }
    if (leads_any) {
        metric_line(w->out[LAG_SUM], sum, "consumergroup=\"%s\"", w->group);
        write_lateness(w, g, &latest);
    }
    replica_unref(latest.replica);
    if (deleted > 0)
        write_limited(w, DELETED, &w->deleted, deleted);
    if (write_uncommitted(w, g, &o.offline) ||
        (o.gaps > 0 && group_stored_member_count(g) == 0 && group_gaps_have_records(&w->gaps, g)))
        write_bound(w, "no_commit");
    if (o.offline > 0) {
        write_limited(w, UNKNOWN, &w->unknown, (double)o.offline);
        write_bound(w, "offline");
    }
}

int64_t group_expiring_records(struct node *n, const struct image *i, const struct group_image *g,
                               int64_t cutoff_ms)
{
    struct partition_set abandoned = abandoned_topics(i, g, cutoff_ms);
    struct led_offset o = {
        .at = TOPIC_PARTITION_FIRST, .wants_expiring = true, .abandoned = &abandoned};
    int64_t records = 0;

    while (next_led(n, i, g, &o))
        records += MAX(o.expiring, 0);
    partition_set_clear(&abandoned);
    return records;
}

/* ---- members, by the group's coordinator ---- */

static bool is_ours(const struct writing *w, const struct group_image *g)
{
    return image_groups(w->image)->shards[group_shard_of(group_image_id(g))].node ==
           w->node->config->node_id;
}

static void write_membership(struct writing *w, const struct group_image *g)
{
    static const struct group_options any = {.classic = {.size_max = INT32_MAX, .seed = 1},
                                             .consumer = {.seed = 1},
                                             .share = {.seed = 1},
                                             .streams = {.seed = 1}};
    struct str kind = group_kind_name(group_stored_kind(g));
    struct group_summary s;
    struct group live;

    metric_line(w->out[MEMBERS], group_stored_member_count(g), "consumergroup=\"%s\"", w->group);
    if (group_stored_summary(g, &s))
        metric_line(w->out[GENERATION], s.generation, "consumergroup=\"%s\",type=\"%.*s\"",
                    w->group, STR_ARG(kind));
    if (group_init(&live, &any, g, 0) != ERR_NONE)
        return;
    metric_line(w->out[STATE], 1, "consumergroup=\"%s\",state=\"%.*s\"", w->group,
                STR_ARG(group_state_name(&live)));
    group_deinit(&live);
}

/* ---- what the limit leaves out ---- */

static void write_omitted_of(struct node *n, struct metric_lines *out, const char *per,
                             int64_t count)
{
    int64_t omitted = MAX(count - series_max(n), (int64_t)0);

    metric_line(out, (double)omitted, "per=\"%s\"", per);
    if (omitted > 0 && offences_first(&n->offences, SERIES_MAX_KEY, per))
        log_warn(n->logger, "metrics",
                 "%lld of %lld series are left out of each consumer group metric that has one per "
                 "%s. fluxmq_consumergroup_lag_sum still has every group. To get all series, "
                 "raise " SERIES_MAX_KEY,
                 (long long)omitted, (long long)count, per);
}

static void collect(void *ctx, struct metric_lines *const *out)
{
    struct node *n = ctx;
    struct image *i = image_slot_acquire(&n->images);
    struct writing w = {.node = n, .out = out, .image = i, .limit = series_max(n)};
    int64_t cutoff_ms =
        cluster_time_now_ms(&n->images.time, env_now_ns(n->env)) - group_retention_of(n, i).ms;

    group_lateness_init(&w.lateness, n, i, READS_MAX);
    group_gaps_init(&w.gaps, n, i);
    for (const struct group_image *g = group_table_next(image_groups(i), STR_NULL); g != NULL;
         g = group_table_next(image_groups(i), group_image_id(g))) {
        if (abandoned_since_ms(g) <= cutoff_ms)
            continue;
        (void)metric_label(group_image_id(g), w.group);
        w.abandoned = abandoned_topics(i, g, cutoff_ms);
        write_offsets(&w, g);
        partition_set_clear(&w.abandoned);
        if (group_stored_is_not_ready(g))
            write_limited(&w, NOT_READY, &w.not_ready, 1);
        if (is_ours(&w, g) && w.groups++ < w.limit)
            write_membership(&w, g);
    }
    group_gaps_deinit(&w.gaps);
    group_lateness_deinit(&w.lateness);
    image_unref(i);
    if (w.uncommitted.groups > w.limit)
        metric_value(out[UNCOMMITTED], w.uncommitted.rest);
    if (w.unknown.groups > w.limit)
        metric_value(out[UNKNOWN], w.unknown.rest);
    if (w.deleted.groups > w.limit)
        metric_value(out[DELETED], w.deleted.rest);
    if (w.not_ready.groups > w.limit)
        metric_value(out[NOT_READY], w.not_ready.rest);

    int64_t with_sums = MAX(w.uncommitted.groups, w.unknown.groups);

    with_sums = MAX(with_sums, w.deleted.groups);
    with_sums = MAX(with_sums, w.not_ready.groups);
    write_omitted_of(n, out[OMITTED], "group", MAX(w.groups, with_sums));
    write_omitted_of(n, out[OMITTED], "partition", w.offsets);
}

void group_metrics_register(struct node *n)
{
    metrics_add_set(n->metrics, descriptions, METRICS, collect, n);
}
