#include "storage/log/log_upload.h"

#include "protocol/base/mutant.h"
#include "storage/log/log_internal.h"

/* If a replica lags, smaller amounts than this wait for that long. */
#define HURRY_BYTES   (UINT64_C(1) << 20)
#define HURRY_WAIT_MS 60000

/* The last segment that begins at or below `offset`, or NULL. */
static const struct segment *segment_at(const struct log *l, int64_t offset) REQUIRES(l->lock)
{
    for (int i = l->segment_count - 1; i >= 0; i--)
        if (l->segments[i]->base_offset <= offset)
            return l->segments[i];
    return NULL;
}

int64_t log_upload_due_end(struct log *l, int64_t limit, bool has_lagging_replica,
                           int64_t now_unix_ms)
{
    int64_t end = 0;

    mutex_lock(&l->lock);

    const struct segment *s = segment_at(l, limit);

    if (s != NULL) {
        bool is_hurried =
            has_lagging_replica &&
            (s->size_bytes > HURRY_BYTES || now_unix_ms - log_tier_arrival_ms(s) > HURRY_WAIT_MS);

        end =
            is_hurried || atomic_load(&l->dir->below_reserve) || log_tier_is_due(l, s, now_unix_ms)
                ? limit
                : s->base_offset;
    }
    log_unlock(l);
    return end;
}

int64_t log_upload_next_due_ms(struct log *l, int64_t from)
{
    int64_t due_ms = INT64_MAX;

    mutex_lock(&l->lock);

    const struct segment *s = log_active(l);

    if (s != NULL && s->size_bytes > 0 && from < log_end_offset(l))
        due_ms = log_tier_arrival_ms(s) + MIN(log_tier_wait_ms(l->config, s), INT64_MAX / 2);
    log_unlock(l);
    return due_ms;
}

size_t log_upload_pieces(struct log *l, int64_t from, struct log_piece **out)
{
    size_t count = 0;

    mutex_lock(&l->lock);
    *out = xcalloc((size_t)l->segment_count + 1, sizeof **out);
    for (int i = 0; i < l->segment_count; i++) {
        const struct segment *s = l->segments[i];
        int64_t end = i + 1 < l->segment_count ? l->segments[i + 1]->base_offset : l->end_offset;

        if (end <= from || s->size_bytes == 0)
            continue;
        (*out)[count++] = (struct log_piece){
            .end_offset = end,
            .size_bytes = s->base_offset >= from ? (int64_t)s->size_bytes : 0,
            .youngest_ms = s->max_timestamp_ms >= 0 ? s->max_timestamp_ms : s->modified_ms,
        };
    }
    log_unlock(l);
    return count;
}

/* Returns true if no later segment has more. */
static bool collect(const struct txn_index *x, int64_t from, int64_t to,
                    struct completed_transaction **out, size_t *count)
{
    uint32_t first = txn_index_count_below(x, from);

    *out = xrealloc(*out, (*count + x->count - first + 1) * sizeof **out);
    for (uint32_t i = first; i < x->count; i++) {
        if (x->v[i].first_offset < to && !(MUTANT(324) && x->v[i].last_offset >= to))
            (*out)[(*count)++] = x->v[i];
        if (x->v[i].last_stable_offset >= to)
            return true;
    }
    return false;
}

bool log_upload_aborted(struct log *l, int64_t from, int64_t to, struct completed_transaction **out,
                        size_t *count)
{
    *out = NULL;
    *count = 0;
    mutex_lock(&l->lock);

    bool is_there = l->segment_count > 0 && l->start_offset <= from, is_complete = !is_there;

    for (int i = is_there ? log_find_segment(l, from) : 0; i < l->segment_count && !is_complete;
         i++)
        if (l->segments[i]->aborted != NULL)
            is_complete = collect(l->segments[i]->aborted, from, to, out, count);
    log_unlock(l);
    return is_there;
}

void log_upload_set_start_soon(struct log *l, int64_t offset)
{
    l->tier_start_soon = offset;
}
