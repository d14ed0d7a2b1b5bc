#include "storage/log/log_upload.h"

#include "protocol/base/mutant.h"
#include "storage/log/log_internal.h"

int64_t log_upload_rolled_end(struct log *l, int64_t limit)
{
    int64_t end = 0;

    mutex_lock(&l->lock);
    for (int i = l->segment_count - 1; i >= 0 && end == 0; i--)
        if (l->segments[i]->base_offset <= limit)
            end = l->segments[i]->base_offset;
    mutex_unlock(&l->lock);
    return end;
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
    mutex_unlock(&l->lock);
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
    mutex_unlock(&l->lock);
    return is_there;
}

void log_upload_set_start_soon(struct log *l, int64_t offset)
{
    l->tier_start_soon = offset;
}
