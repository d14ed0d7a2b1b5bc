/* replication/replica_removal.c -- shows the node how far the replicas of each compacted partition
 * that it leads have been cleaned, so that it can raise the removal offset (R14). */
#include "replication/replica_internal.h"

#include "storage/log/log_cleaning.h"

/* A follower may trail the leader's cleaned offset for delete.retention.ms before it must clean.
 * It then has this much time for the round before it is reported. */
#define ROUND_PATIENCE_MS INT64_C(300000)

void replica_manager_observe_removal(struct replica_manager *m,
                                     void (*fn)(void *ctx, const struct log_identity *id,
                                                const struct removal_view *v),
                                     void *ctx)
{
    m->on_removal = fn;
    m->removal_ctx = ctx;
}

bool replica_is_compacted(struct replica *r)
{
    mutex_lock(&r->lock);

    bool compacted = r->compacted;

    mutex_unlock(&r->lock);
    return compacted;
}

static bool has_waiting_tombstone(struct log *l)
{
    struct log_cleaning_view v;

    log_cleaning_view(l, &v);
    return v.held_offset >= 0;
}

bool replica_review_removal(struct replica *r, struct removal_view *out)
{
    int64_t cleaned_offset = log_cleaned_offset(r->log);

    if (cleaned_offset == 0)
        return false;
    mutex_lock(&r->lock);

    int64_t patience_ms =
        MIN(r->delete_retention_ms, INT64_MAX - ROUND_PATIENCE_MS) + ROUND_PATIENCE_MS;
    bool is_open = r->compacted && !r->removed &&
                   partition_review_removal(r->partition, cleaned_offset, ns_of_ms(patience_ms),
                                            replica_now_ns(r), out);

    mutex_unlock(&r->lock);
    if (is_open && out->holder_count > 0 && !has_waiting_tombstone(r->log))
        out->holder_count = 0;
    return is_open;
}

void replica_tick_removal(struct replica *r)
{
    const struct replica_manager *m = r->manager;
    struct removal_view v;

    if (m->on_removal != NULL && replica_review_removal(r, &v))
        m->on_removal(m->removal_ctx, log_identity(r->log), &v);
}
