#include "broker/share/share_survey.h"

#include <stdlib.h>

#include "broker/share/share_leader_internal.h"
#include "broker/share/share_record.h"
#include "protocol/base/elapsed.h"
#include "raft-meta/groups/group_kind.h"

/* ---- the coordinator's end ---- */

struct question {
    struct round *round;
    const struct topic_partition *place;
};

struct round {
    struct worker *worker;
    struct group_share_survey survey;
    share_survey_fn *done;
    struct question *questions;
    int32_t outstanding;
    struct str group;
    char text[];
};

static void on_result(void *ctx, const struct share_result *result)
{
    const struct question *q = ctx;
    struct round *r = q->round;
    struct group_share_survey *s = &r->survey;

    if (result->backlog == SHARE_BACKLOG_WAITING)
        partition_set_add(&s->waiting, q->place);
    if (result->backlog != SHARE_BACKLOG_NONE)
        partition_set_add(&s->busy, q->place);
    if (--r->outstanding > 0)
        return;
    partition_set_end(&s->waiting);
    partition_set_end(&s->busy);
    r->done(r->worker, r->group, s);
    group_share_survey_clear(s);
    free(r->questions);
    free(r);
}

void share_survey_start(struct worker *w, struct str group, struct group_share_survey *survey,
                        share_survey_fn *done)
{
    struct round *r = xcalloc(1, sizeof *r + (size_t)group.len + 1);
    char *at = r->text;

    CHECK(survey->asked.n > 0);
    r->worker = w;
    r->survey = *survey;
    r->done = done;
    r->outstanding = survey->asked.n;
    r->questions = xcalloc((size_t)survey->asked.n, sizeof *r->questions);
    r->group = str_put(&at, group);
    for (int32_t k = 0; k < survey->asked.n; k++) {
        const struct topic_partition *place = &survey->asked.v[k];

        r->questions[k] = (struct question){r, place};
        share_client_send(w, &(struct share_call){.kind = SHARE_CALL_SURVEY,
                                                  .key = {group, place->topic, place->partition},
                                                  .done = on_result,
                                                  .ctx = &r->questions[k]});
    }
}

/* ---- the leader's end ---- */

static enum share_backlog backlog_of(struct share_entry *e, uint64_t now_ns) REQUIRES(e->lock)
{
    uint64_t long_ns = group_share_survey_interval_ns(e->core.settings.lock_duration_ms);

    if (e->has_backlog && elapsed_ns(now_ns, e->backlog_began_ns) >= long_ns)
        return SHARE_BACKLOG_WAITING;
    if (e->long_backlog_ended_ns != 0 && elapsed_ns(now_ns, e->long_backlog_ended_ns) < long_ns)
        return SHARE_BACKLOG_RECENT;
    return SHARE_BACKLOG_NONE;
}

/* SH11: the caller repeats the call after ERR_OFFSET_NOT_AVAILABLE. */
static enum err ask_for_start(struct share_entry *e) REQUIRES(e->lock)
{
    e->is_wanted = true;
    if (!e->is_busy)
        share_entry_post(e);
    return e->refusal != ERR_NONE ? e->refusal : ERR_OFFSET_NOT_AVAILABLE;
}

static enum err look(struct worker *w, struct str group, const struct topic_partition *place,
                     enum share_backlog *out)
{
    struct share_owner *o = share_leader_owner(share_leader_of(w->node), group, place);
    enum err error = ERR_TOO_LARGE;

    mutex_lock(&o->lock);

    struct share_entry *e = o->leader->bytes < SHARE_LEADER_BYTES_MAX
                                ? share_leader_find_or_add(o, group, place)
                                : share_leader_find(o, group, place);

    if (e != NULL) {
        mutex_lock(&e->lock);
        error = share_entry_check(e, w);
        if (error == ERR_NONE && e->state_epoch == 0)
            error = ask_for_start(e);
        share_entry_follow_backlog(e);
        *out = backlog_of(e, loop_now_ns(w->loop));
        share_entry_unlock(e);
    }
    mutex_unlock(&o->lock);
    return error;
}

enum err share_survey_serve(struct worker *w, const struct peer_share_request_peer_share_call *call,
                            uint64_t caller_index, struct share_outcome *out)
{
    enum share_backlog backlog = SHARE_BACKLOG_NONE;
    struct share_state_key key;

    if (!share_record_decode_key(call->key, &key))
        return ERR_INVALID_REQUEST;

    const struct topic_partition place = {key.topic_id, key.partition};
    enum err e = share_leader_check(w->node, worker_image(w), &place);

    if (e != ERR_NONE) /* this node may not know the topic yet */
        return image_index(worker_image(w)) < caller_index ? ERR_NOT_LEADER_OR_FOLLOWER : e;
    if (group_stored_kind(group_table_find(image_groups(worker_image(w)), key.group)) !=
        GROUP_SHARE)
        return ERR_OFFSET_NOT_AVAILABLE; /* a new group is still being stored */
    e = look(w, key.group, &place, &backlog);
    if (e == ERR_NONE) {
        out->value = xmalloc(1);
        out->value[0] = (uint8_t)backlog;
        out->value_size = 1;
    }
    return e;
}
