#include "storage/log/log_read_turn.h"

#include "storage/log/log_internal.h"

#define BACKLOG_UNITS 16
/* half of the backlog at which a small budget throttles appends (WB6) */
#define BUDGET_SHARE     12
#define WRITTEN_PER_READ 6
/* Producers may be waiting for a follower that lacks less than this. */
#define LARGE_BYTES ((size_t)256 << 10)
#define PAUSE_NS    UINT64_C(5000000)
#define PAUSES_MAX  100

static bool is_behind(struct log_dir *d)
{
    const struct dir_write_back *w = &d->write_back;
    uint64_t fitting = atomic_load(&w->budget_bytes) / BUDGET_SHARE;

    mutex_lock(&d->lock);
    uint64_t backlog = w->backlog_bytes[WRITE_BACK_IN_SYNC];

    mutex_unlock(&d->lock);
    return backlog > MIN(BACKLOG_UNITS * w->unit_bytes, fitting);
}

static bool is_in_memory(struct log *l, int64_t offset, size_t bytes)
{
    struct segment_view v;
    struct batch_position at;

    mutex_lock(&l->lock);
    int i = log_find_segment(l, offset);
    struct segment *s = i < l->segment_count ? l->segments[i] : NULL;
    bool is_open = s != NULL && s->file != NULL && s->index_checked &&
                   (s->offsets.stored_count == 0 || s->offsets.file != NULL);

    if (is_open)
        segment_view_take(s, &v);
    log_unlock(l);
    if (!is_open)
        return false;
    v.resident_only = true;

    bool is_so = segment_locate_resident(&v, offset) &&
                 segment_locate(&v, offset, 0, &at) == ERR_NONE &&
                 file_resident(v.file, at.position, (size_t)MIN(bytes, v.size_bytes - at.position));

    segment_view_drop(&v);
    return is_so;
}

void log_read_turn_await(struct log *l, int64_t offset, size_t bytes)
{
    struct log_dir *d = log_directory(l);
    const _Atomic uint64_t *written = &d->write_back.written_bytes;
    uint64_t turn = atomic_load(written) + (uint64_t)bytes * WRITTEN_PER_READ;

    if (bytes < LARGE_BYTES || !is_behind(d) || is_in_memory(l, offset, bytes))
        return;
    for (int i = 0; i < PAUSES_MAX && atomic_load(written) < turn && is_behind(d); i++)
        disk_pause(d->env, PAUSE_NS);
}
