#include "tests/sim/queue/queue.h"

#include <limits.h>

#include "broker/context/share_topic.h"
#include "broker/share/share_record.h"
#include "raft-meta/fsm/feature_levels.h"
#include "tests/sim/queue/queue_operator.h"
#include "tests/sim/queue/share_history.h"
#include "tests/sim/queue/share_member.h"

#define LOOK_NS SIM_MS(30)

bool queue_has(const struct queue *q, enum queue_kind k)
{
    return plan_queue_has(&q->run->plan, k);
}

void queue_count(struct queue *q, const char *what)
{
    char text[72];

    snprintf(text, sizeof text, "queue: %s", what);
    sim_count(q->sim, text);
}

int queue_broker_settings(const struct plan *p, const char *out[QUEUE_SETTINGS_MAX])
{
    int count = 0;

    if (p->queue_kinds == 0)
        return 0;
    out[count++] = "group.share.min.record.lock.duration.ms=1000";
    out[count++] = "group.share.min.session.timeout.ms=4000";
    out[count++] = "group.share.session.timeout.ms=4000";
    out[count++] = "group.share.min.heartbeat.interval.ms=700";
    out[count++] = "group.share.heartbeat.interval.ms=700";
    out[count++] = "share.coordinator.state.topic.num.partitions=3";
    if (plan_queue_has(p, QUEUE_DEFAULTS)) {
        out[count++] = "group.share.retry.backoff.max.ms=4000"; /* a run lasts about a minute */
    } else {
        out[count++] = "group.share.retry.backoff.ms=0";
        out[count++] = "group.share.auto.offset.reset=latest";
    }
    if (plan_queue_has(p, QUEUE_FRAIL_STATE))
        out[count++] = "share.coordinator.state.topic.replication.factor=1";
    return count;
}

/* ---- metadata ---- */

const struct image *queue_image(const struct queue *q)
{
    return q->w->sites[0].image;
}

bool queue_has_level(const struct queue *q)
{
    return image_feature(queue_image(q), "fluxmq.version") >= SHARE_GROUPS_LEVEL;
}

bool queue_is_configured(const struct queue *q)
{
    struct str value;

    return (q->needs_image == NULL || !*q->needs_image) &&
           image_config_get(queue_image(q), CONFIG_GROUP, STR_LIT(QUEUE_GROUP),
                            STR_LIT("share.record.lock.duration.ms"), &value);
}

bool queue_consumes(const struct site_topic *t)
{
    return t->number == EVENTS || t->number == ORDERS || t->number == KEYED || t->number == RISKY;
}

struct queue_partition *queue_next(struct queue *q, struct queue_partition *after)
{
    struct queue_partition *end = q->partitions + ARRAY_COUNT(q->partitions);

    for (struct queue_partition *p = after != NULL ? after + 1 : q->partitions; p < end; p++)
        if (queue_consumes(p->topic) && p->index < site_partition_count(q->w, 0, p->topic))
            return p;
    return NULL;
}

struct queue_partition *queue_find(struct queue *q, const struct uuid *topic_id, int32_t index)
{
    for (size_t i = 0; i < ARRAY_COUNT(q->partitions); i++)
        if (q->partitions[i].index == index && uuid_eq(&q->partitions[i].topic->id[0], topic_id))
            return &q->partitions[i];
    return NULL;
}

int32_t queue_state_partition(const struct queue_partition *p)
{
    struct share_state_key key = {STR_LIT(QUEUE_GROUP), p->topic->id[0], p->index};
    const struct topic_image *t = site_topic_image(p->queue->w, 0, &p->queue->state);
    uint8_t bytes[64];
    int32_t size = (int32_t)share_record_encode_key(&key, bytes);

    return t != NULL ? share_topic_partition(t, (struct bytes){bytes, size}) : -1;
}

/* ---- permitted losses ---- */

int queue_oracle_topic(const struct queue *q, const struct site_topic *t)
{
    const struct oracle *o = q->run->oracle;

    for (int i = 0; o != NULL && i < oracle_topic_count(o); i++)
        if (oracle_topic_state(o, i) == TOPIC_THERE && uuid_eq(oracle_topic_id(o, i), &t->id[0]))
            return i;
    return -1;
}

/* It also adds the partition's cuts to `cuts`. */
static bool may_lose_now(const struct queue *q, const struct site_topic *t, int32_t partition,
                         int *cuts)
{
    struct oracle *o = q->run->oracle;
    int topic = queue_oracle_topic(q, t);

    if (topic < 0 || partition < 0)
        return true;
    *cuts += oracle_cuts(o, topic, partition);
    return oracle_is_unclean(o, topic) || oracle_is_damaged(o, topic, partition) ||
           oracle_is_at_risk(o, topic, partition);
}

bool queue_may_have_lost(const struct queue *q, const struct site_topic *t, int32_t partition)
{
    int cuts = 0;

    return may_lose_now(q, t, partition, &cuts) || cuts > 0;
}

uint64_t queue_at_risk_ns(struct queue_partition *p)
{
    const struct queue *q = p->queue;
    bool is_at_risk = q->is_in_disaster;
    int cuts = 0;

    if (q->run->oracle != NULL)
        is_at_risk = may_lose_now(q, p->topic, p->index, &cuts) ||
                     may_lose_now(q, &q->state, queue_state_partition(p), &cuts);
    if (is_at_risk || cuts != p->cuts)
        p->at_risk_ns = sim_now(q->sim);
    p->cuts = cuts;
    return p->at_risk_ns;
}

/* ---- the fibers ---- */

static void date_records(struct queue *q, uint64_t last_look_ns)
{
    q->made_ns = xrealloc(q->made_ns, q->w->record_count * sizeof *q->made_ns);
    while (q->made_count < q->w->record_count)
        q->made_ns[q->made_count++] = last_look_ns;
}

/* SH4 lets an added partition start at 0 only if the group has begun in its topic before. */
static void note_early_partitions(struct queue *q)
{
    EACH_QUEUE_PARTITION (p, q) {
        bool has_begun = p->index == 0;

        for (const struct queue_partition *other = p - p->index; other < p; other++)
            has_begun = has_begun || other->first_owed >= 0;
        if (!has_begun && share_base_offset(p) < 0)
            p->first_owed = -1;
    }
}

static void look(void *arg)
{
    struct queue *q = arg;

    for (uint64_t last_look_ns = 0;; fiber_sleep(q->sim, LOOK_NS)) {
        const struct topic_image *state = image_topic(queue_image(q), str_from(q->state.name));

        if (state != NULL)
            q->state.id[0] = state->id;
        date_records(q, last_look_ns);
        last_look_ns = sim_now(q->sim);
        note_early_partitions(q);
        EACH_QUEUE_PARTITION (p, q) {
            (void)queue_at_risk_ns(p);
            if (p->first_owed < 0) {
                p->first_owed = share_base_offset(p);
                p->first_owed_record = q->w->record_count;
            }
        }
    }
}

struct queue *queue_begin(struct sites *w, const bool *needs_image)
{
    struct queue *q = xmalloc(sizeof *q);

    *q = (struct queue){.run = w->run,
                        .sim = w->sim,
                        .w = w,
                        .admin = site_client_new(w),
                        .state.name = SHARE_TOPIC_NAME,
                        .needs_image = needs_image};
    q->reads_committed = site_client_chance(q->admin, 0.7);
    q->lock_ms = site_client_chance(q->admin, 0.5) ? 1000 : 3000;
    q->delivery_limit = site_client_chance(q->admin, 0.4) ? 3 : 10;
    if (queue_has(q, QUEUE_DEFAULTS)) {
        q->reads_committed = true;
        q->delivery_limit = queue_has(q, QUEUE_DEAD_LETTERS) ? 5 : INT_MAX;
    }
    for (int i = 0; i < (int)ARRAY_COUNT(q->partitions); i++) {
        struct queue_partition *p = &q->partitions[i];

        *p = (struct queue_partition){.queue = q,
                                      .topic = &w->topics[i / SITE_PARTITIONS_MAX],
                                      .index = i % SITE_PARTITIONS_MAX,
                                      .history = share_history_new()};
        /* A partition that is added later starts at 0 (SH4). */
        if (queue_has(q, QUEUE_LATEST) && p->index < site_partition_count(w, 0, p->topic))
            p->first_owed = -1;
    }
    sim_count(q->sim, QUEUE_RUN);
    sim_trace(q->sim, "queue: locks of %d ms, %d deliveries, read_committed: %d", q->lock_ms,
              q->delivery_limit, q->reads_committed);
    (void)fiber_spawn(q->run->driver, "queue", look, q);
    queue_operator_begin(q);
    for (int i = 2 + site_client_below(q->admin, 3); i > 0; i--)
        share_member_begin(q, i);
    return q;
}

void queue_pause(struct queue *q)
{
    q->pauses++;
    while (q->members_in > 0)
        fiber_sleep(q->sim, LOOK_NS);
}
