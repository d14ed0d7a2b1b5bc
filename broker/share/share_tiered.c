/* broker/share/share_tiered.c -- checks a loaded state against the leader epochs of tiered records
 * (SH6). See share_leader_internal.h. */
#include "broker/share/share_leader_internal.h"

#include <stdlib.h>

#include "broker/share/share_epochs.h"
#include "broker/tier/tier_query.h"

#define QUERY_TIMEOUT_MS 5000
/* Each attempt loads the state again, so a store that is down is asked only this often. */
#define FAILED_RETRY_MS 3000

struct manifest_lookup {
    struct tier_query query;
    struct share_entry *entry;
    struct log *log;
};

static bool find_in_cache(void *ctx, int32_t epoch, struct share_epoch_end *out)
{
    struct manifest_lookup *l = ctx;
    struct tier_reader *reader = tier_reader_of(share_entry_node(l->entry));
    struct tier_wait wait = {0};
    struct tier_epoch_end found;
    enum err e = tier_reader_epoch_end(reader, &l->query.view, l->log, epoch, &wait, &found);

    tier_reader_end_wait(reader, &wait);
    l->query.epoch = epoch;
    if (e == ERR_NONE)
        *out = (struct share_epoch_end){.epoch = found.epoch, .end_offset = found.end_offset};
    return e == ERR_NONE;
}

static void on_manifest(struct tier_query *q)
{
    struct manifest_lookup *l = CONTAINER_OF(q, struct manifest_lookup, query);
    struct share_entry *e = l->entry;

    mutex_lock(&e->lock);
    e->is_busy = false;
    e->owner->outstanding--;
    if (q->err != ERR_NONE) {
        e->retry_ns = after_ms(loop_now_ns(q->loop), FAILED_RETRY_MS);
        e->refusal = ERR_KAFKA_STORAGE_ERROR;
        share_report_failure(e, "cannot check its state", q->err, SHARE_TIER_ADVICE);
    }
    share_owner_serve(e);
    share_entry_unlock(e);
    log_unref(l->log);
    free(l);
}

static void read_manifest(struct share_entry *e, const struct manifest_lookup *missed)
    REQUIRES(e->lock)
{
    struct manifest_lookup *l = xmalloc(sizeof *l);
    struct loop *loop = e->owner->worker->loop;

    *l = *missed;
    l->query.question = TIER_QUERY_EPOCH_END;
    l->query.log = log_ref(l->log);
    l->query.loop = loop;
    l->query.deadline_ns = after_ms(loop_now_ns(loop), QUERY_TIMEOUT_MS);
    l->query.done = on_manifest;
    e->is_busy = true;
    e->retry_ns = after_ms(loop_now_ns(loop), SHARE_RETRY_MS);
    e->owner->outstanding++;
    tier_query_start(tier_reader_of(share_entry_node(e)), &l->query);
}

int64_t share_tiered_valid_end(struct share_entry *e, struct log *log, int64_t shared_offset,
                               const struct share_state *state)
{
    struct manifest_lookup l = {.entry = e, .log = log};
    const struct tier_view *v = &l.query.view;
    int64_t local_start = log_start_offset(log);

    /* If the state ends at the partition's start or below it, it calls no record finished. */
    if (!tier_view_of(worker_image(e->owner->worker), &e->place.topic, e->place.partition,
                      &l.query.view) ||
        v->state.generation == 0 || v->state.start_offset >= MIN(local_start, state->end_offset))
        return share_epochs_valid_end(log, NULL, shared_offset, state);

    const struct share_tiered_log tiered = {.start_offset = v->state.start_offset,
                                            .end_offset = v->state.end_offset,
                                            .end_epoch = v->state.end_epoch,
                                            .find = find_in_cache,
                                            .ctx = &l};
    int64_t end = share_epochs_valid_end(log, &tiered, shared_offset, state);

    if (end < 0)
        read_manifest(e, &l);
    return end;
}
