#include "storage/dir/log_dir_tier.h"

#include <stdlib.h>

#include "protocol/base/mutant.h"
#include "storage/dir/log_manager.h"
#include "storage/log/log_tier.h"

#define WARN_INTERVAL_MS 600000
/* The pause between two counts grows with the logs, which bounds their share of a core. */
#define LOGS_PER_PAUSE_MS 10

void log_manager_allow_eviction(struct log_manager *m, bool is_allowed)
{
    atomic_store(&m->shared.may_evict, is_allowed);
}

bool log_manager_may_evict(const struct log_manager *m)
{
    return atomic_load(&m->shared.may_evict);
}

bool log_manager_is_short_of_space(const struct log_manager *m)
{
    for (int i = 0; i < m->dir_count; i++)
        if (atomic_load(&m->clocks[i].is_short) || atomic_load(&m->dirs[i].below_reserve))
            return true;
    return false;
}

bool log_manager_needs_uploads(const struct log_manager *m)
{
    for (int i = 0; i < m->dir_count; i++)
        if (atomic_load(&m->clocks[i].needs_uploads) || atomic_load(&m->dirs[i].below_reserve))
            return true;
    return false;
}

uint64_t log_manager_evicted_bytes(const struct log_manager *m)
{
    return atomic_load(&m->evicted_bytes);
}

/* ---- one eviction ---- */

struct victim {
    struct log *log; /* with a reference, or NULL */
    int64_t high_watermark;
    struct log_evictable segment;
};

/* The high watermark takes the replica's lock, so it is read only for a log that would win. */
static void consider(void *ctx, struct log *l)
{
    struct victim *oldest = ctx, v = {.log = l};
    const struct log_manager_options *o = &l->dir->manager->options;

    if (!log_tier_evictable(l, INT64_MAX, &v.segment) ||
        (oldest->log != NULL && v.segment.modified_ms >= oldest->segment.modified_ms))
        return;
    v.high_watermark = o->high_watermark != NULL ? o->high_watermark(o->ctx, l) : log_end_offset(l);
    if (v.segment.end_offset > v.high_watermark)
        return;
    if (oldest->log != NULL)
        log_unref(oldest->log);
    *oldest = v;
    (void)log_ref(l);
}

static void warn_of_eviction(struct log_dir *d)
{
    struct dir_clock *c = &d->manager->clocks[d->index];
    uint64_t now_ns = env_now_ns(d->env);

    if (now_ns < c->eviction_warn_ns)
        return;
    c->eviction_warn_ns = after_ms(now_ns, WARN_INTERVAL_MS);
    log_warn(d->logger, "storage",
             "log directory %s is nearly full, so tiered topics delete uploaded segments before "
             "their local retention ends. No record is lost. Lower local.retention.ms or "
             "local.retention.bytes, or enlarge the volume (logged every 10 minutes)",
             d->path);
}

/* Returns the size of the segment, or 0 if none could be deleted. */
static uint64_t evict_oldest(struct log_dir *d)
{
    struct victim v = {.log = NULL};
    struct log_evictable next;

    for (struct log_dir *each = d->budget->first_dir; each != NULL; each = each->next_in_budget)
        if (atomic_load(&each->offline) == NULL)
            log_dir_each(each, consider, &v);
    if (v.log == NULL)
        return 0;
    log_tier_evict(v.log, v.high_watermark);

    bool is_gone =
        !log_tier_evictable(v.log, INT64_MAX, &next) || next.end_offset > v.segment.end_offset;

    _Atomic uint64_t *evictable = &v.log->dir->evictable_bytes;

    log_unref(v.log);
    if (!is_gone)
        return 0;

    uint64_t counted = atomic_load(evictable);

    atomic_store(evictable, counted - MIN(counted, (uint64_t)v.segment.size_bytes));
    (void)log_dir_remove_one(d); /* the log has only moved the files aside */
    (void)atomic_fetch_add(&d->manager->evicted_bytes, (uint64_t)v.segment.size_bytes);
    warn_of_eviction(d);
    return MAX((uint64_t)v.segment.size_bytes, UINT64_C(1));
}

static bool may_evict(const struct log_dir *d)
{
    return log_manager_may_evict(d->manager) && !d->manager->closing && !MUTANT(441);
}

static uint64_t remove_or_evict(struct log_dir *d)
{
    if (!may_evict(d))
        return 0;
    return log_dir_remove_one(d) ? 1 : evict_oldest(d);
}

uint64_t log_dir_free_space(struct log_dir *d, bool is_for_client)
{
    uint64_t freed = remove_or_evict(d);

    return freed > 0 ? freed : log_dir_give_way(d, is_for_client);
}

/* ---- by the clock ---- */

static uint64_t margin_shortfall_bytes(const struct log_dir *d)
{
    return log_space_margin_shortfall_bytes(d, 1);
}

/* A file system may report freed space late, so the freed bytes are counted too. Returns false if
 * nothing is left to evict. */
static bool evict_until(struct log_dir *d, uint64_t (*shortfall_bytes)(const struct log_dir *d))
{
    for (uint64_t left = shortfall_bytes(d); left > 0;) {
        mutex_lock(&d->shared->giving_way);

        uint64_t freed = remove_or_evict(d);

        mutex_unlock(&d->shared->giving_way);
        if (freed == 0)
            return false;

        uint64_t shortfall = shortfall_bytes(d);

        left = MIN(left - MIN(left, freed), shortfall);
    }
    return true;
}

void log_dir_evict_if_full(struct log_dir *d)
{
    if (may_evict(d))
        (void)evict_until(d, log_space_shortfall_bytes);
}

static void add_evictable(void *bytes, struct log *l)
{
    *(uint64_t *)bytes += log_tier_evictable_bytes(l);
}

void log_dir_count_evictable(struct log_dir *d)
{
    struct dir_clock *c = &d->manager->clocks[d->index];
    uint64_t now_ns = env_now_ns(d->env), bytes = 0;

    if (now_ns < c->evictable_due_ns)
        return;
    c->evictable_due_ns = after_ms(now_ns, atomic_load(&d->log_count) / LOGS_PER_PAUSE_MS);
    if (may_evict(d))
        log_dir_each(d, add_evictable, &bytes);
    atomic_store(&d->evictable_bytes, bytes);
}

void log_dir_evict_ahead(struct log_dir *d)
{
    struct dir_clock *c = &d->manager->clocks[d->index];
    bool is_short = may_evict(d) && atomic_load(&d->offline) == NULL &&
                    log_space_margin_shortfall_bytes(d, 2) > 0;

    atomic_store(&c->is_short, is_short);
    atomic_store(&c->needs_uploads, is_short && !evict_until(d, margin_shortfall_bytes));
}
