/* storage/tier/tier_forecast.h -- finds the records of a tiered partition that will expire soon.
 *
 * "Soon" is within a tenth of retention.ms, as for log_start_soon(). The forecast remembers where
 * it stopped, so the caller reads the manifest only when a further object has come that close. It
 * serves warnings, and no deletion depends on it.
 *
 * This is a core. Thread: one at a time. A zeroed struct has seen nothing.
 */
#ifndef FLUXMQ_STORAGE_TIER_FORECAST_H
#define FLUXMQ_STORAGE_TIER_FORECAST_H

#include "storage/tier/tier_manifest.h"

struct tier_forecast {
    int64_t horizon_ms;     /* older pieces expire soon */
    int64_t offset;         /* the records below it are deleted, or expire soon */
    int64_t youngest_ms;    /* of the pieces that have moved `offset` */
    struct tier_entry next; /* if it ends above `offset`, the piece that stays longer */
};

/* Show it the pieces in order, until it returns false. It skips those below its offset. */
static inline bool tier_forecast_passes(struct tier_forecast *f, const struct tier_entry *piece)
{
    if (piece->end_offset <= f->offset)
        return true;
    if (piece->youngest_ms >= f->horizon_ms) {
        f->next = *piece;
        return false;
    }
    f->offset = piece->end_offset;
    f->youngest_ms = MAX(f->youngest_ms, piece->youngest_ms);
    return true;
}

/* A page's entry has the youngest time of its objects, so a page that expires as a whole need not
 * be read. The first other page does not become `next`, because some of its objects may expire. */
static inline void tier_forecast_skip_pages(struct tier_forecast *f,
                                            const struct tier_entries *pages)
{
    for (int32_t i = tier_entries_find(pages, f->offset);
         i < pages->count && pages->v[i].youngest_ms < f->horizon_ms; i++)
        (void)tier_forecast_passes(f, &pages->v[i]);
}

/* If a longer retention or a corrected clock spares a piece, the forecast starts again. */
static inline void tier_forecast_begin(struct tier_forecast *f, int64_t retention_ms,
                                       int64_t now_ms, int64_t start_offset)
{
    int64_t horizon_ms = retention_ms < 0 ? 0 : now_ms - (retention_ms - retention_ms / 10);

    if (f->youngest_ms >= horizon_ms)
        *f = (struct tier_forecast){.offset = 0};
    f->horizon_ms = horizon_ms;
    f->offset = MAX(f->offset, start_offset);

    const struct tier_entry next = f->next;

    (void)tier_forecast_passes(f, &next);
}

/* Whether it must see further pieces below `end_offset`. */
static inline bool tier_forecast_is_due(const struct tier_forecast *f, int64_t end_offset)
{
    return f->horizon_ms > 0 && f->offset < end_offset && f->next.end_offset <= f->offset;
}

#endif
