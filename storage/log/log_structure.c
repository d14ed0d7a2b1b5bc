/* What the pool does to a log: rooms for appends, rolls, indexes, rest. */
#include <stdlib.h>
#include <string.h>

#include "protocol/base/elapsed.h"
#include "protocol/base/mutant.h"
#include "storage/format/gaps_state.h"
#include "storage/log/log_aborted.h"
#include "storage/log/log_internal.h"
#include "storage/log/log_locks.h"
#include "storage/log/log_resume_point.h"

/* ---- files ---- */

static void segment_path(const struct log *l, int64_t base_offset, const char *suffix,
                         char out[LOG_PATH_MAX])
{
    char name[SEGMENT_NAME_SIZE];

    segment_file_name(base_offset, suffix, name);
    log_path(l, name, out);
}

enum err log_remove_path(struct log *l, const char *path, struct errmsg *why)
{
    int slot = log_dir_io_begin(l->dir);
    enum err e = disk_unlink(l->env, path, why);

    log_dir_io_end(l->dir, slot);
    return e;
}

enum err log_remove_file(struct log *l, int64_t base_offset, const char *suffix, struct errmsg *why)
{
    char path[LOG_PATH_MAX];

    segment_path(l, base_offset, suffix, path);

    enum err e = log_remove_path(l, path, why);

    return e == ERR_NONE || e == ERR_NOT_FOUND ? ERR_NONE : ERR_IO;
}

void log_discard_file(struct log *l, int64_t base_offset, const char *suffix)
{
    struct errmsg why;

    if (log_remove_file(l, base_offset, suffix, &why) != ERR_NONE)
        log_warn(l->logger, "storage", "%s", why.text);
}

void log_failed(struct log *l, enum err e, const struct errmsg *why)
{
    if (e == ERR_NONE || e == ERR_AGAIN)
        return;
    if (e == ERR_NO_SPACE) {
        log_dir_no_space(l->dir);
        return;
    }
    if (e == ERR_NO_DESCRIPTORS) {
        log_dir_crowded(l->dir);
        return;
    }
    if (e == ERR_CORRUPT && log_offline_reason(l) == NULL)
        atomic_store(&l->is_damaged, true);
    log_set_offline(l, "%s", why->text);
    mutex_lock(&l->lock);
    log_want(l, LOG_WORK_REPORT_OFFLINE);
    log_unlock(l);
}

static enum err open_held(struct log *l, const char *path, unsigned flags, struct file **out,
                          struct errmsg *why)
{
    enum err e;

    log_descriptors_take(l);
    do {
        e = file_open(l->env, path, flags | log_descriptors_open_flags(l), out, why);
    } while (log_descriptors_awaited(l, e));
    if (e == ERR_NONE)
        (*out)->pool_set = log_dir_pool_set(l->dir);
    return e;
}

/* One that is gone is a hint that is gone: log_check_indexes() makes it anew. */
static enum err open_index(struct log *l, struct segment *s, const char *suffix, struct file **out,
                           struct errmsg *why)
{
    char path[LOG_PATH_MAX];

    segment_path(l, s->base_offset, suffix, path);

    enum err e = open_held(l, path, 0, out, why);

    if (e != ERR_NOT_FOUND)
        return e;
    mutex_lock(&l->lock);
    s->index_checked = false;
    log_unlock(l);
    return ERR_NONE;
}

/* Opens what is closed; the file must hold what the segment says. Under `lock` only in between. */
static enum err open_closed(struct log *l, struct segment *s, struct errmsg *why)
    REQUIRES(l->opening)
{
    char path[LOG_PATH_MAX];
    struct file *log_file = NULL, *offsets = NULL, *times = NULL;
    enum err e = ERR_NONE;

    mutex_lock(&l->lock);
    bool closed = l->closed || s->is_gone; /* its folder's or its own name may be another's */
    bool need_log = s->file == NULL;
    bool need_offsets = s->offsets.file == NULL && s->offsets.stored_count > 0;
    bool need_times = s->times.file == NULL && s->times.stored_count > 0;
    uint64_t size = s->size_bytes;
    bool active = s == log_active(l);

    log_unlock(l);
    if (closed)
        return ERR_AGAIN;
    segment_path(l, s->base_offset, ".log", path);

    int slot = log_dir_io_begin(l->dir);

    if (need_log)
        e = open_held(l, path, 0, &log_file, why);
    if (e == ERR_NONE && log_file != NULL && file_size(log_file) < size) {
        errmsg_set(why, "%s: found %llu bytes, expected %llu", path,
                   (unsigned long long)file_size(log_file), (unsigned long long)size);
        e = ERR_CORRUPT;
    }
    /* Room that could not be given back before the power went. */
    if (e == ERR_NONE && log_file != NULL && active && file_size(log_file) > size)
        e = file_truncate(log_file, size, why);
    if (e == ERR_NONE && need_offsets)
        e = open_index(l, s, ".index", &offsets, why);
    if (e == ERR_NONE && need_times)
        e = open_index(l, s, ".timeindex", &times, why);
    log_dir_io_end(l->dir, slot);

    struct file *spare[3] = {log_file, offsets, times};

    mutex_lock(&l->lock);
    if (s->is_gone || l->closed) /* its files, or the folder, went meanwhile */
        e = ERR_AGAIN;
    if (e == ERR_NONE) {
        struct file **places[3] = {&s->file, &s->offsets.file, &s->times.file};

        if (s->file == NULL && !MUTANT(966)) /* the trust in a closed segment does not age */
            segment_distrust(s, 0, s->size_bytes);
        for (int i = 0; i < 3; i++) {
            if (spare[i] == NULL || *places[i] != NULL)
                continue;
            *places[i] = spare[i];
            spare[i] = NULL;
        }
        s->idle_ticks = 0;
        log_descriptors_note_use(l, s);
        log_touch(l);
    }
    log_unlock(l);
    for (int i = 0; i < 3; i++) {
        if (spare[i] != NULL)
            file_unref(spare[i]);
    }
    return e;
}

static enum err open_segment(struct log *l, struct segment *s, struct errmsg *why)
{
    mutex_lock(&l->opening);

    enum err e = open_closed(l, s, why);

    mutex_unlock(&l->opening);
    return e;
}

void log_wait_for_openers(struct log *l)
{
    mutex_lock(&l->opening);
    mutex_unlock(&l->opening);
}

enum err log_view_segment(struct log *l, struct segment *s, struct segment_view *out,
                          struct errmsg *why)
{
    mutex_lock(&l->opening);
    s->views++; /* so that no sweep closes one of its files while the next is opened */

    enum err e = open_closed(l, s, why);

    mutex_lock(&l->lock);
    if (e == ERR_NONE && s->file == NULL)
        e = ERR_AGAIN; /* put to rest meanwhile */
    if (e == ERR_NONE)
        segment_view_take(s, out);
    s->views--;
    log_unlock(l);
    mutex_unlock(&l->opening);
    return e;
}

/* ---- indexes ---- */

static enum err store_index(struct log *l, struct segment *s, struct index *x, const char *suffix,
                            bool make, struct errmsg *why)
{
    char path[LOG_PATH_MAX];
    struct index_view v;
    struct file *file;
    enum err e = ERR_NONE;

    segment_path(l, s->base_offset, suffix, path);
    mutex_lock(&l->lock);
    index_view_take(x, &v);
    log_unlock(l);
    if (v.tail_count > 0 || (make && v.stored_count == 0 && v.file == NULL)) {
        if (v.file == NULL)
            e = open_held(l, path, FILE_CREATE, &v.file, why);
        if (e == ERR_NONE)
            e = index_store(&v, l->env, path, &file, why);
        if (e == ERR_NONE) {
            mutex_lock(&l->lock);
            index_stored(x, &v, file);
            s->index_dirty = true;
            log_unlock(l);
        }
    }
    index_view_drop(&v);
    return e;
}

enum err log_store_indexes(struct log *l, struct segment *s, struct errmsg *why)
{
    mutex_lock(&l->lock);
    bool have_times = index_count(&s->times) > 0; /* Kafka's tools read one beside the other */

    log_unlock(l);

    int slot = log_dir_io_begin(l->dir);
    enum err e = store_index(l, s, &s->offsets, ".index", have_times, why);

    if (e == ERR_NONE)
        e = store_index(l, s, &s->times, ".timeindex", false, why);
    if (e == ERR_NONE)
        e = log_aborted_store(l, s, why);
    log_dir_io_end(l->dir, slot);
    return e;
}

static enum err write_snapshot_file(struct log *l, int64_t offset, const uint8_t *p, size_t size,
                                    struct errmsg *why)
{
    char path[LOG_PATH_MAX];
    struct file *f;

    segment_path(l, offset, ".snapshot", path);

    enum err e = file_open(l->env, path, FILE_CREATE | FILE_TRUNCATE, &f, why);

    if (e != ERR_NONE)
        return e;
    e = file_write(f, 0, p, size, why);
    file_unref(f);
    if (e != ERR_NONE)
        log_discard_file(l, offset, ".snapshot"); /* half of one helps nobody */
    return e;
}

enum err log_write_snapshot(struct log *l, int64_t offset, const uint8_t *p, size_t size,
                            struct errmsg *why)
{
    struct txn_index_sum *sums;
    uint8_t *with_sums = NULL;
    uint32_t count;
    enum err e = log_aborted_sync(l, offset, &sums, &count, why); /* S15 */

    if (count > 0)
        p = with_sums = producer_snapshot_with_sums(p, &size, sums, count);
    if (e == ERR_NONE)
        e = write_snapshot_file(l, offset, p, size, why);
    free(with_sums);
    free(sums);
    return e;
}

/* ---- room ---- */

/* One second of this partition's rate. A short burst has a high rate too, so a step is also at most
 * half of what was appended since the log last released its preallocation. */
static uint64_t next_step(struct log *l) REQUIRES(l->lock)
{
    uint64_t now = env_now_ns(l->env);
    uint64_t elapsed_ms = MAX(elapsed_ns(now, l->rate_began_ns) / 1000000u, (uint64_t)1);
    uint64_t step = l->rate_began_ns == 0 ? 0 : l->rate_bytes * 1000u / elapsed_ms;

    l->burst_bytes += l->rate_bytes;
    l->rate_bytes = 0;
    l->rate_began_ns = now;
    step = MIN(MAX(MIN(step, l->burst_bytes / 2), STEP_BYTES_MIN), STEP_BYTES_MAX);
    step = MIN(step, atomic_load(&l->dir->write_back.step_bytes_max)); /* WB6 */
    l->step_bytes = step;
    return step;
}

/* How far the segment grows, given next_step(). A step of the smallest size stays so, because it is
 * seldom mapped. A step grows to no more than a unit, above which it would be populated at once. */
static uint64_t lengthen_step(const struct log *l, uint64_t step) REQUIRES(l->lock)
{
    uint64_t bytes_max = MIN(l->burst_bytes / 2, WRITE_BACK_UNIT_BYTES);

    return step > STEP_BYTES_MIN ? log_space_step_bytes(l->dir->budget, step, bytes_max) : step;
}

/* Allocates all that was claimed. If another process has taken the space, the needed part will do.
 */
static enum err ready(struct file *f, const struct space_claim *claim, uint64_t end_needed,
                      struct errmsg *why)
{
    enum err e = file_ready(f, claim->end, why);

    if (e == ERR_NO_SPACE && end_needed < claim->end)
        e = file_ready(f, end_needed, why);
    return e;
}

/* Tells the budget how much the log has preallocated beyond the `want` bytes that a waiting append
 * takes. Under `structure`. */
static void count_preallocation(struct log *l, uint64_t want)
{
    mutex_lock(&l->lock);
    const struct segment *s = log_active(l);
    uint64_t left = s != NULL && s->file != NULL ? file_ready_end(s->file) - s->size_bytes : 0;

    left -= MIN(left, want);
    for (int i = 0; l->has_untrimmed && i < l->segment_count; i++)
        left += l->segments[i]->is_untrimmed ? l->segments[i]->spare_bytes : 0;
    log_unlock(l);
    log_space_lower_preallocation(l, left);
}

/* ---- the preallocation of rolled segments (U7) ---- */

/* The oldest segment to trim, or NULL. Before XFS truncates a file, it writes all its dirty pages
 * at once, so a trim is best left until write-back has taken them piece by piece (WB1). */
static struct segment *next_to_trim(struct log *l, bool only_written) REQUIRES(l->lock)
{
    bool has_any = false;

    for (int i = 0; l->has_untrimmed && i < l->segment_count; i++) {
        struct segment *s = l->segments[i];

        if (s->is_untrimmed && (!only_written || log_write_back_is_small(l, s)))
            return s;
        has_any = has_any || s->is_untrimmed;
    }
    l->has_untrimmed = has_any;
    return NULL;
}

/* A crash can leave the preallocation in place. Recovery accepts zeros after the last record (S7).
 */
static enum err trim(struct log *l, struct segment *s, struct errmsg *why)
{
    enum err e = ERR_NONE;

    mutex_lock(&l->lock);
    struct file *f = s->file != NULL ? file_ref(s->file) : NULL;
    uint64_t size = s->size_bytes;

    log_unlock(l);
    if (f == NULL) { /* it was synced, and closed for lack of descriptors */
        struct segment_view v;

        e = log_view_segment(l, s, &v, why);
        if (e != ERR_NONE)
            return e;
        f = file_ref(v.file);
        segment_view_drop(&v);
    }

    int slot = log_dir_io_begin(l->dir);

    /* A file that was opened again counts the zeros in its size. */
    e = file_size(f) > size ? file_truncate(f, size, why) : file_trim(f, why);
    log_dir_io_end(l->dir, slot);
    file_unref(f);
    return e;
}

void log_trim_rolled(struct log *l, bool only_written)
{
    /* The bound ends the loop although a busy log rolls further segments meanwhile. */
    for (int left = l->segment_count; left > 0 && log_offline_reason(l) == NULL; left--) {
        struct errmsg why = {""};

        mutex_lock(&l->lock);
        struct segment *s = next_to_trim(l, only_written);

        log_unlock(l);
        if (s == NULL)
            return;

        bool paused = log_pause_upkeep(l); /* U2: the segment stays, and stays rolled */
        enum err e = trim(l, s, &why);

        log_resume_upkeep(l, paused);
        log_failed(l, e, &why);
        if (e == ERR_AGAIN || e == ERR_NO_DESCRIPTORS)
            return; /* the next tick asks again */
        mutex_lock(&l->lock);
        s->is_untrimmed = false;
        log_unlock(l);
        count_preallocation(l, 0);
    }
}

static void leave_untrimmed(struct log *l, struct segment *s) REQUIRES(l->lock)
{
    if (s->file == NULL) /* the log was idle, and has released its preallocation */
        return;
    s->spare_bytes = (uint32_t)(file_ready_end(s->file) - s->size_bytes);
    s->is_untrimmed = l->has_untrimmed = true;
    log_want(l, LOG_WORK_TRIM_ROLLED);
}

/* ---- rolling ---- */

/* A new segment's file that is not needed. The log may go on in the one before it: beside a file
 * that stayed, or came back, a start would find that the two overlap, and take the log for corrupt.
 */
static enum err remove_unused(struct log *l, int64_t base, enum err e, struct errmsg *why)
{
    struct errmsg what;

    mutex_lock(&l->lock);
    l->directory_dirty = true;
    log_unlock(l);
    if (log_remove_file(l, base, ".log", &what) == ERR_NONE)
        return e;
    *why = what;
    return ERR_IO;
}

static enum err create_segment_file(struct log *l, int64_t base, const struct space_claim *claim,
                                    uint64_t want, struct file **out, struct errmsg *why)
{
    char path[LOG_PATH_MAX];

    segment_path(l, base, ".log", path);

    enum err e = open_held(l, path, FILE_CREATE | FILE_TRUNCATE, out, why);

    if (e != ERR_NONE)
        return e == ERR_NO_DESCRIPTORS ? remove_unused(l, base, e, why) : e;
    e = want == 0 ? ERR_NONE : ready(*out, claim, want, why);
    if (e != ERR_NONE) {
        file_unref(*out);
        e = remove_unused(l, base, e, why);
    }
    return e;
}

/* An empty segment takes no space, so retention and truncation can make one on a full disk. */
static enum err new_segment_file(struct log *l, int64_t base, uint64_t want, struct file **out,
                                 struct errmsg *why)
{
    struct space_claim claim = {.end = 0};
    enum err e =
        want == 0 ? ERR_NONE : log_space_claim_for_appends(l, 0, want, STEP_BYTES_MIN, &claim, why);

    if (e != ERR_NONE)
        return e;
    e = create_segment_file(l, base, &claim, want, out, why);
    log_space_end_claim(&claim);
    return e;
}

enum err log_remove_snapshot(struct log *l, int64_t offset, struct errmsg *why)
{
    enum err e = log_remove_file(l, offset, ".snapshot", why);

    mutex_lock(&l->lock);
    l->snapshot_gone = l->directory_dirty = true;
    log_unlock(l);
    return e;
}

/* Of this history, within a segment: the next start may find it. */
void log_discard_stray(struct log *l, int64_t offset)
{
    struct errmsg why;

    if (log_remove_snapshot(l, offset, &why) != ERR_NONE)
        log_warn(l->logger, "storage", "%s", why.text);
}

void log_write_deferred_snapshot(struct log *l)
{
    struct producers_then *s = l->deferred_snapshot;
    struct errmsg why = {""};

    if (s == NULL)
        return;
    l->deferred_snapshot = NULL;
    if (!l->closed && log_offline_reason(l) == NULL)
        log_failed(l, log_write_snapshot(l, s->offset, s->bytes, s->size, &why), &why);
    free(s->bytes);
    free(s);
}

/* Writes the producer snapshot of a roll, frees `bytes`, and removes the snapshot of a clean stop.
 * If .txnindex files must be synced first (S15), upkeep writes it, so that no append waits. Only
 * one snapshot is deferred at a time, which bounds the memory. */
static void snapshot_at_roll(struct log *l, int64_t base, uint8_t *bytes, size_t size,
                             int64_t stray)
{
    struct errmsg why = {""};

    if (bytes != NULL && l->deferred_snapshot == NULL && !l->stopping &&
        log_aborted_needs_sync(l, base)) {
        l->deferred_snapshot = xmalloc(sizeof *l->deferred_snapshot);
        *l->deferred_snapshot = (struct producers_then){base, bytes, size};
        mutex_lock(&l->lock);
        log_want(l, LOG_WORK_SNAPSHOT);
        log_unlock(l);
    } else if (bytes != NULL) {
        bool may_pause = l->may_pause;

        l->may_pause = false; /* no other roll may begin inside this one */
        log_failed(l, log_write_snapshot(l, base, bytes, size, &why), &why);
        l->may_pause = may_pause;
        free(bytes);
    }
    if (stray >= 0 && stray != base)
        log_discard_stray(l, stray);
}

enum err log_roll(struct log *l, uint64_t want, struct errmsg *why)
{
    struct segment *old, *fresh;
    struct file *file;
    uint8_t *snapshot = NULL;
    size_t snapshot_size = 0;
    int64_t base = log_end_offset(l), stray; /* the closed gate keeps it there */

    CHECK(l->gate == LOG_GATE_CLOSED);
    if (log_active(l) != NULL && log_active(l)->base_offset == base)
        return ERR_NONE; /* empty: it is the new one already */

    /* Strays of an earlier life under the new segment's name; nothing contradicts aborted
     * transactions once it has records. */
    enum err e = log_remove_file(l, base, ".txnindex", why);

    if (e == ERR_NONE)
        e = new_segment_file(l, base, want, &file, why);
    if (e != ERR_NONE)
        return e;
    log_discard_file(l, base, ".index");
    log_discard_file(l, base, ".timeindex");
    fresh = segment_new(l->env, base);
    fresh->file = file;
    fresh->modified_ms = env_unix_ms(l->env);

    old = log_active(l);
    /* The closed gate keeps appends out. Many producers would take too long for the lock. */
    if (old != NULL)
        snapshot = producer_state_encode(l->producers, &snapshot_size);
    mutex_lock(&l->lock);
    if (old != NULL) {
        segment_seal(old);
        (void)segment_ref(old);
        leave_untrimmed(l, old);
        log_forget_producers(l, -1); /* the snapshot's file serves */
    }
    log_push_segment(l, fresh);
    l->directory_dirty = true;
    l->roll_wanted = false;
    l->gate = LOG_GATE_OPEN;
    stray = l->stray_snapshot;
    l->stray_snapshot = -1;
    log_mark_dirty(l);
    log_touch(l);
    log_unlock(l);

    /* Appends go on; what follows is behind them. */
    snapshot_at_roll(l, base, snapshot, snapshot_size, stray);
    if (old != NULL) {
        struct errmsg what = {""};

        log_failed(l, log_store_indexes(l, old, &what), &what);
        segment_unref(old);
    }
    count_preallocation(l, 0);
    return ERR_NONE;
}

void log_wake_waiters(struct log *l)
{
    struct list woken;

    list_init(&woken);
    mutex_lock(&l->lock);
    list_splice_back(&woken, &l->waiters);
    log_unlock(l);
    for (struct list_node *n; (n = list_pop_front(&woken)) != NULL;) {
        struct log_room_waiter *w = list_entry(n, struct log_room_waiter, node);

        w->ready(w);
    }
}

/* Few enough to be written down under the log's lock. */
#define REMEMBERED_PRODUCERS_MAX 1000

static void remember_producers(struct log *l, const struct segment *active) REQUIRES(l->lock)
{
    uint64_t last_bytes = l->remembered != NULL ? l->remembered->segment_bytes : 0;

    if (active->size_bytes < last_bytes + RESUME_POINT_UNITS * l->dir->write_back.unit_bytes ||
        producer_state_count(l->producers) > REMEMBERED_PRODUCERS_MAX)
        return;
    if (l->remembered == NULL)
        l->remembered = xcalloc(1, sizeof *l->remembered);

    struct producers_then *r = l->remembered->states;

    if (r[0].bytes != NULL) { /* a truncation may have dropped it and kept the older one */
        free(r[1].bytes);
        r[1] = r[0];
    }
    r[0].offset = l->end_offset;
    r[0].bytes = producer_state_encode(l->producers, &r[0].size);
    l->remembered->segment_bytes = active->size_bytes;
}

void log_forget_producers(struct log *l, int64_t offset)
{
    if (l->remembered == NULL)
        return;
    for (int i = 0; i < 2; i++) {
        if (l->remembered->states[i].offset <= offset)
            continue;
        free(l->remembered->states[i].bytes);
        l->remembered->states[i].bytes = NULL;
    }
    l->remembered->segment_bytes = 0;
}

static void set_allocating(struct log *l, bool allocating)
{
    log_lock_between_writes(l);
    l->gate = allocating ? LOG_GATE_ALLOCATING : LOG_GATE_OPEN;
    log_unlock(l);
}

static enum err extend(struct log *l, struct file *f, uint64_t needed, uint64_t wanted,
                       struct errmsg *why)
{
    uint64_t there = file_ready_end(f);
    struct space_claim claim;
    enum err e = log_space_claim_for_appends(l, there, needed, wanted, &claim, why);

    if (e != ERR_NONE)
        return e;
    set_allocating(l, claim.end > there); /* U4 */
    /* If the whole step was granted, the disk is far from its reserve. */
    if (claim.end >= wanted && wanted > needed && log_dir_is_unresponsive(l->dir))
        file_ready_unallocated(f, claim.end);
    else
        e = ready(f, &claim, needed, why);
    set_allocating(l, false);
    log_space_end_claim(&claim);
    if (claim.end < wanted) { /* the next step is asked for when half of this smaller one is left */
        mutex_lock(&l->lock);
        l->step_bytes = MIN(l->step_bytes, claim.end - MIN(claim.end, MAX(there, needed)));
        log_unlock(l);
    }
    if (e != ERR_NONE)
        return e;
    if (needed <= there) /* the appends still use the previous step */
        log_wake_waiters(l);
    file_populate(f);
    return ERR_NONE;
}

static enum err grow(struct log *l, struct segment *s, uint64_t want, struct errmsg *why)
{
    enum err e = open_segment(l, s, why);

    if (e != ERR_NONE)
        return e;
    mutex_lock(&l->lock);
    struct file *f = s->file != NULL ? file_ref(s->file) : NULL;
    uint64_t size = s->size_bytes, limit = (uint64_t)l->config->segment_bytes;
    uint64_t step = next_step(l), length = lengthen_step(l, step);

    remember_producers(l, s);
    log_unlock(l);
    if (f == NULL)
        return ERR_NONE; /* put to rest meanwhile: the waiter asks again */

    uint64_t there = file_ready_end(f), needed = size + want;
    uint64_t end = MAX(needed, MIN(there + length, MAX(limit, needed)));

    count_preallocation(l, want);
    if (needed > there || there - size < step / 2)
        e = extend(l, f, needed, end, why);
    file_unref(f);
    return e;
}

int64_t log_gap_limit(const struct log *l)
{
    for (int i = l->segment_count - 1; i > 0; i--) {
        if (l->segments[i - 1]->next_offset < l->segments[i]->base_offset)
            return l->segments[i]->base_offset;
    }
    return 0;
}

/* FILE_GAPS is on stable storage when this returns. An existing file keeps its gap limit. */
static enum err note_gaps(struct log *l, struct errmsg *why)
{
    int64_t limit;
    enum err e = gaps_state_read(l->env, log_folder(l).text, &limit, why);

    if (e == ERR_NOT_FOUND)
        e = gaps_state_write(l->env, log_folder(l).text, log_gap_limit(l), why);
    else if (e == ERR_NONE)
        e = dir_sync(l->env, log_folder(l).text, why);
    mutex_lock(&l->lock);
    l->gaps = e == ERR_NONE;
    log_unlock(l);
    return e;
}

/* Returns false if there was no space and `may_refuse` is false. The waiters go on waiting then,
 * and the caller tries again after all preallocation was released (SP3). */
bool log_make_room(struct log *l, bool may_refuse)
{
    struct errmsg why = {""};
    enum err e = ERR_NONE;

    log_lock_between_writes(l);
    struct segment *s = log_active(l);
    uint64_t want = l->room_wanted;
    bool dead = l->closed || l->stopping || log_offline_reason(l) != NULL;
    bool gaps = l->gaps_wanted;
    bool roll = s == NULL || l->roll_wanted ||
                (s->size_bytes > 0 && s->size_bytes + want > (uint64_t)l->config->segment_bytes);

    l->gaps_wanted = false;
    l->room_wanted = 0;
    l->gate = roll && !dead ? LOG_GATE_CLOSED : LOG_GATE_OPEN;
    log_unlock(l);

    if (dead) {
        log_space_lower_preallocation(l, 0); /* it is never used or released again */
    } else {
        int slot = log_dir_io_begin(l->dir);

        if (gaps)
            e = note_gaps(l, &why);
        if (e == ERR_NONE)
            e = log_store_wanted_cleaned(l, &why);
        if (e == ERR_NONE)
            e = log_store_wanted_link(l, &why);
        if (e == ERR_NONE)
            e = roll ? log_roll(l, want, &why) : grow(l, s, want, &why);
        log_dir_io_end(l->dir, slot);
        if (e != ERR_NONE)
            count_preallocation(l, 0);
        mutex_lock(&l->lock);
        l->gate = LOG_GATE_OPEN;
        if (e == ERR_NO_SPACE && !may_refuse) {
            l->room_wanted = MAX(l->room_wanted, want);
            l->gaps_wanted = l->gaps_wanted || (gaps && !l->gaps);
            log_unlock(l);
            return false;
        }
        l->roll_wanted = false;
        bool refused = e == ERR_NO_SPACE || e == ERR_NO_DESCRIPTORS;

        l->no_space_epoch = refused ? atomic_load(&l->dir->space_epoch) : 0;
        s = log_active(l);
        bool full =
            e == ERR_NONE && s != NULL && s->offsets.tail_count >= INDEX_TAIL_ENTRIES_MAX / 2;

        log_unlock(l);
        if (e == ERR_NO_SPACE)
            log_space_refuse(l, want);
        else
            log_failed(l, full ? log_store_indexes(l, s, &why) : e, &why);
    }
    log_wake_waiters(l);
    return true;
}

void log_make_room_or_refuse(struct log *l)
{
    (void)log_make_room(l, true);
}

/* ---- giving back ---- */

void log_give_back(struct log *l)
{
    struct errmsg why = {""};
    struct file *f = NULL;

    log_trim_rolled(l, false);
    log_lock_between_writes(l);
    struct segment *s = log_active(l);

    if (s != NULL && s->file != NULL && file_ready_end(s->file) > s->size_bytes) {
        f = file_ref(s->file);
        l->gate = LOG_GATE_CLOSED;
        l->step_bytes = 0;
        l->rate_began_ns = 0;
        l->rate_bytes = l->burst_bytes = 0;
    }
    log_unlock(l);
    if (f == NULL) {
        log_space_lower_preallocation(l, 0);
        return;
    }

    int slot = log_dir_io_begin(l->dir);
    enum err e = file_trim(f, &why);

    log_dir_io_end(l->dir, slot);
    log_space_lower_preallocation(l, 0);
    log_failed(l, e, &why);
    file_unref(f);
    mutex_lock(&l->lock);
    l->gate = LOG_GATE_OPEN;
    log_unlock(l);
}

/* Takes the descriptors of a segment that holds nothing unsynced. */
static int take_files(struct segment *s, struct file **out, int n)
{
    struct file **places[3] = {&s->file, &s->offsets.file, &s->times.file};

    for (int i = 0; i < 3; i++) {
        if (*places[i] == NULL)
            continue;
        out[n++] = *places[i];
        *places[i] = NULL;
    }
    return n;
}

/* Whether everything that was written is synced, the indexes too. */
bool log_is_synced(const struct log *l)
{
    if (l->syncing || l->is_dirty)
        return false;
    for (int i = 0; i < l->segment_count; i++) {
        if (l->segments[i]->dirty || l->segments[i]->index_dirty)
            return false;
    }
    return true;
}

static void close_all(struct log *l)
{
    log_lock_between_writes(l);
    struct file **files = xmalloc(((size_t)l->segment_count * 3 + 1) * sizeof(struct file *));
    bool leave = false;
    int n = 0;

    if (log_is_synced(l) && !atomic_load_explicit(&l->active, memory_order_relaxed)) {
        for (int i = 0; i < l->segment_count; i++)
            n = take_files(l->segments[i], files, n);
        free(l->hints);
        l->hints = NULL;
        log_forget_producers(l, -1);
        leave = l->in_active;
        l->in_active = false;
        mutex_lock(&l->dir->lock);
        if (leave)
            list_remove(&l->active_node);
        mutex_unlock(&l->dir->lock);
    }
    log_unlock(l);
    for (int i = 0; i < n; i++)
        file_unref(files[i]);
    free(files);
    if (leave)
        log_unref(l);
}

void log_store_tails(struct log *l)
{
    struct errmsg why = {""};

    mutex_lock(&l->lock);
    struct segment *s = log_active(l);
    bool unstored =
        s != NULL && (s->offsets.tail_count > 0 || s->times.tail_count > 0 || s->aborted != NULL);

    log_unlock(l);
    if (unstored && log_offline_reason(l) == NULL)
        log_failed(l, log_store_indexes(l, s, &why), &why);
}

void log_rest(struct log *l)
{
    log_store_tails(l);
    mutex_lock(&l->lock);
    bool synced = log_is_synced(l);

    if (!synced) {
        l->idle_ticks = IDLE_TICKS_MAX - 1; /* the next tick syncs, and the one after asks again */
        log_mark_dirty(l);
    }
    log_unlock(l);
    if (!synced)
        return;
    log_give_back(l);
    close_all(l);
}

bool log_tick(struct log *l, bool space_is_short, bool crowded, int64_t sync_behind_ms,
              bool syncs_early)
{
    uint64_t now = env_now_ns(l->env);

    mutex_lock(&l->lock);
    if (atomic_exchange(&l->active, false))
        l->idle_ticks = 0;
    else if (l->idle_ticks < IDLE_TICKS_MAX) {
        l->idle_ticks = crowded ? IDLE_TICKS_MAX : l->idle_ticks + 1;
        if (l->idle_ticks == IDLE_TICKS_MAX)
            log_want(l, LOG_WORK_REST);
    }
    log_age_note(l);
    if (space_is_short)
        log_want(l, LOG_WORK_GIVE_BACK);
    if (log_offline_reason(l) == NULL && next_to_trim(l, true) != NULL)
        log_want(l, LOG_WORK_TRIM_ROLLED);
    if (l->write_back.backlog_bytes > 0 && !l->write_back.scheduled && !l->syncing)
        log_write_back_recount(l); /* its write-back was put off (U6) */
    if (l->is_dirty && l->dirty_since_ns == 0)
        l->dirty_since_ns = now;

    int64_t dirty_ms = !l->is_dirty ? 0 : (int64_t)(elapsed_ns(now, l->dirty_since_ns) / 1000000u);
    bool due =
        l->is_dirty && ((syncs_early && dirty_ms > 0) || dirty_ms >= sync_behind_ms / 2 ||
                        dirty_ms >= l->config->flush_ms || l->idle_ticks >= IDLE_TICKS_MAX - 1);

    /* A sync that is put off must still begin before `sync_behind_ms` is over. */
    if (due && dirty_ms < MIN(sync_behind_ms / 10 * 9, l->config->flush_ms))
        due = !log_dir_is_unresponsive(l->dir);
    /* Acknowledgements may wait for this sync, but each attempt that fails costs a rewrite. */
    if (l->sync_lacked_space)
        due = !atomic_load(&l->dir->below_reserve) || dirty_ms >= sync_behind_ms / 2;
    log_unlock(l);
    log_descriptors_tick(l, crowded);
    log_kick(l);
    return due;
}
