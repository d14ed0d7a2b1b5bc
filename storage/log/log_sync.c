/* storage/log/log_sync.c -- the fsync of one log, and its part of a clean shutdown. */
#include <stdlib.h>

#include "protocol/base/mutant.h"
#include "storage/log/log_doubt.h"
#include "storage/log/log_internal.h"
#include "storage/log/log_locks.h"
#include "storage/log/log_resume_point.h"

/* ---- syncing ---- */

/* See sync_together(). */
#define FILES_SYNCED_EACH_MAX      32
#define TOGETHER_BACKLOG_BYTES_MAX (4 * WRITE_BACK_PIECE_BYTES)
/* See skips_file(). One segment has three files. */
#define FILES_NEVER_SKIPPED_MAX 3

struct sync_file {
    struct file *file;
    uint64_t size;           /* when the sync began */
    struct segment *segment; /* if it must be written back first, a reference; else NULL */
    int64_t base_offset;     /* of its segment */
};

/* What one sync covers, picked up under the lock. */
struct sync_set {
    struct sync_file *files;
    int count;
    int64_t start_offset, end_offset;
    uint32_t truncations;
    bool directory, metadata;
    bool follows_recovery;    /* it is the log's first sync after an unclean stop */
    bool in_sync, cut_is_due; /* when it began */
    bool is_trimmed;          /* when it began, no segment lay wholly below start_offset */
    bool has_skipped;         /* see skips_file() */
    struct text epochs;
    bool lacks_epochs; /* the disk is full: recovery must still find them by reading */
};

static void add_file(struct sync_set *set, const struct segment *s, struct file *f)
{
    if (f != NULL)
        set->files[set->count++] = (struct sync_file){
            .file = file_ref(f), .size = file_size(f), .base_offset = s->base_offset};
}

static void add_records(struct log *l, struct sync_set *set, struct segment *s) REQUIRES(l->lock)
{
    if (s->file == NULL)
        return;

    bool is_small = log_write_back_is_small(l, s);

    if (is_small) {
        atomic_fetch_add(&l->dir->write_back.synced_bytes, s->unwritten_bytes);
        s->unwritten_bytes = 0;
    }
    set->files[set->count++] = (struct sync_file){
        .file = file_ref(s->file),
        .size = s->size_bytes,
        .segment = is_small ? NULL : segment_ref(s),
        .base_offset = s->base_offset,
    };
}

/* The epochs of a log of one small segment are found by a short walk; ten thousand small logs need
 * no file for them. */
static bool epochs_are_due(const struct log *l) REQUIRES(l->lock)
{
    return l->epochs.dirty &&
           (l->epochs_saved || l->segment_count > 1 || l->remembered != NULL ||
            (l->segment_count > 0 && l->start_offset > l->segments[0]->base_offset)); /* S13 */
}

static bool is_trimmed_to(const struct log *l, int64_t offset) REQUIRES(l->lock)
{
    return l->segment_count < 2 || l->segments[1]->base_offset > offset;
}

/* S13: whether the log start offset at the beginning of a completed sync may be checkpointed. A
 * deletion during the sync must not prevent that, because deletions can be faster than syncs.
 * If that deletion has failed, the log is offline, and its segments' files are still there. */
static bool settles_start(const struct log *l, const struct sync_set *set) REQUIRES(l->lock)
{
    if (set->truncations != l->truncations || set->start_offset <= l->settled_start ||
        log_offline_reason(l) != NULL)
        return false;
    if (set->start_offset > l->start_offset) /* log_restart() has begun, and has lowered it */
        return false;
    return (set->is_trimmed && !set->lacks_epochs) ||
           (!epochs_are_due(l) && is_trimmed_to(l, set->start_offset));
}

static bool pick_up(struct log *l, struct sync_set *set)
{
    mutex_lock(&l->lock);
    if (log_offline_reason(l) != NULL || l->closed) {
        log_unlock(l);
        return false;
    }
    l->syncing = true;
    set->follows_recovery = !l->has_begun_sync && !l->dir->clean && l->reached >= 0;
    l->has_begun_sync = true;
    set->files = xmalloc(((size_t)l->segment_count * 3 + 1) * sizeof *set->files);
    set->start_offset = l->start_offset;
    set->is_trimmed = is_trimmed_to(l, set->start_offset);
    set->end_offset = l->end_offset;
    set->truncations = l->truncations;
    for (int i = 0; i < l->segment_count; i++) {
        struct segment *s = l->segments[i];

        if (s->dirty)
            add_records(l, set, s);
        s->dirty = false;
        /* Hints: those of a busy segment are synced when it is sealed, or comes to rest. */
        if (s->index_dirty && (s->sealed || l->stopping || l->idle_ticks >= IDLE_TICKS_MAX - 1)) {
            add_file(set, s, s->offsets.file);
            add_file(set, s, s->times.file);
            s->index_dirty = false;
        }
    }
    set->directory = l->directory_dirty;
    set->metadata = l->metadata_dirty;
    log_commit_begin_sync(l, set->directory || set->metadata);
    set->in_sync = l->in_sync;
    set->cut_is_due = log_cut_is_due(l);
    if (epochs_are_due(l)) {
        leader_epochs_format(&l->epochs, &set->epochs);
        l->epochs.dirty = false;
        l->epochs_saved = true;
    }
    l->snapshot_gone = l->snapshot_gone && !l->directory_dirty;
    l->directory_dirty = false;
    log_mark_clean(l);
    l->write_back.unsynced_bytes = 0;
    log_unlock(l);
    return true;
}

enum err log_sync_identity(struct log *l, struct errmsg *why)
{
    char path[LOG_PATH_MAX];
    struct file *f;

    mutex_lock(&l->lock);
    bool dirty = l->metadata_dirty;

    log_unlock(l);
    if (!dirty)
        return ERR_NONE;
    log_path(l, "partition.metadata", path);

    enum err e = file_open(l->env, path, 0, &f, why);

    if (e != ERR_NONE)
        return e;
    e = file_sync(f, why);
    file_unref(f);
    if (e == ERR_NONE)
        e = log_dir_sync_names(l->dir, l->name_change, why);
    if (e == ERR_NONE) {
        mutex_lock(&l->lock);
        l->metadata_dirty = false;
        log_unlock(l);
    }
    return e;
}

/* What is written by name, which a deletion may be changing. */
static enum err sync_names(struct log *l, struct sync_set *set, struct errmsg *why)
{
    char path[LOG_PATH_MAX];
    enum err e = ERR_NONE;

    if (set->epochs.size > 0) {
        log_path(l, "leader-epoch-checkpoint", path);
        e = file_replace(l->env, path, set->epochs.ptr, set->epochs.size, why);
        if (e == ERR_NO_SPACE) { /* again when there is room */
            mutex_lock(&l->lock);
            l->epochs.dirty = true;
            log_mark_dirty_again(l);
            log_unlock(l);
            set->lacks_epochs = true;
            atomic_store(&l->dir->quota.write_failed, true);
            e = ERR_NONE;
        }
    }
    log_path(l, "", path);
    if (e == ERR_NONE && set->directory)
        e = dir_sync(l->env, path, why);
    if (e == ERR_NONE && set->metadata)
        e = log_sync_identity(l, why);
    if (e == ERR_NO_DESCRIPTORS) { /* nothing was tried: the next tick asks again */
        mutex_lock(&l->lock);
        l->epochs.dirty = l->epochs.dirty || set->epochs.size > 0;
        l->directory_dirty = l->directory_dirty || set->directory;
        l->snapshot_gone = l->snapshot_gone || set->directory;
        log_mark_dirty_again(l);
        l->idle_ticks = IDLE_TICKS_MAX - 1;
        atomic_store(&l->active, false); /* whoever appended then may wait for this */
        log_unlock(l);
    }
    return e;
}

/* Recovery leaves three unsynced files for each segment above the recovery point. With slow syncs,
 * these can keep a follower out of the ISR for minutes (R5), so one syncfs covers them. */
static bool may_sync_together(const struct log *l, const struct sync_set *set)
{
    return set->follows_recovery && set->count > FILES_SYNCED_EACH_MAX &&
           !atomic_load(&l->dir->shared->spans_file_systems);
}

/* WB1: the syncfs must have little to write, although the follower has begun to catch up. */
static enum err write_back_set(struct log *l, const struct sync_set *set, struct errmsg *why)
{
    enum err e = ERR_NONE;

    for (const struct sync_file *f = set->files; e == ERR_NONE && f < set->files + set->count;
         f++) {
        if (f->segment != NULL)
            e = log_write_back_segment(l, f->segment, f->file, f->size, why);
    }
    return e;
}

/* If the syncfs fails, the sync of each file tells whether this log is affected. */
static bool sync_together(struct log *l, const struct sync_set *set)
{
    struct errmsg ignored;

    if (log_write_back_backlog(l->dir) > TOGETHER_BACKLOG_BYTES_MAX)
        return false;

    int slot = log_dir_io_begin(l->dir);
    enum err e = file_sync_all(set->files[0].file, &ignored);

    log_dir_io_end(l->dir, slot);
    log_dir_note_progress(l->dir);
    return e == ERR_NONE;
}

/* During a long sync, retention may delete many of its segments, and syncing those would keep a
 * follower out of the ISR (R5). A skipped file must not return after a crash, so the sync then
 * covers the directory, and it counts only if the deletion has succeeded. */
static bool skips_file(struct log *l, struct sync_set *set, const struct sync_file *f)
{
    if (set->count <= FILES_NEVER_SKIPPED_MAX || MUTANT(760))
        return false;
    mutex_lock(&l->lock);
    bool is_deleted = l->segment_count > 0 && f->base_offset < l->segments[0]->base_offset;

    log_unlock(l);
    if (is_deleted)
        set->directory = set->has_skipped = true;
    return is_deleted;
}

static enum err sync_set(struct log *l, struct sync_set *set, struct errmsg *why)
{
    bool is_together = may_sync_together(l, set);
    enum err e = is_together ? write_back_set(l, set, why) : ERR_NONE;
    bool is_synced = is_together && e == ERR_NONE && sync_together(l, set);

    for (int i = 0; i < set->count && (e == ERR_NONE || MUTANT(20)); i++) {
        const struct sync_file *f = &set->files[i];

        if (!is_synced && skips_file(l, set, f))
            continue;
        if (f->segment != NULL)
            e = log_write_back_segment(l, f->segment, f->file, f->size, why);
        if (e != ERR_NONE)
            continue;

        int mark = log_doubt_begin_sync(l);

        /* S3: syncfs misses a write that failed before its descriptor was opened. */
        e = is_synced ? file_ask_errors(f->file, why)
                      : log_write_back_sync(l, f->file, f->size, why);
        log_doubt_end(l, mark, e);
    }
    e = MUTANT(20) ? ERR_NONE : e;
    if (e == ERR_NONE && (set->epochs.size > 0 || set->directory || set->metadata)) {
        mutex_lock(&l->naming);
        /* A roll or a deletion that the set covers must have changed its names first. */
        mutex_lock(&l->structure);
        mutex_unlock(&l->structure); /* U1 */

        int slot = log_dir_io_begin(l->dir);

        if (!l->closed)
            e = sync_names(l, set, why);
        log_dir_io_end(l->dir, slot);
        mutex_unlock(&l->naming);
    }
    return e;
}

static void sync_once(struct log *l)
{
    struct sync_set set = {.count = 0};
    struct errmsg why = {""};
    struct log_observer observer;
    bool moved = false, settled = false;

    if (!pick_up(l, &set))
        return;

    enum err e = sync_set(l, &set, &why);
    bool is_put_off = e == ERR_NO_SPACE && log_sync_again_later(l);

    for (int i = 0; i < set.count; i++) {
        file_unref(set.files[i].file);
        if (set.files[i].segment != NULL)
            segment_unref(set.files[i].segment);
    }
    free(set.files);
    text_deinit(&set.epochs);
    mutex_lock(&l->lock);
    l->syncing = false;
    l->sync_lacked_space = is_put_off || set.lacks_epochs;
    if (e != ERR_NONE) {
        log_mark_dirty(l);
        log_commit_end_sync(l, false, false);
    }
    log_write_back_recount(l);
    log_unlock(l);
    if (e == ERR_NO_DESCRIPTORS)
        log_dir_crowded(l->dir);
    if (e == ERR_NO_DESCRIPTORS || is_put_off) {
        log_kick(l);
        return;
    }
    if (e != ERR_NONE) {
        /* Final: the kernel may have dropped the pages, so nothing above the recovery point is
         * known to be there (S3). */
        log_set_offline(l, "%s", why.text);
        mutex_lock(&l->lock);
        log_want(l, LOG_WORK_REPORT_OFFLINE);
        log_unlock(l);
        log_kick(l);
        return;
    }
    mutex_lock(&l->lock);

    bool is_synced = !(set.has_skipped && log_offline_reason(l) != NULL);
    bool counts = is_synced && l->phase != LOG_PHASE_TRUNCATING && !set.lacks_epochs &&
                  set.truncations == l->truncations;

    log_commit_end_sync(l, is_synced, counts);
    if (counts && set.end_offset > l->recovery_point) {
        atomic_store_explicit(&l->recovery_point, set.end_offset, memory_order_release);
        moved = true;
        log_resume_point_consider(l);
    }
    if (settles_start(l, &set)) {
        l->settled_start = set.start_offset;
        settled = true;
    }
    l->in_sync_synced = l->in_sync && set.in_sync && set.truncations == l->truncations;
    if (set.cut_is_due && log_cut_is_due(l))
        log_want(l, LOG_WORK_DISCARD_CUT);
    observer = l->observer;
    log_unlock(l);
    if (settled)
        log_dir_start_moved(l->dir); /* what was written meanwhile does not have it */
    log_kick(l);
    if (moved && observer.on_durable != NULL)
        observer.on_durable(observer.ctx, l);
}

void log_sync_begin(struct log *l)
{
    char path[LOG_PATH_MAX];
    struct errmsg ignored;
    struct file *files[16];
    int n = 0;

    mutex_lock(&l->lock);
    bool metadata = l->metadata_dirty && !l->closed;

    for (int i = l->segment_count - 1; i >= 0 && n < (int)ARRAY_COUNT(files); i--) {
        const struct segment *s = l->segments[i];

        /* More than a piece is left to the sync, which writes it back piece by piece (WB1). */
        if (s->dirty && s->file != NULL && log_write_back_is_small(l, s))
            files[n++] = file_ref(s->file);
    }
    log_unlock(l);
    if (metadata && n < (int)ARRAY_COUNT(files)) {
        log_path(l, "partition.metadata", path);
        if (file_open(l->env, path, 0, &files[n], &ignored) == ERR_NONE)
            n++;
    }
    for (int i = 0; i < n; i++) {
        file_sync_begin(files[i]);
        file_unref(files[i]);
    }
}

void log_sync(struct log *l)
{
    mutex_lock(&l->sync_lock);
    sync_once(l);
    mutex_unlock(&l->sync_lock);
}

void log_close_files(struct log *l)
{
    atomic_store(&l->active, false);
    log_lock_upkeep(l);
    log_rest(l); /* stores the indexes, which the sync then covers */
    log_unlock_upkeep(l);
    log_sync(l);
    log_lock_upkeep(l);
    log_rest(l);
    log_unlock_upkeep(l);
}

/* ---- a clean stop ---- */

static void snapshot_at_stop(struct log *l)
{
    int64_t end = log_end_offset(l);
    struct errmsg why = {""};
    uint8_t *p = NULL;
    size_t size;

    mutex_lock(&l->lock);
    int64_t stray = l->stray_snapshot;
    const struct segment *s = log_active(l);
    bool needed = producer_state_count(l->producers) > 0 && s != NULL && s->base_offset != end &&
                  stray != end;

    if (needed) {
        p = producer_state_encode(l->producers, &size);
        l->stray_snapshot = end;
    }
    log_unlock(l);
    if (p == NULL)
        return;
    log_failed(l, log_write_snapshot(l, end, p, size, &why), &why);
    free(p);
    if (stray >= 0)
        log_discard_stray(l, stray);
}

size_t log_stop_writing(struct log *l)
{
    log_lock_files(l); /* a change that began before the stop ends first */
    log_lock_between_writes(l);
    l->stopping = true;
    bool busy = l->in_active || l->is_dirty || l->metadata_dirty || l->working ||
                l->upkeep_working || l->syncing;
    /* Clients may have seen a start whose deletions are still to be made. The clean state knows it,
     * but a log that is not part of that has the checkpoint alone. */
    bool unsettled = l->cut_kept && l->settled_start < l->start_offset;

    log_unlock(l);
    if (unsettled && log_offline_reason(l) == NULL)
        (void)log_delete_below_start(l);
    if (busy && log_offline_reason(l) == NULL) {
        log_store_tails(l);
        snapshot_at_stop(l);
    }
    mutex_lock(&l->lock);
    bool unsynced = busy && (!log_is_synced(l) || l->metadata_dirty || l->directory_dirty);
    size_t segments = 0;

    for (int i = 0; unsynced && i < l->segment_count; i++)
        segments += l->segments[i]->dirty || l->segments[i]->index_dirty;
    log_unlock(l);
    log_unlock_files(l);
    return unsynced && log_offline_reason(l) == NULL ? MAX(segments, (size_t)1) : 0;
}

void log_stop_synced(struct log *l)
{
    mutex_lock(&l->sync_lock); /* one that is under way, and may fail, ends first */
    mutex_lock(&l->lock);
    CHECK(l->stopping);

    bool is_synced = log_offline_reason(l) == NULL && !l->closed;

    for (int i = 0; is_synced && i < l->segment_count; i++)
        l->segments[i]->dirty = l->segments[i]->index_dirty = false;
    if (is_synced && epochs_are_due(l)) {
        log_mark_dirty_again(l); /* log_stop_end() stores them before it moves the recovery point */
    } else if (is_synced) {
        l->directory_dirty = l->metadata_dirty = false;
        log_mark_clean(l);
        log_commit_unpin(l);
        atomic_store_explicit(&l->recovery_point, l->end_offset, memory_order_release);
    }
    log_unlock(l);
    mutex_unlock(&l->sync_lock);
}

bool log_stop_end(struct log *l)
{
    mutex_lock(&l->lock);
    bool busy =
        l->in_active || l->is_dirty || l->metadata_dirty || l->directory_dirty || !log_is_synced(l);

    log_unlock(l);
    if (busy)
        log_close_files(l);
    return log_offline_reason(l) == NULL && l->recovery_point == l->end_offset && !l->cut_kept;
}
