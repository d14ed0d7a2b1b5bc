/* storage/tier/tier_draft.h -- turns a committed manifest into the next one.
 *
 * Invariant (for TS7): every key that a draft gains has the draft's own generation.
 *
 * This is a core. Thread: one at a time.
 */
#ifndef FLUXMQ_STORAGE_TIER_DRAFT_H
#define FLUXMQ_STORAGE_TIER_DRAFT_H

#include "storage/tier/tier_manifest.h"

/* What stands for the manifest of generation 0, which is never stored. */
void tier_draft_init_empty(struct tier_manifest *m, const struct tier_place *place);
/* Gives the manifest the next generation. */
void tier_draft_begin(struct tier_manifest *m, uint64_t id, int64_t now_ms);

/* TS2: where the next upload begins. */
static inline int64_t tier_draft_next_offset(const struct tier_manifest *m)
{
    return MAX(m->start_offset, m->end_offset);
}

/* Drops the objects that end at or below `start_offset`, which together have `dropped_bytes`. The
 * caller has added those up, because it may take pages to do so. */
void tier_draft_raise_start(struct tier_manifest *m, int64_t start_offset, int64_t dropped_bytes);
/* Drops all but the first `count` objects of a manifest without pages. As after a gap, it then
 * knows no open transaction. The footers still list the aborted ones (TS4). */
void tier_draft_keep_objects(struct tier_manifest *m, int32_t count);
/* Drops the pages that end at or below `start_offset`, and returns the bytes of their objects. It
 * needs no read, so DeleteRecords also gets a partition past a page that the bucket has lost. */
int64_t tier_draft_drop_pages(struct tier_manifest *m, int64_t start_offset);

/* If the draft has enough objects for a page, moves them into `out` and returns true. The caller
 * stores that page before the draft. */
MUST_USE bool tier_draft_take_page(struct tier_manifest *m, uint64_t id, struct tier_page *out);

#endif
