/* storage/log/log_rewrite.c -- writes unsynced bytes again, so that a sync can be repeated (S3). */
#include <stdlib.h>

#include "protocol/base/mutant.h"
#include "storage/log/log_locks.h"

enum err log_write_again(struct file *f, uint64_t from, uint64_t end, struct errmsg *why)
{
    uint8_t *buffer = xmalloc(BATCH_READER_LARGE);
    enum err e = ERR_NONE;
    size_t n = 0;

    for (uint64_t at = from; e == ERR_NONE && at < end; at += n) {
        e = file_read(f, at, buffer, (size_t)MIN(end - at, BATCH_READER_LARGE), &n);
        if (e == ERR_NONE && n == 0)
            e = ERR_IO; /* it was there a moment ago */
        if (e == ERR_NONE)
            e = file_write(f, at, buffer, n, why);
    }
    free(buffer);
    return e;
}

static bool is_intact(const struct segment_view *v, uint64_t from)
{
    uint8_t *buffer = xmalloc(BATCH_READER_LARGE);
    int64_t next_offset = v->base_offset;
    struct batch_reader reader;
    struct record_batch b;
    struct errmsg ignored;

    batch_reader_init(&reader, v->file, from, v->size_bytes, buffer, BATCH_READER_LARGE);
    while (batch_reader_next(&reader, true, &b, &ignored) == ERR_NONE &&
           b.base_offset >= next_offset)
        next_offset = record_batch_last_offset(&b) + 1;
    free(buffer);
    return next_offset == v->next_offset || MUTANT(238);
}

static bool rewrite_whole(struct file *f)
{
    struct errmsg ignored;

    return f == NULL || log_write_again(f, 0, file_size(f), &ignored) == ERR_NONE;
}

/* The check follows the write, because only a dirty page is sure to stay in memory. */
static bool rewrite_records(const struct segment_view *v, int64_t recovery_point)
{
    struct batch_position at = {.position = 0};
    struct errmsg ignored;

    if (v->next_offset <= recovery_point)
        return true;
    if (recovery_point > v->base_offset && segment_locate(v, recovery_point, 0, &at) != ERR_NONE)
        return false;
    return log_write_again(v->file, at.position, v->size_bytes, &ignored) == ERR_NONE &&
           is_intact(v, at.position);
}

static bool rewrite_segment(struct log *l, struct segment *s) REQUIRES(l->structure)
{
    struct segment_view v;
    struct errmsg ignored;

    mutex_lock(&l->lock);
    /* The records below the log start offset are checked by recovery too, synced or not. */
    int64_t synced = l->recovery_point > l->start_offset ? l->recovery_point : 0;
    bool is_open = s->file != NULL || s->offsets.file != NULL || s->times.file != NULL;

    log_unlock(l);
    if (!is_open) /* S9 */
        return true;
    if (log_view_segment(l, s, &v, &ignored) != ERR_NONE)
        return false;

    bool ok =
        rewrite_records(&v, synced) && rewrite_whole(v.offsets.file) && rewrite_whole(v.times.file);

    mutex_lock(&l->lock);
    s->dirty = s->index_dirty = true;
    log_unlock(l);
    segment_view_drop(&v);
    return ok;
}

static bool rewrite_identity(struct log *l) REQUIRES(l->structure)
{
    char path[LOG_PATH_MAX];
    struct text t = {.ptr = NULL};
    struct errmsg ignored;
    struct file *f;

    log_path(l, "partition.metadata", path);
    if (file_open(l->env, path, 0, &f, &ignored) != ERR_NONE)
        return false;
    partition_metadata_format(&t, &l->id.topic_id);

    enum err e = file_write(f, 0, t.ptr, t.size, &ignored);

    text_deinit(&t);
    file_unref(f);
    return e == ERR_NONE;
}

bool log_sync_again_later(struct log *l)
{
    log_space_refuse(l, 0); /* first, because the writes below may need the reserve */
    log_lock_files(l);

    bool ok = !l->closed && (!l->metadata_dirty || rewrite_identity(l));

    for (int i = 0; ok && i < l->segment_count; i++)
        ok = rewrite_segment(l, l->segments[i]);
    mutex_lock(&l->lock);
    l->sync_lacked_space = l->directory_dirty = l->snapshot_gone = true;
    l->epochs.dirty = l->epochs.dirty || l->epochs_saved;
    log_mark_dirty_again(l);
    log_touch(l);
    log_unlock(l);
    log_unlock_files(l);
    return ok;
}
