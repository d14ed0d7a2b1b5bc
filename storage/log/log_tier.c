#include "storage/log/log_tier.h"

#include <stdlib.h>
#include <string.h>

#include "protocol/base/mutant.h"
#include "storage/log/log_internal.h"

/* The lowest segment.bytes that Kafka allows. No limit here rolls a segment at a smaller size. */
#define SEGMENT_BYTES_MIN (INT64_C(1) << 20)
/* A segment above local.retention.bytes is due after this time, however small it is. */
#define OUTGROWN_WAIT_MS 10000

/* ---- deleting ---- */

int64_t log_tier_limit(const struct log *l)
{
    const struct log_config *c = l->config;

    if (MUTANT(323))
        return INT64_MAX;
    return MAX(leader_epochs_latest(&l->epochs), 0) >= c->tier_recovering_epoch
               ? c->tier_limit_offset
               : 0;
}

int64_t log_tier_start_offset(struct log *l)
{
    mutex_lock(&l->lock);

    int64_t offset = l->config->tier_start_offset;

    log_unlock(l);
    return offset;
}

void log_tier_hold(struct log *l, bool is_held)
{
    atomic_store(&l->is_tier_held, is_held);
}

int64_t log_tier_due_start(struct log *l, int64_t high_watermark, int64_t now_unix_ms)
{
    mutex_lock(&l->lock);

    int64_t start = log_start_offset(l);

    if (l->config->is_tiered) {
        int64_t limit = MIN(high_watermark, log_tier_limit(l));

        start = MAX(log_retained_start(l, limit, now_unix_ms),
                    MIN(l->config->tier_start_offset, limit));
    }
    log_unlock(l);
    return start;
}

bool log_tier_find_evictable(const struct log *l, int64_t high_watermark, struct log_evictable *out)
{
    if (!l->config->is_tiered || l->segment_count == 0 || log_offline_reason(l) != NULL ||
        l->closed || l->stopping)
        return false;

    const struct segment *s = l->segments[0];

    *out = (struct log_evictable){
        .end_offset = l->segment_count > 1 ? l->segments[1]->base_offset : log_end_offset(l),
        .size_bytes = (int64_t)s->size_bytes,
        .modified_ms = s->modified_ms,
    };
    return (s->size_bytes > 0 || l->segment_count > 1) && out->end_offset <= high_watermark &&
           (out->end_offset <= log_tier_limit(l) || MUTANT(440));
}

bool log_tier_evictable(struct log *l, int64_t high_watermark, struct log_evictable *out)
{
    mutex_lock(&l->lock);

    bool is_found = log_tier_find_evictable(l, high_watermark, out);

    log_unlock(l);
    return is_found;
}

uint64_t log_tier_evictable_bytes(struct log *l)
{
    struct log_evictable oldest;
    uint64_t bytes = 0;

    mutex_lock(&l->lock);
    int64_t limit = log_tier_find_evictable(l, INT64_MAX, &oldest) ? log_tier_limit(l) : -1;

    for (int i = 0; i < l->segment_count && l->segments[i]->next_offset <= limit; i++)
        bytes += l->segments[i]->size_bytes;
    log_unlock(l);
    return bytes;
}

/* ---- TS14 ---- */

/* Whether segment.bytes is too large to keep the log near local.retention.bytes. */
static bool is_bound_by_retention(const struct log_config *c)
{
    return c->retention_bytes >= 0 && c->segment_bytes > MAX(c->retention_bytes, SEGMENT_BYTES_MIN);
}

/* A segment from before the retention was lowered must not stay until it has been replaced. */
bool log_tier_is_oversized(const struct log_config *c, int64_t size_bytes)
{
    return is_bound_by_retention(c) && size_bytes > 2 * c->retention_bytes;
}

int64_t log_tier_arrival_ms(const struct segment *s)
{
    int64_t ms = MIN(s->created_ms, s->modified_ms);

    if (s->arrival_ms != 0)
        return s->arrival_ms;
    return s->first_timestamp_ms > 0 ? MIN(ms, s->first_timestamp_ms) : ms;
}

int64_t log_tier_wait_ms(const struct log_config *c, const struct segment *s)
{
    int64_t wait_ms = c->retention_ms >= 0 ? MIN(c->segment_ms, c->retention_ms) : c->segment_ms;

    if (is_bound_by_retention(c) && (int64_t)s->size_bytes > c->retention_bytes)
        wait_ms = MIN(wait_ms, (int64_t)OUTGROWN_WAIT_MS);
    return wait_ms;
}

/* A clock that was set back must not postpone the upload either. */
bool log_tier_is_due(const struct log *l, const struct segment *s, int64_t now_unix_ms)
{
    return llabs(now_unix_ms - log_tier_arrival_ms(s)) > log_tier_wait_ms(l->config, s);
}

/* While the uploads are behind, a roll frees nothing. So no segment is rolled for its age then, and
 * each grows larger than the one before it. An outage of the store thus leaves few segments. */
bool log_tier_must_roll(const struct log *l, uint64_t batch_bytes, int64_t now_unix_ms)
{
    const struct log_config *c = l->config;
    const struct segment *s = log_active(l);
    uint64_t share_bytes = atomic_load(&l->dir->budget->tiered_segment_bytes);
    uint64_t bytes_max = share_bytes > 0 ? share_bytes : UINT64_MAX;
    bool is_behind = l->segment_count > 1 && c->tier_limit_offset < s->base_offset;

    if (is_bound_by_retention(c))
        bytes_max = MIN(bytes_max, (uint64_t)c->retention_bytes);
    if (is_behind)
        bytes_max = MAX(bytes_max, l->segments[l->segment_count - 2]->size_bytes / 8 * 9);
    return s->size_bytes + batch_bytes > MAX(bytes_max, (uint64_t)SEGMENT_BYTES_MIN) ||
           (!is_behind && log_tier_is_due(l, s, now_unix_ms));
}

/* A roll writes a producer snapshot with the name of the new segment. A segment without one is
 * taken to be as old as its partition directory, which can only bring its upload forward. */
struct dating {
    struct log *log;
    int64_t folder_ms;
};

static void date_segment(struct segment *s, int64_t file_ms)
{
    if (s->arrival_ms == 0 && s->size_bytes > 0 && file_ms > 0)
        s->arrival_ms = MIN(log_tier_arrival_ms(s), file_ms);
}

static void date_by_file(void *ctx, const struct dir_entry *e)
{
    struct dating *d = ctx;
    struct log *l = d->log;
    int64_t offset;

    if (strcmp(e->name, "partition.metadata") == 0)
        d->folder_ms = e->modified_unix_ms;
    if (!segment_name_offset(e->name, ".snapshot", &offset))
        return;
    mutex_lock(&l->lock);

    int i = log_find_segment(l, offset);

    if (i < l->segment_count && l->segments[i]->base_offset == offset)
        date_segment(l->segments[i], e->modified_unix_ms);
    log_unlock(l);
}

static bool has_undated_segment(struct log *l)
{
    bool is_found = false;

    mutex_lock(&l->lock);
    for (int i = 0; l->config->is_tiered && i < l->segment_count && !is_found; i++)
        is_found = l->segments[i]->arrival_ms == 0 && l->segments[i]->size_bytes > 0;
    log_unlock(l);
    return is_found;
}

void log_tier_date_segments(struct log *l)
{
    struct dating d = {.log = l};
    struct errmsg ignored; /* the next call tries again */

    if (!has_undated_segment(l) ||
        dir_list(l->env, log_folder(l).text, date_by_file, &d, &ignored) != ERR_NONE)
        return;
    mutex_lock(&l->lock);
    for (int i = 0; i < l->segment_count; i++)
        date_segment(l->segments[i], d.folder_ms > 0 ? d.folder_ms : INT64_MAX);
    log_unlock(l);
}
