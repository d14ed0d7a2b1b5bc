/* broker/share/share_bases.c -- creates share partitions in the quorum, and moves their base
 * offsets (SH4). See share_leader_internal.h. */
#include "broker/share/share_leader_internal.h"

#include <stdlib.h>

#include "broker/share/share_epochs.h"
#include "broker/tier/tier_query.h"
#include "raft-meta/groups/group_kind.h"

#define REFUSED_RETRY_MS 1000
#define TIER_TIMEOUT_MS  5000
/* A missing group may be on its way to this node. After so many looks, a fetch gets an error. */
#define GROUP_MISSES_MAX 4

static void end_creation(struct share_entry *e, enum err error)
{
    bool is_refused = error == ERR_GROUP_MAX_SIZE_REACHED;

    mutex_lock(&e->lock);
    e->is_busy = false;
    if (error != ERR_NONE)
        e->retry_ns = after_ms(loop_now_ns(e->owner->worker->loop),
                               is_refused ? REFUSED_RETRY_MS : SHARE_RETRY_MS);
    if (is_refused) {
        e->refusal = error;
        share_report_failure(e, "cannot start", error,
                             "The cluster has too many share partitions, or its metadata is full. "
                             "Delete unused groups");
    }
    share_owner_serve(e);
    share_entry_unlock(e);
}

static void set_base(struct share_proposal *p, int32_t leader_epoch, struct share_base base)
{
    p->base.leader_epoch = leader_epoch;
    p->base.base_offset = base.offset;
    p->base.base_leader_epoch = base.epoch;
}

/* If the base offset does not move, a later sweep proposes it again. */
void share_bases_advance(struct share_entry *e)
{
    set_base(share_proposals_add(&e->owner->advances, META_COMMAND__BODY_ADVANCE_SHARES, e),
             e->leader_epoch, e->durable);
}

static void on_created(const struct share_proposal *p, enum err error)
{
    end_creation(p->entry, error);
}

static void create_at(struct share_entry *e, int32_t leader_epoch, const struct log *log,
                      int64_t offset) REQUIRES(e->lock)
{
    struct share_proposals *q = &e->owner->creations;
    struct share_proposal *p = share_proposals_add(q, META_COMMAND__BODY_CREATE_SHARES, e);

    set_base(p, leader_epoch, (struct share_base){offset, share_epoch_before(log, offset)});
    p->done = on_created;
    share_proposals_send(q);
}

struct search {
    struct job job;
    struct tier_query query;
    struct share_entry *entry;
    struct log *log;
    int32_t leader_epoch;
    int64_t timestamp_ms, end_offset;
    struct timestamp_offset found;
    enum err error;
};

static void search_log(struct job *j)
{
    struct search *s = CONTAINER_OF(j, struct search, job);

    s->error = log_offset_for_timestamp(s->log, s->timestamp_ms, s->end_offset, &s->found);
}

static void end_search(struct search *s)
{
    struct share_entry *e = s->entry;

    if (s->error == ERR_NONE) {
        mutex_lock(&e->lock);
        create_at(e, s->leader_epoch, s->log,
                  s->found.offset >= 0 ? s->found.offset : s->end_offset);
        mutex_unlock(&e->lock);
    } else {
        end_creation(e, s->error);
    }
    e->owner->outstanding--;
    log_unref(s->log);
    free(s);
}

/* Without the bucket's answer, the group would begin behind records that it wants. */
static void on_bucket_searched(struct tier_query *q)
{
    struct search *s = CONTAINER_OF(q, struct search, query);
    struct share_entry *e = s->entry;

    s->error = q->err;
    if (q->err != ERR_NONE) {
        mutex_lock(&e->lock);
        e->refusal = ERR_KAFKA_STORAGE_ERROR;
        share_report_failure(e, "cannot start", q->err, SHARE_TIER_ADVICE);
        mutex_unlock(&e->lock);
    } else if (q->found.offset >= 0) {
        s->found = q->found;
    }
    end_search(s);
}

static void on_searched(struct job *j)
{
    struct search *s = CONTAINER_OF(j, struct search, job);
    const struct topic_partition *place = &s->entry->place;
    struct worker *w = s->entry->owner->worker;
    int64_t local_start = log_start_offset(s->log);
    struct tier_view view;

    if (s->error != ERR_NONE ||
        !tier_view_of(worker_image(w), &place->topic, place->partition, &view)) {
        end_search(s);
        return;
    }

    int64_t start = tier_view_start(&view, local_start);

    if (s->found.offset >= 0)
        s->found.offset = MAX(s->found.offset, start);
    if (start >= local_start) {
        end_search(s);
        return;
    }
    s->query = (struct tier_query){
        .question = TIER_QUERY_TIME,
        .view = view,
        .options = {.offset = start, .offset_limit = local_start},
        .timestamp_ms = s->timestamp_ms,
        .loop = w->loop,
        .deadline_ns = after_ms(loop_now_ns(w->loop), TIER_TIMEOUT_MS),
        .done = on_bucket_searched,
    };
    tier_query_start(tier_reader_of(w->node), &s->query);
}

static void create_at_time(struct share_entry *e, struct log *log, int64_t timestamp_ms,
                           int64_t end_offset) REQUIRES(e->lock)
{
    struct search *s = xmalloc(sizeof *s);

    *s = (struct search){
        .job = {.work = search_log, .report_to = e->owner->worker->loop, .done = on_searched},
        .entry = e,
        .log = log_ref(log),
        .leader_epoch = e->leader_epoch,
        .timestamp_ms = MAX(timestamp_ms, (int64_t)0),
        .end_offset = end_offset,
    };
    e->owner->outstanding++;
    log_dir_submit(log_directory(log), JOB_READ, &s->job);
}

/* The offset is chosen only when this node's image has the group. An older image could lack the
 * group's share.auto.offset.reset too, and the default would skip records. */
static bool knows_group(struct share_entry *e) REQUIRES(e->lock)
{
    const struct image *i = worker_image(e->owner->worker);

    if (image_configs_index(i) != e->configs_index)
        return false;

    const struct group_image *g = group_table_find(image_groups(i), share_entry_group(e));

    return g != NULL && group_stored_kind(g) == GROUP_SHARE;
}

/* Whether the offset can be chosen now. A new leader must first learn its high watermark (R6). */
static bool can_create(struct share_entry *e, struct replica *r, int64_t *end_offset)
    REQUIRES(e->lock)
{
    const struct share_settings *s = &e->core.settings;
    int32_t epoch;

    if (!knows_group(e)) {
        e->group_misses = (uint8_t)((e->group_misses + 1) % GROUP_MISSES_MAX);
        if (e->group_misses == 0)
            e->refusal = ERR_UNKNOWN_TOPIC_OR_PARTITION;
        return false;
    }
    return s->offset_reset == SHARE_RESET_EARLIEST ||
           replica_end_offset(r, e->leader_epoch,
                              s->read_committed ? REPLICA_END_LAST_STABLE
                                                : REPLICA_END_HIGH_WATERMARK,
                              false, end_offset, &epoch) == ERR_NONE;
}

void share_bases_create(struct share_entry *e, struct replica *r)
{
    struct log *log = replica_log(r);
    int64_t start_ms = share_table_start_ms(worker_image(e->owner->worker)), end_offset = 0;

    if (!can_create(e, r, &end_offset)) {
        e->retry_ns = after_ms(loop_now_ns(e->owner->worker->loop), SHARE_RETRY_MS);
        return;
    }
    e->is_busy = true;
    e->refusal = ERR_NONE;
    switch (e->core.settings.offset_reset) {
    case SHARE_RESET_EARLIEST:
        create_at(e, e->leader_epoch, log,
                  share_log_start(e->owner->worker, &e->place, log_start_offset(log)));
        break;
    case SHARE_RESET_LATEST:
        if (start_ms == INT64_MAX)
            create_at(e, e->leader_epoch, log, end_offset);
        else
            create_at_time(e, log, start_ms, end_offset);
        break;
    case SHARE_RESET_BY_DURATION:
        start_ms = MIN(start_ms, env_unix_ms(share_entry_node(e)->env));
        create_at_time(e, log, start_ms - e->core.settings.reset_duration_ms, end_offset);
        break;
    }
}
