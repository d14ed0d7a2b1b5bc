#include "broker/groups/group_expiry.h"

#include <stdlib.h>

#include "broker/context/node_context.h"
#include "broker/events/recorder.h"
#include "broker/groups/group_metrics.h"
#include "broker/groups/group_retention.h"
#include "broker/network/worker.h"
#include "raft-meta/fsm/fsm_group.h"
#include "raft-meta/groups/abandoned_offsets.h"

#define WARNINGS_MAX 20 /* in one look; the metric has all groups */
#define MS_PER_DAY   INT64_C(86400000)

struct group_expiry {
    struct worker *worker;
    struct group_batch *batch;

    /* These describe the current look. */
    bool is_looking;
    int warned; /* of groups whose unread records retention will soon delete */
    struct offset_retention retention;
    int64_t look_ms;                /* when it began, in cluster time */
    struct eviction_survey *survey; /* NULL if none is running */
    int64_t evict_until_ms;         /* the survey's result */

    int32_t evicting, evicted; /* groups on their way, and those that no event has named */
    int64_t evicted_since_ms;  /* the latest use of one of those */
};

static int64_t cutoff_ms(const struct group_expiry *x)
{
    return x->look_ms - x->retention.ms;
}

/* ---- commands ---- */

/* Offsets that are given up, on their way. */
struct forgetting {
    struct group_ticket ticket;
    MetaGroupChange forget;
    MetaCommitOffsets body;
    MetaCommitOffsets__Removed *removed, **list;
    int32_t *partitions;
    int64_t *log_starts;
    struct group_expiry *evictor;
    struct partition_set due;
    char *group;
};

static void on_forgotten(struct group_ticket *t, enum err e)
{
    struct forgetting *f = CONTAINER_OF(t, struct forgetting, ticket);

    (void)e; /* what failed is found again */
    partition_set_clear(&f->due);
    free(f->removed);
    free((void *)f->list);
    free(f->partitions);
    free(f->log_starts);
    free(f->group);
    free(f);
}

static void list_removed(struct forgetting *f)
{
    const struct partition_set *s = &f->due;

    f->removed = xcalloc((size_t)s->n, sizeof *f->removed);
    f->list = (MetaCommitOffsets__Removed **)xcalloc((size_t)s->n, sizeof *f->list);
    f->partitions = xcalloc((size_t)s->n, sizeof *f->partitions);
    for (int32_t i = 0; i < s->n; i++) {
        MetaCommitOffsets__Removed *r = &f->removed[f->body.n_removed];

        if (i == 0 || !uuid_eq(&s->v[i].topic, &s->v[i - 1].topic)) {
            meta_commit_offsets__removed__init(r);
            r->topic_id = (ProtobufCBinaryData){.len = 16, .data = s->v[i].topic.b};
            r->partitions = &f->partitions[i];
            f->list[f->body.n_removed++] = r;
        }
        r = f->list[f->body.n_removed - 1];
        r->partitions[r->n_partitions++] = s->v[i].partition;
    }
    f->body.removed = f->list;
}

/* Takes over `due`. */
static struct forgetting *forgetting_new(const struct image *i, const struct group_image *g,
                                         struct partition_set due, bool is_whole)
{
    struct forgetting *f = xcalloc(1, sizeof *f);
    struct str id = group_image_id(g);

    f->due = due;
    f->group = xcalloc(1, (size_t)id.len + 1);
    memcpy(f->group, id.ptr, (size_t)id.len);
    f->ticket.done = on_forgotten;
    if (is_whole) {
        meta_group_change__init(&f->forget);
        f->forget.group = f->group;
        f->forget.coordinator_epoch = image_groups(i)->shards[group_shard_of(id)].epoch;
        f->forget.forget = true;
        f->forget.only_if_unused = group_stored_kind(g) == GROUP_SHARE;
        group_ticket_change(&f->ticket, &f->forget);
    } else {
        meta_commit_offsets__init(&f->body);
        f->body.group = f->group;
        f->body.coordinator_epoch = image_groups(i)->shards[group_shard_of(id)].epoch;
        list_removed(f);
        group_ticket_commit(&f->ticket, &f->body);
    }
    return f;
}

/* ---- as the coordinator ---- */

/* One event for all that a look has evicted. */
static void report_evictions(struct group_expiry *x)
{
    struct node *n = x->worker->node;

    if (x->evicted == 0 || x->evicting > 0 || x->is_looking)
        return;

    int64_t now_ms = cluster_time_now_ms(&n->images.time, env_now_ns(n->env));

    recorder_observe(
        n->recorder, (struct event){.kind = EVENT_GROUPS_EVICTED, .node = n->config->node_id},
        "node %d deleted %d group%s that had been unused for at least %lld days, because the "
        "metadata is near its size limit; the node's log names each group",
        n->config->node_id, x->evicted, x->evicted == 1 ? "" : "s",
        (long long)((now_ms - x->evicted_since_ms) / MS_PER_DAY));
    x->evicted = 0;
    x->evicted_since_ms = 0;
}

static void on_evicted(struct group_ticket *t, enum err e)
{
    struct forgetting *f = CONTAINER_OF(t, struct forgetting, ticket);
    struct group_expiry *x = f->evictor;

    x->evicting--;
    if (e == ERR_NONE) {
        x->evicted++;
        log_info(x->worker->node->logger, "group",
                 "%s: the unused group is deleted, because the metadata is near its size limit",
                 f->group);
    }
    on_forgotten(t, e);
    report_evictions(x);
}

static void evict(struct group_expiry *x, const struct image *i, const struct group_image *g)
{
    struct forgetting *f = forgetting_new(i, g, (struct partition_set){.v = NULL}, true);

    f->ticket.done = on_evicted;
    f->evictor = x;
    x->evicting++;
    x->evicted_since_ms = MAX(x->evicted_since_ms, x->evict_until_ms);
    group_batch_add(x->batch, &f->ticket);
}

void group_expiry_visit_as_coordinator(struct group_expiry *x, const struct image *i,
                                       const struct group_image *g, const struct group *live)
{
    struct str id = group_image_id(g);
    struct expired_offsets expired;
    struct forgetting *f;

    if (group_batch_concerns(x->batch, id)) /* a commit may be among it: next time */
        return;
    if (live == NULL && eviction_takes(g, x->evict_until_ms)) {
        evict(x, i, g);
        return;
    }
    offsets_expire(i, g, live, x->look_ms, x->retention, &expired);
    expired.group_is_over = expired.group_is_over && live == NULL;
    if (expired.due.n == 0 && !expired.group_is_over)
        return;
    f = forgetting_new(i, g, expired.due, expired.group_is_over);
    log_info(x->worker->node->logger, "group", "%s: %d committed offsets have expired%s", f->group,
             f->due.n, expired.group_is_over ? ", and the empty group is deleted" : "");
    group_batch_add(x->batch, &f->ticket);
}

/* ---- as the leader of partitions ---- */

static void expire_passed(struct group_expiry *x, const struct image *i,
                          const struct group_image *g)
{
    struct passed_offsets passed =
        abandoned_find_passed(i, g, cutoff_ms(x), group_retention_log_start, x->worker->node);

    if (passed.partitions.n == 0)
        return;

    struct forgetting *f = forgetting_new(i, g, passed.partitions, false);

    f->log_starts = passed.log_starts;
    f->body.by_leader = true;
    for (size_t k = 0; k < f->body.n_removed; k++) {
        f->removed[k].n_log_starts = f->removed[k].n_partitions;
        f->removed[k].log_starts = f->log_starts + (f->removed[k].partitions - f->partitions);
    }
    log_info(x->worker->node->logger, "group",
             "%s: %d unused offsets have expired, because the records there have been deleted",
             f->group, f->due.n);
    group_batch_add(x->batch, &f->ticket);
}

static void warn_of_unread(struct group_expiry *x, const struct image *i,
                           const struct group_image *g)
{
    int64_t records = group_expiring_records(x->worker->node, i, g, cutoff_ms(x));

    if (records == 0 || x->warned++ >= WARNINGS_MAX)
        return;
    log_warn(x->worker->node->logger, "group",
             "%.*s: retention will soon delete %lld records that the group has not committed; "
             "speed up its consumers or extend the retention of their topics",
             STR_ARG(group_image_id(g)), (long long)records);
}

void group_expiry_visit_as_leader(struct group_expiry *x, const struct image *i,
                                  const struct group_image *g)
{
    warn_of_unread(x, i, g);
    if (x->retention.keeps_positions)
        expire_passed(x, i, g);
}

/* ---- a look ---- */

struct group_expiry *group_expiry_new(struct worker *w, struct group_batch *batch)
{
    struct group_expiry *x = xcalloc(1, sizeof *x);

    x->worker = w;
    x->batch = batch;
    return x;
}

void group_expiry_free(struct group_expiry *x)
{
    eviction_survey_free(x->survey);
    free(x);
}

bool group_expiry_is_looking(const struct group_expiry *x)
{
    return x->is_looking;
}

void group_expiry_begin(struct group_expiry *x)
{
    struct node *n = x->worker->node;
    const struct image *i = worker_image(x->worker);
    int64_t excess_bytes = fsm_groups_excess_bytes(i);

    CHECK(!x->is_looking && x->survey == NULL);
    x->is_looking = true;
    x->warned = 0;
    x->retention = group_retention_of(n, i);
    x->look_ms = cluster_time_now_ms(&n->images.time, loop_now_ns(x->worker->loop));
    x->evict_until_ms = INT64_MIN;
    if (x->retention.keeps_positions && excess_bytes > 0)
        x->survey = eviction_survey_new(i, cutoff_ms(x), excess_bytes);
}

bool group_expiry_survey(struct group_expiry *x)
{
    if (x->survey == NULL)
        return false;
    for (int steps = 0; eviction_survey_step(x->survey); steps++) {
        if (steps == GROUP_EXPIRY_STEP || worker_turn_is_long(x->worker))
            return true;
    }
    x->evict_until_ms = eviction_survey_until_ms(x->survey);
    eviction_survey_free(x->survey);
    x->survey = NULL;
    return false;
}

void group_expiry_end(struct group_expiry *x)
{
    x->is_looking = false;
    report_evictions(x);
}
