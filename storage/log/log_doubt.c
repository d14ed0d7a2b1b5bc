#include "storage/log/log_doubt.h"

#include <stdlib.h>

#include "protocol/base/mutant.h"
#include "storage/format/sync_marks.h"
#include "storage/log/log_internal.h"
#include "storage/log/page_cache.h"

/* What the last process has left in published-offsets. */
struct last_run {
    enum cache_fate fate;
    struct published_entry *logs;
    size_t log_count;
    struct sync_marks_found found;
};

static uint64_t key_of(const struct log *l)
{
    return sync_marks_key(&l->id.topic_id, l->id.partition);
}

static uint64_t seal_of(const struct disk_identity *file)
{
    return file->inode * UINT64_C(0x9e3779b97f4a7c15) + (uint64_t)file->born_ns;
}

/* ---- while the node runs ---- */

/* They are NULL during the start, which has broken the seal of the old ones (DB3). */
static struct sync_marks *marks_of(const struct log_dir *d)
{
    return atomic_load(&d->sync_marks);
}

void log_doubt_all(struct log_dir *d)
{
    atomic_store(&d->has_void_marks, true);
    if (marks_of(d) != NULL && !sync_marks_void(marks_of(d)))
        d->calls->end_life(d);
}

void log_doubt_seal(struct log_dir *d, const struct disk_identity *storage_life)
{
    if (d->published == NULL)
        return;
    atomic_store(&d->sync_marks, published_marks(d->published));
    if (!atomic_load(&d->has_void_marks))
        sync_marks_seal(marks_of(d), seal_of(storage_life));
}

static int begin(struct log *l, int64_t offset, uint64_t position)
{
    if (marks_of(l->dir) == NULL || MUTANT(341))
        return -1;

    int io_slot = log_dir_io_begin(l->dir); /* a store into the mapping can wait for the disk */
    int slot = sync_marks_set(marks_of(l->dir), &(struct sync_mark){key_of(l), offset, position});

    log_dir_io_end(l->dir, io_slot);
    if (slot < 0)
        log_doubt_all(l->dir);
    return slot;
}

int log_doubt_begin_sync(struct log *l)
{
    mutex_lock(&l->lock);
    /* If the log start offset has moved the recovery point, no sync has confirmed it. */
    int64_t synced = l->recovery_point > l->start_offset ? l->recovery_point : 0;

    log_unlock(l);
    return begin(l, synced, 0);
}

int log_doubt_begin_write_back(struct log *l, const struct segment *s, uint64_t position)
{
    mutex_lock(&l->lock);
    bool may_be_truncated = s->is_gone || l->phase == LOG_PHASE_TRUNCATING;

    log_unlock(l);
    return begin(l, s->base_offset, may_be_truncated ? 0 : position);
}

int log_doubt_begin_truncation(struct log *l)
{
    if (marks_of(l->dir) != NULL && !sync_marks_widen(marks_of(l->dir), key_of(l)))
        log_doubt_all(l->dir);
    return log_doubt_begin_sync(l);
}

void log_doubt_end(struct log *l, int slot, enum err result)
{
    int io_slot = log_dir_io_begin(l->dir);

    if (result != ERR_NONE)
        log_doubt_all(l->dir);
    if (slot >= 0)
        sync_marks_clear(marks_of(l->dir), slot);
    log_dir_io_end(l->dir, io_slot);
}

/* ---- at the start ---- */

void log_doubt_load(struct log_dir *d, enum cache_fate fate,
                    const struct disk_identity *storage_life)
{
    struct last_run *run = xcalloc(1, sizeof *run);
    char path[LOG_PATH_MAX];
    struct errmsg ignored;
    uint8_t *p = NULL;
    size_t size;

    run->fate = fate;
    d->last_run = run;
    if (log_dir_path(d, FILE_PUBLISHED, path) &&
        file_slurp(d->env, path, (size_t)FILE_CELLS_BYTES_MAX, &p, &size, &ignored) == ERR_NONE &&
        published_decode(p, size, &run->logs, &run->log_count))
        sync_marks_decode(p, size, &run->found);
    free(p);
    /* The marks count after a reboot too, because a container can be given its own boot id. */
    if (run->found.is_void || (fate == CACHE_KEPT && run->found.seal != seal_of(storage_life)))
        log_doubt_forget(d);
    atomic_store(&d->needs_syncfs, d->last_run != NULL && fate == CACHE_KEPT);
}

void log_doubt_forget(struct log_dir *d)
{
    if (d->last_run != NULL)
        free(d->last_run->logs);
    free(d->last_run);
    d->last_run = NULL;
}

static bool is_all_in_doubt(const struct log *l)
{
    const struct last_run *run = l->dir->last_run;

    if (run == NULL)
        return true;
    if (run->fate == CACHE_KEPT) /* the partition may have been moved here since */
        return published_find(run->logs, run->log_count, &l->id.topic_id, l->id.partition) == NULL;
    return run->fate == CACHE_REMOUNTED && atomic_load(&l->dir->shared->spans_file_systems);
}

/* Returns where the batch with this offset begins, or 0 if that cannot be found. */
static uint64_t position_of(struct log *l, struct segment *s, int64_t offset)
{
    struct batch_position at;
    struct segment_view v;
    struct errmsg ignored;

    if (log_view_segment(l, s, &v, &ignored) != ERR_NONE)
        return 0;

    uint64_t position = segment_locate(&v, offset, 0, &at) == ERR_NONE ? at.position : 0;

    segment_view_drop(&v);
    return position;
}

static uint64_t first_marked(struct log *l, struct segment *s)
{
    const struct sync_marks_found *found = &l->dir->last_run->found;
    uint64_t first = s->size_bytes, key = key_of(l);

    for (const struct sync_mark *m = found->marks; m < found->marks + found->count; m++) {
        if (m->key != key || m->offset >= s->next_offset)
            continue;

        uint64_t position = m->offset == s->base_offset ? m->position : 0;

        if (m->offset > s->base_offset)
            position = position_of(l, s, m->offset);
        first = MIN(first, position);
    }
    return first;
}

enum err log_doubt_resolve(struct log *l, struct segment *s, uint64_t unsynced, struct errmsg *why)
{
    char name[SEGMENT_NAME_SIZE], path[LOG_PATH_MAX];

    if (is_all_in_doubt(l))
        return MUTANT(342) ? ERR_NONE : log_write_again(s->file, unsynced, s->size_bytes, why);

    uint64_t marked = first_marked(l, s), from = MAX(unsynced, marked);

    segment_file_name(s->base_offset, ".log", name);
    log_path(l, name, path);
    if (from >= s->size_bytes || page_cache_matches_disk(l->env, path, from, s->size_bytes - from))
        return ERR_NONE;
    return log_write_again(s->file, from, s->size_bytes, why); /* DB5 */
}
