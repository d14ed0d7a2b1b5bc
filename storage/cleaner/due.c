#include "storage/cleaner/due.h"

#include <stdlib.h>

#include "protocol/base/elapsed.h"
#include "storage/cleaner/cleaner_preview.h"

#define NS_PER_MINUTE 60e9
#define NS_PER_MS     1000000
/* K14. A round also syncs about ten times, which counts as this many bytes. */
#define ROUND_OVERHEAD_BYTES     ((uint64_t)1 << 20)
#define LARGE_ROUND_PART         10
#define LARGE_ROUND_PART_IF_FULL 100
#define CLEAN_BYTES_PER_SECOND   ((uint64_t)4 << 20)
#define OVERDUE_ROUNDS_MAX       32

/* ---- what a round would read ---- */

bool cleanable_is_compacted(const struct log *l)
{
    return l->config->cleanup_compact && !l->closed && !l->stopping &&
           log_offline_reason(l) == NULL;
}

/* A timestamp that is missing, or later than the segment's last append, says nothing of an age. */
static bool is_plausible(const struct segment *s, int64_t timestamp_ms)
{
    return timestamp_ms >= 0 && timestamp_ms <= s->modified_ms;
}

/* When the segment came into this log. After a restart, its last append is the best estimate. */
static int64_t arrival_ms(const struct segment *s)
{
    return MIN(s->created_ms, s->modified_ms);
}

/* By how much the segment's first batch is older than max.compaction.lag.ms, or 0. */
static int64_t delay_of(const struct log_config *c, const struct segment *s, int64_t now_unix_ms)
{
    int64_t lag_ms = c->max_compaction_lag_ms;
    int64_t age_ms = now_unix_ms - (is_plausible(s, s->first_timestamp_ms) ? s->first_timestamp_ms
                                                                           : arrival_ms(s));

    return lag_ms > 0 && s->size_bytes > 0 && age_ms > lag_ms ? age_ms - lag_ms : 0;
}

static int64_t dirty_offsets_of(const struct log *l, const struct segment *s) REQUIRES(l->lock)
{
    return MAX(s->next_offset - MAX(s->base_offset, l->cleaning.stored->cleaned_offset),
               (int64_t)0);
}

static bool is_too_young(const struct log_config *c, const struct segment *s, int64_t now_unix_ms)
{
    int64_t youngest_ms =
        is_plausible(s, s->max_timestamp_ms) ? s->max_timestamp_ms : s->modified_ms;

    return c->min_compaction_lag_ms > 0 && now_unix_ms - youngest_ms < c->min_compaction_lag_ms;
}

static void add_segment(const struct log *l, const struct segment *s, int64_t now_unix_ms,
                        struct cleanable *out) REQUIRES(l->lock)
{
    int64_t dirty_offsets = dirty_offsets_of(l, s);
    uint64_t dirty_bytes = 0;

    if (dirty_offsets > 0) {
        double part = (double)dirty_offsets / (double)(s->next_offset - s->base_offset);
        int64_t delay_ms = delay_of(l->config, s, now_unix_ms);

        dirty_bytes = MAX((uint64_t)((double)s->size_bytes * part), (uint64_t)1);
        out->delay_ms = MAX(out->delay_ms, delay_ms);
        if (delay_ms > 0 && now_unix_ms - arrival_ms(s) > l->config->max_compaction_lag_ms)
            out->has_waited = true;
        if (s->base_offset < l->cleaning.stored->cleaned_offset)
            out->is_unfinished = true;
    }
    out->dirty_offsets += (uint64_t)dirty_offsets;
    out->dirty_bytes += dirty_bytes;
    out->clean_bytes += s->size_bytes - MIN(dirty_bytes, s->size_bytes);
    out->segment_count++;
}

void cleanable_find(const struct log *l, int64_t offset_max, int64_t now_unix_ms,
                    struct cleanable *out)
{
    *out = (struct cleanable){.limit = l->segment_count > 0 ? l->segments[0]->base_offset : 0};
    for (int i = 0; i + 1 < l->segment_count && l->segments[i + 1]->base_offset <= offset_max;
         i++) {
        const struct segment *s = l->segments[i];

        out->ends_at_young_segment =
            dirty_offsets_of(l, s) > 0 && is_too_young(l->config, s, now_unix_ms);
        if (out->ends_at_young_segment)
            break;
        add_segment(l, s, now_unix_ms, out);
        out->limit = l->segments[i + 1]->base_offset;
    }
}

uint64_t cleanable_dirty_segment_bytes(const struct log *l)
{
    uint64_t bytes = 0;

    for (int i = 0; i < l->segment_count; i++)
        bytes += dirty_offsets_of(l, l->segments[i]) > 0 ? l->segments[i]->size_bytes : 0;
    return bytes;
}

/* ---- the pauses between rounds ---- */

/* What one call of due_check() knows. */
struct check {
    struct due_options options;
    int64_t stable_offset, now_unix_ms;
    uint64_t now_ns;
    bool disk_is_full;
};

static int64_t ms_since(uint64_t now_ns, uint64_t then_ns)
{
    return (int64_t)(elapsed_ns(now_ns, then_ns) / NS_PER_MS);
}

static bool is_large(const struct check *k, const struct cleanable *part)
{
    uint64_t factor = k->disk_is_full ? LARGE_ROUND_PART_IF_FULL : LARGE_ROUND_PART;

    return part->is_unfinished ||
           part->dirty_bytes * factor >= part->clean_bytes + ROUND_OVERHEAD_BYTES;
}

static int64_t pause_ms(const struct check *k, const struct cleanable *part)
{
    return MAX(k->options.backoff_ms, (int64_t)(part->clean_bytes * 1000 / CLEAN_BYTES_PER_SECOND));
}

/* K14 */
static bool may_start(const struct log *l, const struct check *k, const struct cleanable *part)
    REQUIRES(l->lock)
{
    const struct log_cleaning *c = &l->cleaning;

    return c->notes->rounds == 0 || is_large(k, part) ||
           ms_since(k->now_ns, c->notes->round_ended_ns) >= pause_ms(k, part);
}

/* K15. In a replay, every record is overdue as soon as it is appended. */
static bool lag_asks(const struct log *l, const struct check *k, const struct cleanable *part)
    REQUIRES(l->lock)
{
    const struct log_cleaning *c = &l->cleaning;

    if (part->delay_ms == 0)
        return false;
    return part->has_waited || is_large(k, part) || c->notes->overdue_rounds == 0 ||
           ms_since(k->now_ns, c->notes->overdue_round_ns) >> (c->notes->overdue_rounds - 1) >=
               pause_ms(k, part);
}

void due_note_round(struct log *l, int64_t delay_ms, uint64_t now_ns)
{
    struct log_cleaning *c = &l->cleaning;

    c->notes->rounds++;
    c->notes->round_ended_ns = now_ns;
    if (delay_ms == 0)
        return;
    if (ms_since(now_ns, c->notes->overdue_round_ns) / 2 > l->config->max_compaction_lag_ms)
        c->notes->overdue_rounds = 0;
    c->notes->overdue_rounds = MIN(c->notes->overdue_rounds + 1, OVERDUE_ROUNDS_MAX);
    c->notes->overdue_round_ns = now_ns;
}

/* ---- the other reasons for a round ---- */

/* While some space is left, a log with little to free is not worth the space that its copy takes.
 */
static bool space_asks(const struct check *k, const struct cleanable *part)
{
    return k->disk_is_full ||
           (k->options.space_is_short && part->dirty_bytes * LARGE_ROUND_PART >= part->clean_bytes);
}

/* Whether the log has been below its cleaning target for delete.retention.ms. The removal offset
 * would otherwise stall on a partition that gets no more records. */
static bool has_trailed(struct log *l, uint64_t now_ns) REQUIRES(l->lock)
{
    struct log_cleaning *c = &l->cleaning;
    int64_t target = atomic_load(&c->target_offset);

    c->notes->trailed_offset = MIN(c->notes->trailed_offset, target);
    if (c->stored->cleaned_offset >= c->notes->trailed_offset) {
        c->notes->trailed_offset = target;
        c->notes->trailing_since_ns = now_ns;
    }
    return c->stored->cleaned_offset < c->notes->trailed_offset &&
           elapsed_ns(now_ns, c->notes->trailing_since_ns) >=
               ns_of_ms(l->config->delete_retention_ms);
}

static bool can_remove_tombstones(const struct log_cleaning *c, int64_t now_unix_ms)
{
    return now_unix_ms >= c->stored->expiry_ms ||
           (c->removal_offset > c->stored->held_offset && now_unix_ms >= c->stored->held_expiry_ms);
}

static double dirty_ratio_of(const struct cleanable *part)
{
    return part->dirty_bytes == 0
               ? 0
               : (double)part->dirty_bytes / (double)(part->dirty_bytes + part->clean_bytes);
}

static bool round_is_due(struct log *l, const struct check *k, const struct cleanable *part)
    REQUIRES(l->lock)
{
    const struct log_cleaning *c = &l->cleaning;
    bool trails = has_trailed(l, k->now_ns);

    if (part->limit < c->stored->cleaned_offset || k->now_ns < c->notes->retry_ns)
        return false;
    /* A round that has failed is tried again even if nothing else asks for it any more. */
    if (c->notes->uncleanable_reason != NULL)
        return true;
    if (!may_start(l, k, part))
        return false;
    if (part->limit > c->stored->cleaned_offset &&
        (dirty_ratio_of(part) > l->config->min_cleanable_dirty_ratio || lag_asks(l, k, part) ||
         part->is_unfinished || trails || space_asks(k, part)))
        return true;
    return can_remove_tombstones(c, k->now_unix_ms);
}

/* ---- for plans ---- */

int64_t cleaner_preview_limit(struct log *l, const struct log_config *c, int64_t now_unix_ms)
{
    int64_t limit = 0;

    mutex_lock(&l->lock);

    bool has_work = can_remove_tombstones(&l->cleaning, now_unix_ms);

    for (int i = 0; i < l->segment_count; i++) {
        const struct segment *s = l->segments[i];
        bool is_active = i + 1 == l->segment_count, is_dirty = dirty_offsets_of(l, s) > 0;
        int64_t end = is_active ? l->end_offset : l->segments[i + 1]->base_offset;

        if ((is_dirty && is_too_young(c, s, now_unix_ms)) ||
            (is_active && is_dirty && delay_of(c, s, now_unix_ms) == 0))
            break;
        has_work = has_work || is_dirty;
        limit = end;
    }
    log_unlock(l);
    return has_work ? limit : 0;
}

/* ---- rolling ---- */

/* K16 */
static bool may_roll(struct log *l, const struct check *k, const struct cleanable *part)
    REQUIRES(l->lock)
{
    const struct log_cleaning *c = &l->cleaning;

    if (part->segment_count + 1 < l->segment_count || k->now_ns < c->notes->retry_ns)
        return false;
    /* A round that waits for a thread, or that runs, gains nothing from a roll now. */
    if (!k->options.begins_round && round_is_due(l, k, part))
        return false;
    return k->disk_is_full || k->options.space_is_short || c->notes->rolled_ns == 0 ||
           ms_since(k->now_ns, c->notes->rolled_ns) >= k->options.backoff_ms;
}

static bool needs_roll(struct log *l, const struct check *k) REQUIRES(l->lock)
{
    const struct log_cleaning *c = &l->cleaning;
    const struct segment *s = log_active(l);
    struct cleanable part;

    if (!cleanable_is_compacted(l) || s == NULL || s->size_bytes == 0)
        return false;
    cleanable_find(l, k->stable_offset, k->now_unix_ms, &part);
    if (!may_roll(l, k, &part))
        return false;
    add_segment(l, s, k->now_unix_ms, &part);
    if (!may_start(l, k, &part))
        return false;
    /* A truncation can make a cleaned segment the active one. No round runs until it is rolled. */
    if (s->base_offset < c->stored->cleaned_offset && can_remove_tombstones(c, k->now_unix_ms))
        return true;
    return (delay_of(l->config, s, k->now_unix_ms) > 0 && lag_asks(l, k, &part)) ||
           space_asks(k, &part) ||
           (has_trailed(l, k->now_ns) && s->base_offset < c->notes->trailed_offset &&
            s->next_offset >= c->notes->trailed_offset);
}

/* Appends decide on a roll only when they come, so a quiet log is rolled from here. */
static void roll(struct log *l, const struct check *k)
{
    struct errmsg why = {""};

    mutex_lock(&l->structure);
    log_lock_between_writes(l);
    bool needed = needs_roll(l, k);

    l->gate = needed ? LOG_GATE_CLOSED : LOG_GATE_OPEN;
    log_unlock(l);
    if (needed) {
        int slot = log_dir_io_begin(l->dir);
        enum err e = log_roll(l, 0, &why);

        log_dir_io_end(l->dir, slot);
        log_failed(l, e, &why);
        mutex_lock(&l->lock);
        l->gate = LOG_GATE_OPEN;
        l->cleaning.notes->rolled_ns = k->now_ns;
        log_unlock(l);
    }
    mutex_unlock(&l->structure);
    log_kick(l);
}

/* ---- the check ---- */

static enum cleaning_obstacle obstacle_of(const struct log *l, const struct cleanable *part)
    REQUIRES(l->lock)
{
    if (part->segment_count + 1 >= l->segment_count)
        return CLEANING_OBSTACLE_NONE;
    return part->ends_at_young_segment ? CLEANING_OBSTACLE_MIN_LAG : CLEANING_OBSTACLE_UNSTABLE;
}

static void assess(struct log *l, const struct check *k, struct due *out) REQUIRES(l->lock)
{
    struct log_cleaning *c = &l->cleaning;
    struct cleanable part;

    cleanable_find(l, k->stable_offset, k->now_unix_ms, &part);
    c->notes->obstacle = obstacle_of(l, &part);
    out->dirty_bytes = part.dirty_bytes;
    out->delay_ms = part.delay_ms;
    out->dirty_ratio = dirty_ratio_of(&part);
    out->is_uncleanable = c->notes->uncleanable_reason != NULL;
    out->is_due = round_is_due(l, k, &part);
    if (!out->is_due || c->notes->due_since_ns == 0)
        c->notes->due_since_ns = out->is_due ? k->now_ns : 0;
    if (out->is_due)
        out->priority = out->dirty_ratio +
                        (double)elapsed_ns(k->now_ns, c->notes->due_since_ns) / NS_PER_MINUTE;
}

/* A round that lacked space does not wait for its backoff once there is twice as much. */
static void retry_if_room_has_grown(struct log *l, uint64_t lacked_room_bytes)
{
    if (lacked_room_bytes == 0 || log_space_cleaner_room_bytes(l) / 2 < lacked_room_bytes)
        return;
    mutex_lock(&l->lock);
    l->cleaning.notes->retry_ns = 0;
    log_unlock(l);
}

void due_check(struct log *l, const struct due_options *o, struct due *out)
{
    struct check k = {.options = *o, .disk_is_full = atomic_load(&l->dir->below_reserve)};

    mutex_lock(&l->lock);
    *out = (struct due){.is_compacted = cleanable_is_compacted(l)};
    if (!out->is_compacted && l->cleaning.notes == NULL) {
        log_unlock(l);
        return;
    }

    uint64_t lacked_room_bytes = log_cleaning_notes(l)->lacked_room_bytes;

    if (!out->is_compacted || o->high_watermark < 0)
        l->cleaning.notes->obstacle = CLEANING_OBSTACLE_NONE;
    if (!out->is_compacted) {
        free(l->cleaning.notes->uncleanable_reason);
        l->cleaning.notes->uncleanable_reason = NULL;
    }
    log_unlock(l);
    if (!out->is_compacted || o->high_watermark < 0)
        return;
    retry_if_room_has_grown(l, lacked_room_bytes);
    k.stable_offset = log_last_stable_offset(l, o->high_watermark);
    k.now_ns = env_now_ns(l->env);
    k.now_unix_ms = env_unix_ms(l->env);
    mutex_lock(&l->lock);
    bool must_roll = needs_roll(l, &k);

    log_unlock(l);
    if (must_roll)
        roll(l, &k);
    mutex_lock(&l->lock);
    assess(l, &k, out);
    log_unlock(l);
}
