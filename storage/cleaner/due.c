#include "storage/cleaner/due.h"

#include <stdlib.h>

#include "protocol/base/elapsed.h"

#define NS_PER_MINUTE 60e9

bool cleanable_is_compacted(const struct log *l)
{
    return l->config.cleanup_compact && !l->closed && !l->stopping && log_offline_reason(l) == NULL;
}

/* By how much the segment's first batch is older than max.compaction.lag.ms, or 0. */
static int64_t delay_of(const struct log *l, const struct segment *s, int64_t now_unix_ms)
{
    int64_t lag_ms = l->config.max_compaction_lag_ms;
    int64_t age_ms =
        now_unix_ms - (s->first_timestamp_ms >= 0 ? s->first_timestamp_ms : s->created_ms);

    return lag_ms > 0 && s->size_bytes > 0 && age_ms > lag_ms ? age_ms - lag_ms : 0;
}

static bool is_too_young(const struct log *l, const struct segment *s, int64_t now_unix_ms)
{
    int64_t youngest_ms = s->max_timestamp_ms >= 0 ? s->max_timestamp_ms : s->modified_ms;

    return l->config.min_compaction_lag_ms > 0 &&
           now_unix_ms - youngest_ms < l->config.min_compaction_lag_ms;
}

void cleanable_find(const struct log *l, int64_t offset_max, int64_t now_unix_ms,
                    struct cleanable *out)
{
    int64_t cleaned = l->cleaning.stored.cleaned_offset;

    *out = (struct cleanable){.limit = l->segment_count > 0 ? l->segments[0]->base_offset : 0};
    for (int i = 0; i + 1 < l->segment_count && l->segments[i + 1]->base_offset <= offset_max;
         i++) {
        const struct segment *s = l->segments[i];
        int64_t dirty_offsets = MAX(s->next_offset - MAX(s->base_offset, cleaned), (int64_t)0);
        uint64_t dirty_bytes = 0;

        if (dirty_offsets > 0) {
            if (is_too_young(l, s, now_unix_ms))
                break;

            double part = (double)dirty_offsets / (double)(s->next_offset - s->base_offset);

            dirty_bytes = MAX((uint64_t)((double)s->size_bytes * part), (uint64_t)1);
            out->delay_ms = MAX(out->delay_ms, delay_of(l, s, now_unix_ms));
            out->is_unfinished = out->is_unfinished || s->base_offset < cleaned;
        }
        out->dirty_offsets += (uint64_t)dirty_offsets;
        out->dirty_bytes += dirty_bytes;
        out->clean_bytes += s->size_bytes - MIN(dirty_bytes, s->size_bytes);
        out->segment_count = i + 1;
        out->limit = l->segments[i + 1]->base_offset;
    }
}

/* Whether the log has been below its cleaning target for delete.retention.ms. The removal offset
 * would otherwise stall on a partition that gets no more records. */
static bool has_trailed(struct log *l, uint64_t now_ns) REQUIRES(l->lock)
{
    struct log_cleaning *c = &l->cleaning;
    int64_t target = atomic_load(&c->target_offset);

    c->trailed_offset = MIN(c->trailed_offset, target);
    if (c->stored.cleaned_offset >= c->trailed_offset) {
        c->trailed_offset = target;
        c->trailing_since_ns = now_ns;
    }
    return c->stored.cleaned_offset < c->trailed_offset &&
           elapsed_ns(now_ns, c->trailing_since_ns) >= ns_of_ms(l->config.delete_retention_ms);
}

static bool needs_roll(struct log *l, uint64_t now_ns, int64_t now_unix_ms) REQUIRES(l->lock)
{
    const struct log_cleaning *c = &l->cleaning;
    const struct segment *s = log_active(l);

    if (!cleanable_is_compacted(l) || s == NULL || s->size_bytes == 0)
        return false;
    return delay_of(l, s, now_unix_ms) > 0 ||
           (has_trailed(l, now_ns) && s->base_offset < c->trailed_offset &&
            s->next_offset >= c->trailed_offset);
}

/* Appends decide on a roll only when they come, so a quiet log is rolled from here. */
static void roll(struct log *l)
{
    struct errmsg why = {""};

    mutex_lock(&l->structure);
    mutex_lock(&l->lock);
    int64_t unix_ms = env_unix_ms(l->env);
    bool needed = needs_roll(l, env_now_ns(l->env), unix_ms);

    l->room_closed = needed;
    mutex_unlock(&l->lock);
    if (needed) {
        int slot = log_dir_io_begin(l->dir);
        enum err e = log_roll(l, 0, &why);

        log_dir_io_end(l->dir, slot);
        log_failed(l, e, &why);
        mutex_lock(&l->lock);
        l->room_closed = false;
        mutex_unlock(&l->lock);
    }
    mutex_unlock(&l->structure);
    log_kick(l);
}

static bool can_remove_tombstones(const struct log_cleaning *c, int64_t now_unix_ms)
{
    return now_unix_ms >= c->stored.expiry_ms ||
           (c->removal_offset > c->stored.held_offset && now_unix_ms >= c->stored.held_expiry_ms);
}

static bool round_is_due(struct log *l, const struct cleanable *part, double dirty_ratio,
                         uint64_t now_ns, int64_t now_unix_ms) REQUIRES(l->lock)
{
    const struct log_cleaning *c = &l->cleaning;
    bool trails = has_trailed(l, now_ns);

    if (part->limit < c->stored.cleaned_offset)
        return false;
    if (part->limit > c->stored.cleaned_offset &&
        (dirty_ratio > l->config.min_cleanable_dirty_ratio || part->delay_ms > 0 ||
         part->is_unfinished || trails))
        return true;
    return now_ns >= c->removal_round_ns && can_remove_tombstones(c, now_unix_ms);
}

static void assess(struct log *l, int64_t stable_offset, uint64_t now_ns, int64_t now_unix_ms,
                   struct due *out) REQUIRES(l->lock)
{
    struct log_cleaning *c = &l->cleaning;
    struct cleanable part;

    cleanable_find(l, stable_offset, now_unix_ms, &part);
    out->dirty_bytes = part.dirty_bytes;
    out->delay_ms = part.delay_ms;
    if (part.dirty_bytes > 0)
        out->dirty_ratio = (double)part.dirty_bytes / (double)(part.dirty_bytes + part.clean_bytes);
    out->is_uncleanable = c->uncleanable_reason != NULL;
    /* A round that has failed is tried again even if nothing else asks for it any more. */
    out->is_due = (round_is_due(l, &part, out->dirty_ratio, now_ns, now_unix_ms) ||
                   (out->is_uncleanable && part.limit >= c->stored.cleaned_offset)) &&
                  now_ns >= c->retry_ns;
    if (!out->is_due || c->due_since_ns == 0)
        c->due_since_ns = out->is_due ? now_ns : 0;
    if (out->is_due)
        out->priority =
            out->dirty_ratio + (double)elapsed_ns(now_ns, c->due_since_ns) / NS_PER_MINUTE;
}

void due_check(struct log *l, int64_t high_watermark, struct due *out)
{
    uint64_t now_ns = env_now_ns(l->env);
    int64_t now_unix_ms = env_unix_ms(l->env);

    mutex_lock(&l->lock);
    *out = (struct due){.is_compacted = cleanable_is_compacted(l)};

    bool must_roll = high_watermark >= 0 && needs_roll(l, now_ns, now_unix_ms);

    if (!out->is_compacted) {
        free(l->cleaning.uncleanable_reason);
        l->cleaning.uncleanable_reason = NULL;
    }
    mutex_unlock(&l->lock);
    if (!out->is_compacted || high_watermark < 0)
        return;
    if (must_roll)
        roll(l);

    int64_t stable_offset = log_last_stable_offset(l, high_watermark);

    mutex_lock(&l->lock);
    assess(l, stable_offset, env_now_ns(l->env), now_unix_ms, out);
    mutex_unlock(&l->lock);
}
