/* What moves the start of a log: DeleteRecords and retention. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "protocol/base/mutant.h"
#include "storage/log/log_age.h"
#include "storage/log/log_internal.h"
#include "storage/log/log_locks.h"
#include "storage/log/log_tier.h"
#include "storage/log/log_preview.h"

static bool move_file(struct log *l, int64_t base_offset, const char *suffix, const char *trash)
{
    char from[LOG_PATH_MAX], to[LOG_PATH_MAX], name[SEGMENT_NAME_SIZE];
    struct errmsg ignored;

    segment_file_name(base_offset, suffix, name);
    log_path(l, name, from);
    if (snprintf(to, sizeof to, "%s/%s", trash, name) >= (int)sizeof to)
        return false;

    int slot = log_dir_io_begin(l->dir);
    enum err e = disk_rename(l->env, from, to, &ignored);

    log_dir_io_end(l->dir, slot);
    return e == ERR_NONE;
}

/* To free a large file takes the file system long, and whoever makes room, rolls or syncs waits for
 * `structure`. So the files are only moved away here; the clock removes them. Views hold the inode;
 * they read on. ERR_IO, which is final: one stays, and with it those that were to go after it, or
 * the next start would find a hole. `spared`: the offset of a snapshot that stays, or -1. */
enum err log_remove_segments(struct log *l, struct segment **gone, int count, enum order order,
                             int64_t spared, struct errmsg *why)
{
    /* The records first: what a crash leaves behind is a hint without them, which the next start
     * removes. */
    static const char *const hints[] = {".index", ".timeindex", ".txnindex", ".snapshot"};
    char trash[LOG_PATH_MAX];
    enum err e = ERR_NONE;

    if (count == 0)
        return ERR_NONE;

    bool can_move = log_make_trash(l, trash);

    log_wait_for_openers(l);
    for (int i = 0; i < count; i++) {
        struct segment *s = gone[order == OLDEST_FIRST ? i : count - 1 - i];
        size_t hint_count = ARRAY_COUNT(hints) - (s->base_offset == spared); /* it is the last */

        if (e == ERR_NONE && (!can_move || !move_file(l, s->base_offset, ".log", trash)))
            e = log_remove_file(l, s->base_offset, ".log", why);
        for (size_t k = 0; e == ERR_NONE && k < hint_count; k++) {
            if (!can_move || !move_file(l, s->base_offset, hints[k], trash))
                log_discard_file(l, s->base_offset, hints[k]);
        }
        segment_unref(s);
    }
    if (can_move)
        l->dir->calls->remove_later(l->dir->manager, trash, 0);
    return e;
}

/* Moves the start to `offset`; epochs follow it. */
static void set_start(struct log *l, int64_t offset) REQUIRES(l->lock)
{
    atomic_store_explicit(&l->start_offset, offset, memory_order_release);
    leader_epochs_truncate_start(&l->epochs, offset);
    log_age_on_start(l);
    if (l->recovery_point < offset)
        atomic_store_explicit(&l->recovery_point, offset, memory_order_release);
    if (MUTANT(921) && l->recovery_point >= l->committed_offset)
        log_commit_unpin(l);
}

enum err log_sync_folder(struct log *l, struct errmsg *why)
{
    char path[LOG_PATH_MAX];

    log_path(l, "", path);

    bool paused = log_pause_upkeep(l);
    int slot = log_dir_io_begin(l->dir);
    enum err e;

    do {
        e = dir_sync(l->env, path, why);
    } while (log_descriptors_awaited(l, e));
    log_dir_io_end(l->dir, slot);
    if (log_quota_released(l->dir, e))
        e = dir_sync(l->env, path, why);
    log_resume_upkeep(l, paused);
    return e;
}

/* The active segment goes too when nothing of it is left to read: a new, empty one takes its
 * place, so that the log's end is remembered by its name: before the old names go. */
static enum err roll_when_all_gone(struct log *l, struct errmsg *why)
{
    log_lock_between_writes(l);
    const struct segment *s = log_active(l);
    bool gone = s != NULL && s->size_bytes > 0 && l->start_offset >= l->end_offset;

    if (gone)
        l->gate = LOG_GATE_CLOSED;
    log_unlock(l);
    if (!gone)
        return ERR_NONE;

    /* An append may have come in before the room was closed: then it stays. */
    enum err e = log_roll(l, 0, why);

    mutex_lock(&l->lock);
    l->gate = LOG_GATE_OPEN;
    log_unlock(l);
    return e == ERR_NONE ? log_sync_folder(l, why) : e;
}

/* What the segments that go say of producers is in a snapshot at their end, and that is on stable
 * storage, with its name, before they go: else a power failure would let a batch that is sent again
 * be stored twice (P5). *end: where the last one ends, -1: none goes. */
static enum err keep_producers(struct log *l, int64_t *end, struct errmsg *why)
{
    *end = -1;
    mutex_lock(&l->lock);
    for (int i = 1; i < l->segment_count && l->segments[i]->base_offset <= l->start_offset; i++)
        *end = l->segments[i]->base_offset;

    bool none = producer_state_count(l->producers) == 0; /* those that there were have expired */

    log_unlock(l);
    if (*end < 0 || none)
        return ERR_NONE;

    enum err e = log_keep_producers(l, *end, why);

    return e == ERR_NONE ? log_sync_folder(l, why) : e;
}

/* Before a start may be written down. */
static enum err keep_identity(struct log *l, bool names_changed, struct errmsg *why)
{
    mutex_lock(&l->lock);
    bool moved = l->start_offset > l->settled_start;

    log_unlock(l);

    enum err e = names_changed || moved ? log_sync_folder(l, why) : ERR_NONE;

    if (e != ERR_NONE || !moved)
        return e;

    bool paused = log_pause_upkeep(l);

    e = log_sync_identity(l, why);
    log_resume_upkeep(l, paused);
    return e;
}

int log_delete_below_start(struct log *l)
{
    struct errmsg why = {""};
    int count = 0;
    int64_t end = -1;
    enum err e = roll_when_all_gone(l, &why);

    if (e == ERR_NONE)
        e = keep_producers(l, &end, &why);
    log_keep_marked(l); /* after `end` is chosen, because the start offset may rise at any time */
    if (e != ERR_NONE) {
        log_failed(l, e, &why);
        return 0;
    }
    if (end >= 0 && !MUTANT(831))
        log_witness_start(l, end);
    mutex_lock(&l->lock);
    struct segment **gone = xmalloc(((size_t)l->segment_count + 1) * sizeof(struct segment *));

    while (count + 1 < l->segment_count && l->segments[count + 1]->base_offset <= end) {
        gone[count] = l->segments[count];
        gone[count]->is_gone = true;
        count++;
    }
    if (count > 0) {
        memmove(l->segments, l->segments + count,
                (size_t)(l->segment_count - count) * sizeof *l->segments);
        l->segment_count -= count;
        l->directory_dirty = true;
    }
    log_unlock(l);
    e = log_remove_segments(l, gone, count, OLDEST_FIRST, -1, &why);
    free(gone);
    if (e == ERR_NONE)
        e = keep_identity(l, count > 0, &why);
    if (e != ERR_NONE) {
        log_failed(l, e, &why);
        return count;
    }
    mutex_lock(&l->lock);
    bool settled = l->settled_start < l->start_offset &&
                   (l->segment_count == 0 || l->start_offset <= l->segments[0]->base_offset);

    if (settled)
        l->settled_start = l->start_offset; /* what is left begins with a name that is synced */
    log_unlock(l);
    if (settled)
        log_dir_start_moved(l->dir); /* what was written meanwhile does not have it */
    return count;
}

static bool is_settled(struct log *l)
{
    mutex_lock(&l->lock);
    bool settled = l->settled_start >= l->start_offset || log_offline_reason(l) != NULL ||
                   l->closed || l->stopping;

    log_unlock(l);
    return settled;
}

void log_settle_start(struct log *l)
{
    if (is_settled(l))
        return;
    log_lock_upkeep(l);
    if (!is_settled(l))
        (void)log_delete_below_start(l);
    log_unlock_upkeep(l);
    log_kick(l);
    if (!is_settled(l))
        log_sync(l);
}

enum err log_advance_start(struct log *l, int64_t offset)
{
    mutex_lock(&l->lock);
    bool offline = log_offline_reason(l) != NULL || l->closed || l->stopping;
    bool valid = offset >= 0 && offset <= l->end_offset;
    bool moved = valid && !offline && offset > l->start_offset;

    if (moved) {
        set_start(l, offset);
        log_want(l, LOG_WORK_DELETE_BELOW);
        log_touch(l);
    }
    log_unlock(l);
    if (offline)
        return ERR_KAFKA_STORAGE_ERROR;
    if (!valid)
        return ERR_OFFSET_OUT_OF_RANGE;
    if (moved) {
        log_dir_start_moved(l->dir);
        log_kick(l);
    }
    return ERR_NONE;
}

/* ---- retention ---- */

/* The bucket keeps a tiered log's records, so a timestamp in the future need not fill the disk. */
static int64_t retained_since_ms(const struct log_config *c, const struct segment *s)
{
    return c->is_tiered ? MIN(log_youngest_ms(s), s->modified_ms) : log_youngest_ms(s);
}

int64_t log_retained_start_by(const struct log *l, const struct log_config *c, int64_t limit,
                              int64_t now_unix_ms, int64_t older_ms)
{
    int64_t start = l->start_offset, size = 0;
    int64_t aged_end =
        c->counts_arrival ? log_age_end_locked(l, c->retention_ms - older_ms) : INT64_MAX;
    int i = 0;

    if (!c->cleanup_delete) /* cleanup.policy=compact alone keeps every key [H26] */
        return start;
    if (c->is_tiered)
        limit = MIN(limit, log_tier_limit(l));
    for (int k = 0; k < l->segment_count; k++)
        size += (int64_t)l->segments[k]->size_bytes;
    for (; i < l->segment_count; i++) {
        const struct segment *s = l->segments[i];
        bool active = i == l->segment_count - 1;
        bool old = c->retention_ms >= 0 && s->size_bytes > 0 &&
                   now_unix_ms - retained_since_ms(c, s) > c->retention_ms &&
                   s->next_offset <= aged_end; /* AG1 */
        /* Of the active segment only with retention.bytes=0, as in Kafka [H37]. */
        bool too_much =
            (c->retention_bytes >= 0 && size - (int64_t)s->size_bytes >= c->retention_bytes) ||
            (c->is_tiered && log_tier_is_oversized(c, size));
        int64_t end = active ? l->end_offset : l->segments[i + 1]->base_offset;

        if ((!old && !too_much) || end > limit)
            break;
        size -= (int64_t)s->size_bytes;
        start = MAX(start, end);
    }
    return start;
}

int64_t log_retained_start(const struct log *l, int64_t limit, int64_t now_unix_ms)
{
    if (l->config->is_tiered && atomic_load(&l->is_tier_held))
        return l->start_offset;
    return log_retained_start_by(l, l->config, limit, now_unix_ms, 0);
}

int64_t log_preview_retention(struct log *l, const struct log_config *c, int64_t now_unix_ms)
{
    mutex_lock(&l->lock);

    int64_t start = log_retained_start_by(l, c, INT64_MAX, now_unix_ms, LOG_AGE_SLACK_MS);

    log_unlock(l);
    return start;
}

int64_t log_start_soon(struct log *l, int64_t now_unix_ms)
{
    mutex_lock(&l->lock);

    int64_t soon_ms = MAX(l->config->retention_ms, 0) / 10;
    int64_t start = l->config->is_tiered ? l->tier_start_soon
                                         : log_retained_start_by(l, l->config, INT64_MAX,
                                                                 now_unix_ms + soon_ms, soon_ms);

    log_unlock(l);
    return start;
}

/* The observer hears of the new start before the disk is touched. Otherwise a stalled disk would
 * leave the fetches that watch this log with a lower start than ListOffsets gives. */
static int follow_start(struct log *l, bool moved)
{
    mutex_lock(&l->lock);

    struct log_observer o = l->observer;

    log_unlock(l);
    if (moved && o.on_start_offset != NULL)
        o.on_start_offset(o.ctx, l);

    int count = log_delete_below_start(l);

    if (moved)
        log_dir_start_moved(l->dir);
    return count;
}

void log_tier_evict(struct log *l, int64_t high_watermark)
{
    struct log_evictable oldest;

    log_lock_upkeep(l);
    mutex_lock(&l->lock);
    if (log_tier_find_evictable(l, high_watermark, &oldest)) {
        bool moved = oldest.end_offset > l->start_offset;

        if (moved)
            set_start(l, oldest.end_offset);
        log_unlock(l);
        (void)follow_start(l, moved);
    } else {
        log_unlock(l);
    }
    log_unlock_upkeep(l);
    log_kick(l);
}

struct expiry {
    const struct log_observer *observer;
    bool has_kept;
};

static bool keeps_expired(void *ctx, int64_t producer_id)
{
    struct expiry *e = ctx;
    bool keeps = e->observer->keeps_producer != NULL &&
                 e->observer->keeps_producer(e->observer->ctx, producer_id);

    e->has_kept |= keeps;
    return keeps;
}

int log_maintain(struct log *l, int64_t offset_limit, int64_t now_unix_ms)
{
    struct expiry expiry = {.observer = &l->observer};
    int count = 0;

    log_tier_date_segments(l);
    log_lock_upkeep(l);
    if (log_offline_reason(l) == NULL && !l->closed && !l->stopping) {
        mutex_lock(&l->lock);
        log_age_note(l);

        int64_t start = log_retained_start(l, offset_limit, now_unix_ms);
        bool moved = start > l->start_offset;

        if (moved)
            set_start(l, start);
        if (log_has_own_producers(l)) {
            producer_state_expire_unless(log_own_producers(l), env_now_ns(l->env),
                                         l->config->producer_id_expiration_ms, keeps_expired,
                                         &expiry);
            producer_state_forget_markers(log_own_producers(l), offset_limit);
        }
        log_unlock(l);
        count = follow_start(l, moved);
    }
    log_unlock_upkeep(l);
    if (expiry.has_kept) /* Its marker stays due until it is synced. */
        log_request_sync(l);
    log_kick(l);
    return count;
}
