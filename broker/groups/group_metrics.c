#include "broker/groups/group_metrics.h"

#include "broker/context/node_context.h"
#include "broker/network/worker.h"
#include "raft-meta/groups/group.h"

/* Clients make as many groups as they like, so each metric but the sum per group has a limit. */
#define SERIES_MAX_KEY "metrics.consumergroup.series.max"

struct writing {
    struct node *node;
    struct metric_lines *out;
    const struct image *image;
    int64_t left;
    char group[2 * METRIC_LABEL_MAX + 1];
};

static int64_t series_max(const struct node *n)
{
    return config_number(n->config, NULL, SERIES_MAX_KEY);
}

static void write_all(struct node *n, struct metric_lines *out,
                      void (*write)(struct writing *w, const struct group_image *g))
{
    struct image *i = image_slot_acquire(&n->images);
    struct writing w = {.node = n, .out = out, .image = i, .left = series_max(n)};

    for (const struct group_image *g = group_table_next(image_groups(i), STR_NULL);
         g != NULL && w.left > 0; g = group_table_next(image_groups(i), group_image_id(g))) {
        (void)metric_label(group_image_id(g), w.group);
        write(&w, g);
    }
    image_unref(i);
}

/* ---- offsets, by the partition's leader ---- */

/* An offset of a partition that this node leads. */
struct led_offset {
    struct topic_partition at;
    struct str topic;
    int64_t offset, lag;
    bool wants_expiring; /* set by the caller; it costs a look at the log's segments */
    int64_t expiring;
};

static bool next_led(struct node *n, const struct image *i, const struct group_image *g,
                     struct led_offset *out)
{
    struct committed_offset o;

    while (group_image_offset_next(g, &out->at, &o)) {
        const struct topic_image *t = image_topic_by_id(i, &out->at.topic);
        const struct partition_image *p = t != NULL ? topic_partition(t, out->at.partition) : NULL;
        struct replica_view view;
        struct replica *r;

        if (p == NULL || p->leader != n->config->node_id)
            continue;
        r = replica_manager_find(n->replicas, &out->at.topic, out->at.partition);
        if (r == NULL)
            continue;
        replica_look(r, &view);
        out->topic = t->name;
        out->offset = o.offset;
        out->lag = MAX(view.high_watermark - o.offset, 0);
        if (out->wants_expiring)
            out->expiring =
                MIN(log_start_soon(replica_log(r), env_unix_ms(n->env)) - o.offset, out->lag);
        replica_unref(r);
        return true;
    }
    return false;
}

static void write_led(struct writing *w, const struct led_offset *o, int64_t value)
{
    metric_line(w->out, (double)value, "consumergroup=\"%s\",topic=\"%.*s\",partition=\"%d\"",
                w->group, STR_ARG(o->topic), o->at.partition);
    w->left--;
}

static void write_lag(struct writing *w, const struct group_image *g)
{
    struct led_offset o = {.at = TOPIC_PARTITION_FIRST};

    while (w->left > 0 && next_led(w->node, w->image, g, &o))
        write_led(w, &o, o.lag);
}

static void write_offset(struct writing *w, const struct group_image *g)
{
    struct led_offset o = {.at = TOPIC_PARTITION_FIRST};

    while (w->left > 0 && next_led(w->node, w->image, g, &o))
        write_led(w, &o, o.offset);
}

/* It uses up none of the limit, so every group is written. */
static void write_lag_sum(struct writing *w, const struct group_image *g)
{
    struct led_offset o = {.at = TOPIC_PARTITION_FIRST};
    bool leads_any = false;
    double sum = 0;

    while (next_led(w->node, w->image, g, &o)) {
        leads_any = true;
        sum += (double)o.lag;
    }
    if (leads_any)
        metric_line(w->out, sum, "consumergroup=\"%s\"", w->group);
}

static void write_unread(struct writing *w, const struct group_image *g)
{
    struct led_offset o = {.at = TOPIC_PARTITION_FIRST, .wants_expiring = true};

    while (w->left > 0 && next_led(w->node, w->image, g, &o)) {
        if (o.expiring > 0)
            write_led(w, &o, o.expiring);
    }
}

int64_t group_expiring_records(struct node *n, const struct image *i, const struct group_image *g)
{
    struct led_offset o = {.at = TOPIC_PARTITION_FIRST, .wants_expiring = true};
    int64_t records = 0;

    while (next_led(n, i, g, &o))
        records += MAX(o.expiring, 0);
    return records;
}

static void write_expiring(void *ctx, struct metric_lines *out)
{
    write_all(ctx, out, write_unread);
}

static void write_lags(void *ctx, struct metric_lines *out)
{
    write_all(ctx, out, write_lag);
}

static void write_lag_sums(void *ctx, struct metric_lines *out)
{
    write_all(ctx, out, write_lag_sum);
}

static void write_current_offsets(void *ctx, struct metric_lines *out)
{
    write_all(ctx, out, write_offset);
}

/* ---- members, by the group's coordinator ---- */

static bool is_ours(const struct writing *w, const struct group_image *g)
{
    return image_groups(w->image)->shards[group_shard_of(group_image_id(g))].node ==
           w->node->config->node_id;
}

static void write_member_count(struct writing *w, const struct group_image *g)
{
    if (!is_ours(w, g))
        return;
    metric_line(w->out, group_stored_member_count(g), "consumergroup=\"%s\"", w->group);
    w->left--;
}

static void write_generation(struct writing *w, const struct group_image *g)
{
    struct group_summary s;

    if (!is_ours(w, g) || !group_stored_summary(g, &s))
        return;
    metric_line(w->out, s.generation, "consumergroup=\"%s\",type=\"%s\"", w->group,
                group_stored_is_consumer(g) ? "consumer" : "classic");
    w->left--;
}

static void write_state(struct writing *w, const struct group_image *g)
{
    static const struct group_options any = {.classic = {.size_max = INT32_MAX, .seed = 1},
                                             .consumer = {.seed = 1}};
    struct group live;

    if (!is_ours(w, g) || group_init(&live, &any, g, 0) != ERR_NONE)
        return;
    metric_line(w->out, 1, "consumergroup=\"%s\",state=\"%.*s\"", w->group,
                STR_ARG(group_state_name(&live)));
    group_deinit(&live);
    w->left--;
}

static void write_members(void *ctx, struct metric_lines *out)
{
    write_all(ctx, out, write_member_count);
}

static void write_states(void *ctx, struct metric_lines *out)
{
    write_all(ctx, out, write_state);
}

static void write_generations(void *ctx, struct metric_lines *out)
{
    write_all(ctx, out, write_generation);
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

static void write_omitted(void *ctx, struct metric_lines *out)
{
    struct node *n = ctx;
    struct image *i = image_slot_acquire(&n->images);
    struct writing w = {.node = n, .image = i};
    int64_t offsets = 0, groups = 0;

    for (const struct group_image *g = group_table_next(image_groups(i), STR_NULL); g != NULL;
         g = group_table_next(image_groups(i), group_image_id(g))) {
        struct led_offset o = {.at = TOPIC_PARTITION_FIRST};

        groups += is_ours(&w, g);
        while (next_led(n, i, g, &o))
            offsets++;
    }
    image_unref(i);
    write_omitted_of(n, out, "group", groups);
    write_omitted_of(n, out, "partition", offsets);
}

void group_metrics_register(struct node *n)
{
    metrics_add_family(
        n->metrics, METRIC_GAUGE, "fluxmq_consumergroup_lag_sum",
        "Lag of a group over all partitions that this node leads; no group is left out",
        write_lag_sums, n);
    metrics_add_family(n->metrics, METRIC_GAUGE, "fluxmq_group_metric_series_omitted",
                       "Series that " SERIES_MAX_KEY
                       " omits from each per-group or per-partition metric",
                       write_omitted, n);
    metrics_add_family(n->metrics, METRIC_GAUGE, "kafka_consumergroup_lag",
                       "Records below the high watermark that a group has not committed",
                       write_lags, n);
    metrics_add_family(n->metrics, METRIC_GAUGE, "kafka_consumergroup_current_offset",
                       "Committed offset of a group", write_current_offsets, n);
    metrics_add_family(n->metrics, METRIC_GAUGE, "fluxmq_consumergroup_expiring_records",
                       "Records that a group has not committed, and that retention will delete "
                       "within a tenth of retention.ms",
                       write_expiring, n);
    metrics_add_family(n->metrics, METRIC_GAUGE, "kafka_consumergroup_members",
                       "Members of a group", write_members, n);
    metrics_add_family(n->metrics, METRIC_GAUGE, "fluxmq_consumergroup_state",
                       "Always 1; the label state is the group's current state", write_states, n);
    metrics_add_family(n->metrics, METRIC_GAUGE, "fluxmq_consumergroup_generation",
                       "Generation, or group epoch, of a group", write_generations, n);
}
