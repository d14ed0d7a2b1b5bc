#include "tests/sim/queue/queue_operator.h"

#include "protocol/wire/own_tags.h"
#include "raft-meta/fsm/feature_levels.h"
#include "tests/sim/queue/share_history.h"

static void configure_group(struct queue *q, struct site_client *a)
{
    const bool chooses = !queue_has(q, QUEUE_DEFAULTS);
    const char *isolation = q->reads_committed ? "read_committed" : "read_uncommitted";
    const char *start = queue_has(q, QUEUE_LATEST) ? "latest" : "earliest";
    char lock[16], limit[16];

    q->keeps_drops = image_feature(queue_image(q), "fluxmq.version") >= SHARE_DROPS_LEVEL;
    snprintf(lock, sizeof lock, "%d", q->lock_ms);
    snprintf(limit, sizeof limit, "%d", q->delivery_limit);

    const struct topic_setting settings[] = {
        {"share.isolation.level", chooses ? isolation : NULL},
        {"share.auto.offset.reset", chooses ? start : NULL},
        {"share.record.lock.duration.ms", lock},
        {"share.delivery.count.limit", chooses ? limit : NULL},
        {"share.partition.max.record.locks", chooses ? "100" : NULL},
        {"share.retry.backoff.ms", queue_has(q, QUEUE_BACKOFF) ? "100" : NULL},
        {"share.retry.backoff.max.ms", queue_has(q, QUEUE_BACKOFF) ? "1000" : NULL},
        {"errors.deadletterqueue.topic.name",
         queue_has(q, QUEUE_DEAD_LETTERS) ? q->w->topics[DEAD_LETTERS].name : NULL},
        {"errors.deadletterqueue.copy.record.enable", site_client_chance(a, 0.6) ? "true" : NULL},
    };
    struct incremental_alter_configs_request_alterable_config configs[ARRAY_COUNT(settings)];
    struct incremental_alter_configs_request_alter_configs_resource resource = {
        .resource_type = CONFIG_GROUP, .resource_name = STR_LIT(QUEUE_GROUP), .configs.v = configs};
    struct incremental_alter_configs_request request = {.resources = {&resource, 1}};

    for (size_t i = 0; i < ARRAY_COUNT(settings); i++)
        if (settings[i].value != NULL)
            configs[resource.configs.n++] =
                (struct incremental_alter_configs_request_alterable_config){
                    .name = str_from(settings[i].key), .value = str_from(settings[i].value)};

    const struct incremental_alter_configs_response *r =
        site_call(a, 0, API_INCREMENTAL_ALTER_CONFIGS, &request);

    sim_trace(q->sim, "queue: the group is configured: %d",
              r != NULL ? r->responses.v[0].error_code : NO_RESPONSE);
}

struct queue_progress queue_describe(struct site_client *a, struct queue_partition *p)
{
    struct describe_share_group_offsets_request_describe_share_group_offsets_request_topic topic = {
        .topic_name = str_from(p->topic->name), .partitions = {&p->index, 1}};
    struct describe_share_group_offsets_request_describe_share_group_offsets_request_group group = {
        .group_id = STR_LIT(QUEUE_GROUP), .topics = {&topic, 1}};
    struct unknown_tags progress = {.tag = OWN_TAG_SHARE_PROGRESS,
                                    .value = {(const uint8_t *)"", 0}};
    struct describe_share_group_offsets_request request = {.groups = {&group, 1},
                                                           .unknown_tags = &progress};
    const struct describe_share_group_offsets_response *r =
        site_call(a, site_coordinator(a, QUEUE_GROUP), API_DESCRIBE_SHARE_GROUP_OFFSETS, &request);

    if (r == NULL || r->groups.v[0].error_code != ERR_NONE)
        return (struct queue_progress){r == NULL ? NO_RESPONSE : r->groups.v[0].error_code, -1, -1};

    const struct
        describe_share_group_offsets_response_describe_share_group_offsets_response_partition *d =
            &r->groups.v[0].topics.v[0].partitions.v[0];

    sim_trace(a->w->sim, "queue: %s-%d: error %d, start offset %lld, lag %lld", p->topic->name,
              p->index, d->error_code, (long long)d->start_offset, (long long)d->lag);
    if (d->error_code == ERR_NONE && d->start_offset >= 0)
        share_on_start_offset(p, d->start_offset);
    return (struct queue_progress){d->error_code, d->start_offset, d->lag};
}

/* ---- resets ---- */

static int alter_offset(struct site_client *a, const struct queue_partition *p, int64_t offset)
{
    struct alter_share_group_offsets_request_alter_share_group_offsets_request_partition partition =
        {.partition_index = p->index, .start_offset = offset};
    struct alter_share_group_offsets_request_alter_share_group_offsets_request_topic topic = {
        .topic_name = str_from(p->topic->name), .partitions = {&partition, 1}};
    struct alter_share_group_offsets_request request = {.group_id = STR_LIT(QUEUE_GROUP),
                                                        .topics = {&topic, 1}};
    const struct alter_share_group_offsets_response *r =
        site_call(a, site_coordinator(a, QUEUE_GROUP), API_ALTER_SHARE_GROUP_OFFSETS, &request);

    if (r == NULL || r->error_code != ERR_NONE)
        return r == NULL ? NO_RESPONSE : r->error_code;
    return r->responses.v[0].partitions.v[0].error_code;
}

static int delete_offsets(struct site_client *a, const struct site_topic *t)
{
    struct delete_share_group_offsets_request_delete_share_group_offsets_request_topic topic = {
        .topic_name = str_from(t->name)};
    struct delete_share_group_offsets_request request = {.group_id = STR_LIT(QUEUE_GROUP),
                                                         .topics = {&topic, 1}};
    const struct delete_share_group_offsets_response *r =
        site_call(a, site_coordinator(a, QUEUE_GROUP), API_DELETE_SHARE_GROUP_OFFSETS, &request);

    if (r == NULL || r->error_code != ERR_NONE)
        return r == NULL ? NO_RESPONSE : r->error_code;
    return r->responses.v[0].error_code;
}

/* A request with an unknown outcome may take effect at any later time. */
static int reset_once(struct site_client *a, struct queue_partition *p, int64_t offset,
                      bool deletes)
{
    int code = deletes ? delete_offsets(a, p->topic) : alter_offset(a, p, offset);

    sim_trace(a->w->sim, "queue: %s-%d: reset to %lld, deletion %d: error %d", p->topic->name,
              p->index, (long long)offset, deletes, code);
    if (code != ERR_NONE && code != ERR_NON_EMPTY_GROUP)
        p->excused_below = MAX(p->excused_below, offset);
    if (code != ERR_NONE)
        return code;
    queue_count(p->queue, deletes ? "offsets deleted" : "offset reset");
    EACH_QUEUE_PARTITION (other, p->queue) {
        if (other == p || (deletes && other->topic == p->topic)) {
            other->first_owed = offset;
            other->first_owed_record = UINT32_MAX; /* the offset may lie beyond the log's end */
            share_on_reset(other);
        }
    }
    return code;
}

static void reset(struct site_client *a, struct queue_partition *p)
{
    struct queue *q = p->queue;
    bool deletes = !queue_has(q, QUEUE_LATEST) && site_client_chance(a, 0.3);
    int64_t offset = deletes ? 0 : site_client_below(a, p->topic->partitions[p->index].acked_end);

    q->was_reset = true;
    queue_pause(q);
    for (int i = 0; i < 10 && reset_once(a, p, offset, deletes) == ERR_NON_EMPTY_GROUP; i++)
        fiber_sleep(q->sim, SIM_MS(500));
    q->pauses--;
}

/* ---- topics ---- */

static void trim(struct site_client *a, struct queue_partition *p)
{
    int64_t offset = p->topic->partitions[p->index].acked_end - site_client_below(a, 10);

    if (offset <= 0)
        return;
    p->excused_below = MAX(p->excused_below, offset);
    oracle_deleting(a->w->run->oracle, queue_oracle_topic(p->queue, p->topic), p->index, offset);
    sim_trace(a->w->sim, "queue: %s-%d: DeleteRecords below %lld", p->topic->name, p->index,
              (long long)offset);
    if (site_delete_records(a, p->topic, p->index, offset) == ERR_NONE)
        queue_count(p->queue, "records deleted");
}

static void grow(struct site_client *a, struct queue_partition *p)
{
    oracle_partitions_adding(a->w->run->oracle, queue_oracle_topic(p->queue, p->topic),
                             SITE_PARTITIONS_MAX);
    if (site_create_partitions(a, p->topic, SITE_PARTITIONS_MAX) == ERR_NONE)
        queue_count(p->queue, "partition added");
}

static void tend(struct site_client *a, struct queue_partition *p)
{
    struct queue *q = p->queue;

    if (queue_describe(a, p).start_offset < 0 || !q->allows_changes || q->run->stopping)
        return;
    /* Deleted records cannot be checked, so only one partition of a topic loses any. */
    if (queue_has(q, QUEUE_TRIMMING) && p->index == 1 && site_client_chance(a, 0.2))
        trim(a, p);
    else if (queue_has(q, QUEUE_GROWTH) && p->topic->number == EVENTS &&
             site_client_chance(a, 0.08))
        grow(a, p);
    else if (queue_has(q, QUEUE_RESETS) && site_client_chance(a, 0.03))
        reset(a, p);
    else if (queue_has(q, QUEUE_KEYED) && site_client_chance(a, 0.03))
        (void)site_set_config(a, &q->state, "segment.ms", 2000); /* so that it is compacted */
}

static void run_operator(void *arg)
{
    struct queue *q = arg;
    struct site_client *a = site_client_new(q->w);
    struct queue_partition *p = NULL;

    for (; !q->is_draining; fiber_sleep(q->sim, SIM_MS(300))) {
        p = queue_next(q, p);
        q->is_operator_busy = true;
        if (!queue_is_configured(q))
            configure_group(q, a);
        else if (p != NULL)
            tend(a, p);
        q->is_operator_busy = false;
    }
}

void queue_operator_begin(struct queue *q)
{
    (void)fiber_spawn(q->run->driver, "queue operator", run_operator, q);
}
