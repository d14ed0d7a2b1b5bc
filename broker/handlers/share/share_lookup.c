#include "broker/handlers/share/share_lookup.h"

#include <stdlib.h>

#include "broker/network/worker.h"

struct share_lookup {
    struct worker *worker;
    struct str group;
    const struct share_image *share;
    share_lookup_fn *done;
    void *ctx;
    bool has_state, is_stored;
    struct share_state state;
    struct share_range *ranges; /* of the state */
};

static void finish(struct share_lookup *l, enum err e, const struct share_progress *progress)
{
    l->done(l->ctx, e, progress);
    free(l->ranges);
    free(l);
}

static void fail(struct share_lookup *l, enum err cause, enum err otherwise)
{
    finish(l, cause == ERR_FENCED_STATE_EPOCH ? cause : otherwise, NULL);
}

static void send_call(struct share_lookup *l, enum share_call_kind kind,
                      void (*done)(void *ctx, const struct share_result *result))
{
    const struct share_call call = {
        .kind = kind,
        .key = {l->group, l->share->place.topic, l->share->place.partition},
        .state_epoch = l->share->state_epoch,
        .leader_epoch = l->has_state ? l->state.last_batch_epoch : -1,
        .done = done,
        .ctx = l,
    };

    share_client_send(l->worker, &call);
}

/* SH6: the next load will forget what the state says about offsets that the log has lost. */
static void truncate_state(struct share_lookup *l, int64_t end_offset)
{
    struct share_state *s = &l->state;

    s->start_offset = MIN(s->start_offset, end_offset);
    s->end_offset = MIN(s->end_offset, end_offset);
    while (s->range_count > 0 && l->ranges[s->range_count - 1].first_offset >= end_offset)
        s->range_count--;
    if (s->range_count > 0 && l->ranges[s->range_count - 1].last_offset >= end_offset)
        l->ranges[s->range_count - 1].last_offset = end_offset - 1;
}

static void finish_from_state(struct share_lookup *l, struct share_progress p)
{
    if (p.epoch_end_offset >= 0)
        truncate_state(l, p.epoch_end_offset);
    if (!l->is_stored && l->share->was_reset) /* the leader moves a reset into the log */
        truncate_state(l, p.log_end_offset);
    p.start_offset = MAX(l->state.start_offset, p.log_start_offset);
    p.lag = share_state_lag(&l->state, p.log_start_offset, p.log_end_offset);
    p.oldest_unfinished_ms = -1;
    for (int32_t k = 0; k < l->state.range_count; k++) {
        if (l->ranges[k].kind != SHARE_RANGE_AVAILABLE)
            p.archiving_count += l->ranges[k].last_offset - l->ranges[k].first_offset + 1;
    }
    finish(l, ERR_NONE, &p);
}

static void on_progress(void *ctx, const struct share_result *result);

static void on_state(void *ctx, const struct share_result *result)
{
    struct share_lookup *l = ctx;
    const struct share_state base = {.start_offset = l->share->base_offset,
                                     .end_offset = l->share->base_offset,
                                     .last_batch_epoch = l->share->base_leader_epoch};
    const struct share_state *stored = result->state;

    if (result->err != ERR_NONE) {
        fail(l, result->err, ERR_COORDINATOR_NOT_AVAILABLE);
        return;
    }
    l->state = stored != NULL ? *stored : base;
    l->ranges = xcalloc((size_t)l->state.range_count + 1, sizeof *l->ranges);
    for (int32_t k = 0; stored != NULL && k < stored->range_count; k++)
        l->ranges[k] = stored->ranges[k];
    l->state.ranges = l->ranges;
    l->has_state = true;
    l->is_stored = stored != NULL;
    /* The leader is asked again, because only it knows where the state's last epoch ends. */
    send_call(l, SHARE_CALL_PROGRESS, on_progress);
}

static void on_progress(void *ctx, const struct share_result *result)
{
    struct share_lookup *l = ctx;

    if (result->err != ERR_NONE)
        fail(l, result->err, ERR_LEADER_NOT_AVAILABLE);
    else if (result->progress->is_loaded)
        finish(l, ERR_NONE, result->progress);
    else if (l->has_state)
        finish_from_state(l, *result->progress);
    else
        send_call(l, SHARE_CALL_READ, on_state);
}

void share_lookup_start(struct worker *w, struct str group, const struct share_image *share,
                        share_lookup_fn *done, void *ctx)
{
    struct share_lookup *l = xmalloc(sizeof *l);

    *l = (struct share_lookup){
        .worker = w, .group = group, .share = share, .done = done, .ctx = ctx};
    send_call(l, SHARE_CALL_PROGRESS, on_progress);
}
