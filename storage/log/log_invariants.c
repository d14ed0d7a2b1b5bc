/* storage/log/log_invariants.c -- what holds of a log whenever its `lock` is free.
 *
 * This reads only atomics and fields that belong to `lock`. It takes no other lock and reads no
 * clock, so a seed of the simulator has the same trace with and without it.
 */
#include "storage/log/log_internal.h"

/* A long log changes at its ends, so only these segments are checked. */
#define OLDEST_SEGMENTS_CHECKED   2
#define YOUNGEST_SEGMENTS_CHECKED 6

static void assert_offsets(const struct log *l) REQUIRES(l->lock)
{
    int64_t start = l->start_offset, end = l->end_offset;

    DCHECK(start >= 0 && start <= end && l->recovery_point <= end); /* S1 */
    DCHECK(l->committed_offset <= end);                             /* JN1 */
    /* S13: no checkpoint may hide records that the log still serves. */
    DCHECK(l->settled_start <= start);
    /* A truncation lowers the recovery point first, and removes segments before it sets the end. */
    if (l->phase != LOG_PHASE_TRUNCATING) {
        DCHECK(start <= l->recovery_point);                                 /* S1 */
        DCHECK(log_active(l) == NULL || log_active(l)->next_offset == end); /* S4 */
    }
}

/* Nothing may describe offsets that a truncation has removed, because they are used again. */
static void assert_nothing_beyond_end(const struct log *l) REQUIRES(l->lock)
{
    const struct leader_epochs *e = &l->epochs;
    const struct position_hints *h = l->hints;
    int64_t end = l->end_offset;

    if (e->count > 0)
        DCHECK(e->v[e->count - 1].start_offset <= end);
    if (e->count > 1)
        DCHECK(e->v[e->count - 2].epoch < e->v[e->count - 1].epoch &&
               e->v[e->count - 2].start_offset <= e->v[e->count - 1].start_offset);
    if (l->ages != NULL && l->ages->marks.count > 0)
        DCHECK(l->ages->marks.v[l->ages->marks.count - 1].offset <= end); /* AG2 */
    if (h != NULL)
        DCHECK(h->slots[(h->appended_next - 1) & (h->appended_count - 1)].offset < end);
    for (size_t i = 0; l->remembered != NULL && i < ARRAY_COUNT(l->remembered->states); i++)
        DCHECK(l->remembered->states[i].bytes == NULL || l->remembered->states[i].offset <= end);
}

static void assert_segment(const struct log *l, int i) REQUIRES(l->lock)
{
    const struct segment *s = l->segments[i];
    bool is_active = i == l->segment_count - 1;

    DCHECK(!s->is_gone && s->base_offset <= s->next_offset);
    DCHECK(s->unwritten_bytes <= s->size_bytes);
    /* Compaction leaves gaps between segments, but no offset is in two of them. */
    DCHECK(is_active || (s->sealed && s->next_offset <= l->segments[i + 1]->base_offset));
    /* A truncation takes the last segment's file away, and marks the log when it has ended. */
    if (l->phase == LOG_PHASE_TRUNCATING)
        return;
    /* U7: upkeep must find the segment, and must not trim a file that takes appends. */
    DCHECK(!s->is_untrimmed || (l->has_untrimmed && !is_active));
    DCHECK(!s->dirty || s->file != NULL); /* S9 */
    /* The tick looks only at active logs, and syncs only dirty ones. */
    if (s->dirty && s->next_offset > l->recovery_point)
        DCHECK((l->is_dirty || l->syncing) && (l->in_active || l->closed));
}

void log_assert_invariants(const struct log *l)
{
    if (l->phase == LOG_PHASE_RECOVERING)
        return;
    DCHECK(l->segment_count >= 0 && l->segment_count <= l->segment_capacity);
    DCHECK(l->upkeep_work == 0 || l->upkeep_working); /* or no job would do that work */
    DCHECK(l->dirty_since_ns == 0 || l->is_dirty);
    DCHECK(!l->in_sync_synced || l->in_sync); /* S10 */
    DCHECK(l->cleaning.cleaned_offset == l->cleaning.stored->cleaned_offset &&
           l->cleaning.touched_offset == l->cleaning.stored->touched_offset);
    /* An offline log has what was found in damaged files, or what a failed change has left. */
    if (atomic_load(&l->offline) != NULL)
        return;
    assert_offsets(l);
    assert_nothing_beyond_end(l);
    for (int i = 0; i < l->segment_count; i++) {
        if (i == OLDEST_SEGMENTS_CHECKED)
            i = MAX(i, l->segment_count - YOUNGEST_SEGMENTS_CHECKED);
        assert_segment(l, i);
    }
}
