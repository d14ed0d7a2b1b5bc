/* storage/log/log_truncate.c -- truncates a log at an offset, or empties it and starts it at
 * another offset. */
#include <stdlib.h>

#include "protocol/base/mutant.h"
#include "storage/log/log_doubt.h"
#include "storage/log/log_internal.h"
#include "storage/log/log_locks.h"
#include "storage/log/log_salvage.h"

/* A truncation waits for readers about as long as a slow disk would take to copy the segment. */
#define PATIENCE_NS_PER_BYTE 8
#define PATIENCE_NS_MAX      UINT64_C(1500000000)
#define PAUSE_NS             UINT64_C(1000000)
#define STUMP_BYTES          sizeof(int64_t) /* see cut_file() */

/* ---- truncation ---- */

static enum err take_out(struct log *l, int from, int64_t spared, struct errmsg *why)
{
    struct segment **gone;
    int count;

    mutex_lock(&l->lock);
    count = l->segment_count - from;
    gone = xmalloc(((size_t)MAX(count, 0) + 1) * sizeof(struct segment *));
    for (int i = 0; i < count; i++) {
        gone[i] = l->segments[from + i];
        gone[i]->is_gone = true;
    }
    if (count > 0)
        l->segment_count = from;
    log_unlock(l);

    /* In this order a crash leaves no hole. */
    enum err e = log_remove_segments(l, gone, count, YOUNGEST_FIRST, spared, why);

    free(gone);
    return e;
}

enum err log_copy_bytes(struct file *from, uint64_t position, struct file *to, uint64_t size,
                        struct errmsg *why)
{
    uint8_t *buffer = xmalloc(BATCH_READER_LARGE);
    enum err e = ERR_NONE;
    uint64_t begin = file_size(to), written_back = 0;
    size_t n = 0;

    for (uint64_t at = 0; e == ERR_NONE && at < size; at += n) {
        e = file_read(from, position + at, buffer, (size_t)MIN(size - at, BATCH_READER_LARGE), &n);
        if (e == ERR_NONE && n == 0)
            e = ERR_CORRUPT;
        if (e != ERR_NONE)
            errmsg_set(why, "a segment cannot be read for its truncation");
        if (e == ERR_NONE)
            e = file_write(to, begin + at, buffer, n, why);
        if (e == ERR_NONE && at + n - written_back >= WRITE_BACK_PIECE_BYTES) { /* WB1 */
            e = file_write_back(to, begin + written_back, at + n - written_back, why);
            written_back = at + n;
        }
    }
    free(buffer);
    return e;
}

enum err log_write_copy(struct log *l, struct file *from, uint64_t position, uint64_t size,
                        const char *path, struct file **out, struct errmsg *why)
{
    enum err e = file_open(l->env, path, FILE_CREATE | FILE_TRUNCATE, out, why);

    if (e == ERR_NONE)
        e = log_copy_bytes(from, position, *out, size, why);
    return e == ERR_NONE ? file_sync(*out, why) : e;
}

/* The aborted transactions of what is left. The records are cut already: what a crash leaves in the
 * file lies behind the log's end, where the next start finds it. */
static enum err keep_aborted(struct log *l, struct segment *s, const struct segment *old,
                             int64_t offset, struct errmsg *why)
{
    char path[LOG_PATH_MAX], name[SEGMENT_NAME_SIZE];
    const struct txn_index *from = old->aborted;

    if (from == NULL)
        return ERR_NONE;
    s->aborted = xcalloc(1, sizeof *s->aborted);
    for (uint32_t i = 0; i < from->count && from->v[i].last_offset < offset; i++)
        txn_index_append(s->aborted, &from->v[i]);
    s->aborted->stored_count = MIN(s->aborted->count, from->stored_count);
    if (s->aborted->count == from->count)
        return ERR_NONE;
    segment_file_name(s->base_offset, ".txnindex", name);
    log_path(l, name, path);
    return txn_index_cut(l->env, path, s->aborted->stored_count, why);
}

/* Accounts for what the reader finds. The index interval may have been longer when that was
 * written: then there may be any number of new entries. */
static enum err account_all(struct log *l, struct segment *s, struct batch_reader *r,
                            bool check_crc, struct errmsg *why)
{
    struct record_batch b;
    enum err e;

    mutex_lock(&l->lock);
    int64_t interval = l->config->index_interval_bytes;

    log_unlock(l);
    while ((e = batch_reader_next(r, check_crc, &b, why)) == ERR_NONE) {
        if (s->offsets.tail_count >= INDEX_TAIL_ENTRIES_MAX ||
            s->times.tail_count >= INDEX_TAIL_ENTRIES_MAX)
            e = log_store_indexes(l, s, why);
        if (e != ERR_NONE)
            return e;
        segment_account(s, &b, interval);
    }
    return e == ERR_NOT_FOUND ? ERR_NONE : e;
}

/* A segment object for the kept prefix, which is in `f`. */
static enum err rebuild(struct log *l, const struct segment *old, int64_t offset, struct file *f,
                        struct segment **out, struct errmsg *why)
{
    struct segment *s = segment_new(l->env, old->base_offset);
    uint8_t *buffer = xmalloc(BATCH_READER_LARGE);
    struct batch_reader r;

    s->file = file_ref(f);
    s->modified_ms = env_unix_ms(l->env);
    s->dirty = true;
    batch_reader_init(&r, f, 0, file_size(f), buffer, BATCH_READER_LARGE);

    enum err e = account_all(l, s, &r, true, why);

    if (e == ERR_NONE)
        e = keep_aborted(l, s, old, offset, why);
    free(buffer);
    if (e != ERR_NONE) {
        segment_unref(s);
        return e;
    }
    checked_add(&s->checked, 0, s->size_bytes, s->next_offset);
    *out = s;
    return ERR_NONE;
}

/* Where a log that is to end at `offset` is cut. */
struct cut {
    int keep;                 /* segments that begin below it */
    struct segment *segment;  /* the last of them, NULL: it ends there already */
    struct segment_view view; /* of that one */
    uint64_t position;
    int64_t end;       /* a batch goes whole: at most `offset` */
    struct file *copy; /* of what stays of the segment, until it replaces the segment */
};

/* Where the batches before `position` end, which is below the next one's base offset in a gap. */
static enum err end_before(const struct segment_view *v, uint64_t position, int64_t *end)
{
    uint8_t buffer[BATCH_READER_SMALL];
    struct batch_reader r;
    struct record_batch b;
    struct errmsg ignored;
    uint64_t last = 0;

    *end = v->base_offset;
    if (position == 0)
        return ERR_NONE;

    enum err e = segment_boundary(v, 0, position - 1, &last);

    batch_reader_init(&r, v->file, last, position, buffer, sizeof buffer);
    if (e == ERR_NONE)
        e = batch_reader_next(&r, false, &b, &ignored);
    if (e == ERR_NONE)
        *end = record_batch_last_offset(&b) + 1;
    return e;
}

static enum err cut_find(struct log *l, int64_t offset, struct cut *c, struct errmsg *why)
{
    struct segment *last = NULL;
    struct batch_position at;

    *c = (struct cut){.end = offset};
    mutex_lock(&l->lock);
    while (c->keep < l->segment_count && l->segments[c->keep]->base_offset < offset)
        last = l->segments[c->keep++];
    log_unlock(l);
    if (last != NULL)
        c->end = MIN(offset, last->next_offset);
    if (last == NULL || last->next_offset <= offset)
        return ERR_NONE;

    enum err e = log_view_segment(l, last, &c->view, why);

    if (e != ERR_NONE)
        return e;
    c->segment = last;
    if (!log_check_end(l, last, &c->view, offset)) /* by its own word alone is it known where */
        e = log_check_whole(l, last, &c->view, why);
    if (e == ERR_NONE)
        e = segment_locate(&c->view, offset, 0, &at);
    if (e == ERR_NONE) {
        c->position = at.position;
        c->end = MIN(offset, at.batch.base_offset);
        /* No checkpoint may say more than where the log will really end. */
        if (at.batch.base_offset > last->base_offset)
            e = end_before(&c->view, at.position, &c->end);
    } else if (e == ERR_NOT_FOUND) { /* what was behind its last batch is gone already */
        c->position = c->view.size_bytes;
        e = ERR_NONE;
    }
    return e;
}

static void discard_copy(struct log *l, struct cut *c)
{
    if (c->copy != NULL)
        file_unref(c->copy);
    c->copy = NULL;
    log_discard_file(l, c->view.base_offset, ".log.fluxmq-cut");
}

static void cut_deinit(struct log *l, struct cut *c)
{
    if (c->copy != NULL)
        discard_copy(l, c);
    if (c->segment != NULL)
        segment_view_drop(&c->view);
}

static void replace_last(struct log *l, struct segment *old, struct segment *fresh,
                         bool is_same_file)
{
    mutex_lock(&l->lock);
    CHECK(log_active(l) == old);
    l->segments[l->segment_count - 1] = fresh;
    old->is_gone = true;
    if (is_same_file)
        fresh->unwritten_bytes =
            old->unwritten_bytes - MIN(old->unwritten_bytes, old->size_bytes - fresh->size_bytes);
    log_unlock(l);
    segment_unref(old);
}

/* Of the front of the segment that is kept, whose indexes end where it does. */
static enum err account_rest(struct log *l, struct segment *s, const struct cut *c,
                             struct errmsg *why)
{
    uint8_t buffer[BATCH_READER_SMALL];
    struct batch_reader r;

    if (s->offsets.last.key >= 0) {
        s->size_bytes = (uint64_t)s->offsets.last.value;
        s->first_timestamp_ms = c->segment->first_timestamp_ms;
    }
    if (s->times.last.key >= 0) {
        s->max_timestamp_ms = s->times.last.key;
        s->max_timestamp_offset = s->times.last.value;
    }
    batch_reader_init(&r, c->view.file, s->size_bytes, c->position, buffer, sizeof buffer);
    return account_all(l, s, &r, false, why);
}

static void keep_checked(struct log *l, struct segment *s, const struct segment *old)
{
    mutex_lock(&l->lock);
    for (int i = 0; i < old->checked.count; i++) {
        const struct checked_range *r = &old->checked.v[i];

        if (r->from < s->size_bytes)
            checked_add(&s->checked, r->from, MIN(r->to, s->size_bytes),
                        r->to < s->size_bytes ? r->next_offset : s->next_offset);
    }
    if (!MUTANT(967))
        trusted_ranges_inherit(&s->trusted, &old->trusted, s->size_bytes);
    log_unlock(l);
}

static enum err cut_index_files(struct log *l, struct segment *s, const struct cut *c,
                                struct errmsg *why)
{
    char path[LOG_PATH_MAX], name[SEGMENT_NAME_SIZE];
    enum err e = log_store_indexes(l, c->segment, why);

    s->offsets.stored_count = c->segment->offsets.stored_count;
    s->times.stored_count = c->segment->times.stored_count;
    segment_file_name(s->base_offset, ".index", name);
    log_path(l, name, path);
    if (e == ERR_NONE)
        e = index_cut(&s->offsets, l->env, path, c->end - 1, why);
    segment_file_name(s->base_offset, ".timeindex", name);
    log_path(l, name, path);
    return e == ERR_NONE ? index_cut(&s->times, l->env, path, c->end - 1, why) : e;
}

/* The segment stays, with its file, which may hold unsynced records (S9): a sync that began
 * meanwhile has passed over it. Some of its indexes may have been cut. */
static void give_up_claim(struct log *l, const struct cut *c) REQUIRES(l->opening)
{
    struct segment *s = c->segment;

    mutex_lock(&l->lock);
    s->file = file_ref(c->view.file);
    s->dirty = true;
    l->truncations++;
    log_mark_dirty(l);
    s->index_checked = false;
    log_unlock(l);
}

bool log_bytes_are_recalled(const struct iobuf *b)
{
    return loans_is_recalled(b);
}

/* Returns whether a response in this process still refers to bytes that the truncation removes.
 * Such a response is recalled. */
static bool is_on_loan(struct log *l, const struct cut *c)
{
    mutex_lock(&l->lock);
    struct loans *loans = c->segment->loans;

    log_unlock(l);
    return loans != NULL && loans_recall(loans, c->position) && !MUTANT(32);
}

/* Returns false if no pause is left. */
static bool pause_once(struct log *l, uint64_t *pauses)
{
    if (*pauses == 0 || l->closed)
        return false;
    (*pauses)--;
    disk_pause(l->env, PAUSE_NS);
    return true;
}

/* Takes the file from the segment, so that no read begins, and waits for the reads that have begun.
 * Returns true if nothing in this process refers to the bytes that go any more. */
static bool claim(struct log *l, const struct cut *c, uint64_t *pauses) REQUIRES(l->opening)
{
    struct segment *s = c->segment;

    mutex_lock(&l->lock);
    bool has_sound_indexes = s->index_checked;

    if (has_sound_indexes) {
        file_unref(s->file);
        s->file = NULL;
    }
    log_unlock(l);
    if (!has_sound_indexes)
        return false;
    /* A read makes its loan before it drops its view. One view is the truncation's own. */
    while ((s->views > 1 && !MUTANT(32)) || is_on_loan(l, c)) {
        if (!pause_once(l, pauses)) {
            give_up_claim(l, c);
            return false;
        }
    }
    return true;
}

/* What is cut must be gone for good before anything takes its place: after a power failure an old
 * batch could stand before newer ones, and no epoch would tell that this log has parted from its
 * leader's (S14). Until that is synced the file ends inside a batch, behind its base offset: so a
 * start after kill -9 cuts there, and syncs. What lies before is not waited for, unless it is below
 * the recovery point, where a file must end as it says. */
static enum err cut_file(struct log *l, const struct cut *c, struct errmsg *why)
{
    struct file *f = c->view.file;
    uint64_t stump_end = MIN(c->position + STUMP_BYTES, file_size(f));
    enum err e = file_truncate(f, stump_end, why);

    if (e != ERR_NONE)
        return e;

    int mark = log_doubt_begin_truncation(l);

    if (stump_end > c->position)
        e = file_sync_from(f, c->position, why);
    if (e == ERR_NONE)
        e = file_truncate(f, c->position, why);
    mutex_lock(&l->lock);
    bool synced = l->recovery_point >= c->end;

    log_unlock(l);
    if (e == ERR_NONE && synced)
        e = file_sync(f, why);
    log_doubt_end(l, mark, e);
    return e == ERR_NONE ? e : ERR_IO; /* final, also where it is for lack of space (S3) */
}

static enum err cut_in_place(struct log *l, const struct cut *c, struct errmsg *why)
    REQUIRES(l->opening)
{
    struct segment *fresh = segment_new(l->env, c->segment->base_offset);
    enum err e = cut_index_files(l, fresh, c, why);

    if (e == ERR_NONE) /* before what cannot be undone: it may find the disk full */
        e = account_rest(l, fresh, c, why);
    if (e == ERR_NONE)
        e = cut_file(l, c, why);
    if (e == ERR_NONE && keep_aborted(l, fresh, c->segment, c->end, why) != ERR_NONE)
        e = ERR_IO; /* final: the records are gone */
    if (e != ERR_NONE) {
        segment_unref(fresh);
        give_up_claim(l, c);
        return e;
    }
    fresh->file = file_ref(c->view.file);
    fresh->handed_end = MIN(c->segment->handed_end, c->position); /* of the same file */
    fresh->loans = c->segment->loans != NULL ? loans_ref(c->segment->loans) : NULL;
    fresh->modified_ms = env_unix_ms(l->env);
    fresh->dirty = fresh->index_dirty = true;
    keep_checked(l, fresh, c->segment);
    replace_last(l, c->segment, fresh, true);
    return ERR_NONE;
}

/* Truncates the segment in its file, unless a reader could notice that (S2). *done says whether it
 * was tried. Bytes that have left this process may still be in socket buffers. */
static enum err try_in_place(struct log *l, const struct cut *c, bool *done, struct errmsg *why)
{
    char path[LOG_PATH_MAX], name[SEGMENT_NAME_SIZE];
    uint64_t pauses = MIN(c->position * PATIENCE_NS_PER_BYTE, PATIENCE_NS_MAX) / PAUSE_NS;
    enum err e = ERR_NONE;

    *done = false;
    while (is_on_loan(l, c) && pause_once(l, &pauses))
        ;
    mutex_lock(&l->opening);
    if (!claim(l, c, &pauses)) {
        mutex_unlock(&l->opening);
        return ERR_NONE;
    }
    segment_file_name(c->segment->base_offset, ".log", name);
    log_path(l, name, path);
    if (c->segment->handed_end > c->position)
        e = disk_detach(l->env, path, c->position, STUMP_BYTES + 1, why);
    *done = e != ERR_NOT_FOUND;
    if (e == ERR_NONE)
        e = cut_in_place(l, c, why);
    else
        give_up_claim(l, c);
    mutex_unlock(&l->opening);
    return *done ? e : ERR_NONE;
}

static enum err copy_prefix(struct log *l, struct cut *c, struct errmsg *why)
{
    char path[LOG_PATH_MAX], name[SEGMENT_NAME_SIZE];

    segment_file_name(c->segment->base_offset, ".log.fluxmq-cut", name);
    log_path(l, name, path);

    /* The copy is made of records, so it stays out of the reserve (SP1). */
    struct space_claim space;
    enum err e = log_space_claim(l, 0, c->position, c->position, &space, why);

    if (e != ERR_NONE)
        return e;
    e = log_write_copy(l, c->view.file, 0, c->position, path, &c->copy, why);
    log_space_end_claim(&space);
    if (e != ERR_NONE)
        discard_copy(l, c); /* a full disk needs the room */
    return e;
}

/* A new file, so that what is being sent from the old one stays as it is [H10]. */
static enum err cut_by_copy(struct log *l, struct cut *c, struct errmsg *why)
{
    char path[LOG_PATH_MAX], fresh_path[LOG_PATH_MAX], name[SEGMENT_NAME_SIZE];
    int64_t base_offset = c->segment->base_offset;
    struct segment *fresh = NULL;

    segment_file_name(base_offset, ".log", name);
    log_path(l, name, path);
    segment_file_name(base_offset, ".log.fluxmq-cut", name);
    log_path(l, name, fresh_path);

    enum err e = c->copy == NULL ? copy_prefix(l, c, why) : ERR_NONE;
    struct file *f = c->copy;

    if (e != ERR_NONE)
        return e;
    c->copy = NULL;
    log_discard_file(l, base_offset, ".index");
    log_discard_file(l, base_offset, ".timeindex");
    e = disk_rename(l->env, fresh_path, path, why);
    if (e == ERR_NONE)
        e = rebuild(l, c->segment, c->end, f, &fresh, why);
    if (e == ERR_NONE)
        replace_last(l, c->segment, fresh, false);
    file_unref(f);
    return e == ERR_NONE ? ERR_NONE : ERR_IO; /* final: the old segment has lost its files */
}

/* Returns the sealed segment of restored records that becomes the last one, or NULL. */
static struct segment *find_shared(struct log *l, int64_t offset)
{
    int32_t first_own_epoch = atomic_load(&l->first_own_epoch);
    struct segment *s = NULL;

    mutex_lock(&l->lock);
    for (int i = 0; i < l->segment_count && l->segments[i]->base_offset < offset; i++)
        s = i < l->segment_count - 1 ? l->segments[i] : NULL;
    log_unlock(l);
    return first_own_epoch > 0 && s != NULL &&
                   log_leader_epoch_at(l, s->base_offset) < first_own_epoch
               ? s
               : NULL;
}

/* KP9: a sealed segment of a restored log may be a hard link to a kept topic's file, or to another
 * restored topic's. The log gets a file of its own before it shortens the segment or appends to it.
 * That is durable before the later segments go, because a start cannot tell a linked file. */
static enum err unshare(struct log *l, struct segment *s, struct errmsg *why)
{
    char path[LOG_PATH_MAX], name[SEGMENT_NAME_SIZE], copy_path[LOG_PATH_MAX];
    struct cut c = {.segment = s};
    enum err e = log_view_segment(l, s, &c.view, why);

    if (e != ERR_NONE)
        return e;
    segment_file_name(s->base_offset, ".log", name);
    log_path(l, name, path);
    segment_file_name(s->base_offset, ".log.fluxmq-cut", name);
    log_path(l, name, copy_path);
    c.position = c.view.size_bytes;
    e = copy_prefix(l, &c, why);
    mutex_lock(&l->opening);
    if (e == ERR_NONE)
        e = disk_rename(l->env, copy_path, path, why);
    if (e == ERR_NONE) {
        mutex_lock(&l->lock);

        struct file *shared = s->file;

        s->file = c.copy;
        log_unlock(l);
        c.copy = NULL;
        if (shared != NULL)
            file_unref(shared);
    }
    mutex_unlock(&l->opening);
    cut_deinit(l, &c);
    return e == ERR_NONE ? log_sync_folder(l, why) : e;
}

/* Epochs, producers and numbers of a log that now ends at `offset`. */
static void set_end(struct log *l, int64_t offset) REQUIRES(l->lock)
{
    atomic_store_explicit(&l->end_offset, offset, memory_order_release);
    if (l->recovery_point > offset)
        atomic_store_explicit(&l->recovery_point, offset, memory_order_release);
    if (l->transaction_end > offset)
        l->transaction_end = 0; /* until the producers are loaded again */
    leader_epochs_truncate_end(&l->epochs, offset);
    log_age_on_truncation(l);
    l->start_is_provisional = false;
    log_write_back_recount(l);
    l->truncations++;
    l->directory_dirty = true;
    free(l->hints);
    l->hints = NULL;
    log_forget_producers(l, offset);
    log_mark_dirty(l);
    log_touch(l);
}

static void set_cut_end(struct log *l, int64_t offset)
{
    mutex_lock(&l->lock);
    struct segment *last = log_active(l);

    if (last != NULL) /* a batch is never cut: the one that holds the offset went whole */
        offset = MIN(offset, last->next_offset);
    set_end(l, offset);
    if (l->start_offset > offset)
        atomic_store_explicit(&l->start_offset, offset, memory_order_release);
    l->settled_start = MIN(l->settled_start, offset);
    l->kept_start = MIN(l->kept_start, offset);
    if (last != NULL)
        last->sealed = last->is_untrimmed = false; /* it takes appends again */
    if (l->stray_snapshot > offset)
        l->stray_snapshot = -1; /* the reload below removes it */
    log_unlock(l);
}

void log_expect_cut(struct log *l, int64_t offset)
{
    mutex_lock(&l->lock);
    l->cut_soon = offset;
    log_unlock(l);
}

/* The recovery point that is written down must never say more than the log holds: the next start
 * would miss synced records, and take the log for corrupt. So it is lowered first, in the file
 * too. */
static enum err lower_recovery_point(struct log *l, int64_t end, struct errmsg *why)
{
    mutex_lock(&l->lock);
    int64_t before = l->recovery_point;
    bool lower = before > end, wrong = l->written_max > end;

    if (lower)
        atomic_store_explicit(&l->recovery_point, end, memory_order_release);
    if (!MUTANT(923))
        l->committed_offset = 0; /* the log has left the journal */
    l->phase = LOG_PHASE_TRUNCATING;
    log_unlock(l);

    enum err e = log_witness(l, end, why);

    if (e == ERR_NONE && wrong)
        e = l->dir->calls->lower_checkpoints(l, why);
    if (e != ERR_NONE && lower) { /* nothing is cut */
        mutex_lock(&l->lock);
        atomic_store_explicit(&l->recovery_point, before, memory_order_release);
        log_unlock(l);
    }
    return e;
}

/* Whole segments go first, the youngest before the others. *renamed: names have changed. The log
 * ends where its last segment does at each step: one may fail for lack of space alone, and what is
 * appended then must not lie behind a hole. */
static enum err truncate_files(struct log *l, int64_t offset, struct cut *c, bool *renamed,
                               struct errmsg *why)
{
    mutex_lock(&l->lock);
    *renamed = l->segment_count > c->keep;
    log_unlock(l);

    /* Where no segment stays, the first one's snapshot alone knows who wrote before it (S5). */
    enum err e = take_out(l, c->keep, c->keep == 0 && offset > 0 ? offset : -1, why);

    set_cut_end(l, c->segment != NULL ? c->segment->next_offset : offset);
    if (c->segment == NULL || e != ERR_NONE)
        return e;

    bool in_place = false;

    if (c->copy == NULL)
        e = try_in_place(l, c, &in_place, why);
    *renamed = *renamed || !in_place;
    if (!in_place)
        e = cut_by_copy(l, c, why);
    if (e == ERR_NONE)
        set_cut_end(l, offset);
    return e;
}

/* The producers as the log has them now, whatever became of the cut: a batch that went must not
 * count as stored when it is sent again (P5). A log that cannot tell takes no appends any more. */
static enum err reload_producers(struct log *l, enum err e, struct errmsg *why)
{
    struct errmsg what = {""};
    enum err reloaded;

    do {
        reloaded = log_reload_producers(l, &what);
    } while (reloaded == ERR_AGAIN && !l->closed); /* a segment was put to rest in this moment */
    if (reloaded == ERR_NONE || reloaded == ERR_AGAIN)
        return e;
    *why = what;
    return ERR_IO;
}

/* Holds appends off until end_cut(), where there is something to cut; false: refused. */
static bool begin_cut(struct log *l, bool nothing) REQUIRES(l->structure)
{
    log_lock_between_writes(l);
    bool refused = log_offline_reason(l) != NULL || l->closed || l->stopping;

    l->gate = !nothing && !refused ? LOG_GATE_CLOSED : LOG_GATE_OPEN;
    if (l->gate == LOG_GATE_CLOSED)
        l->cleaning.cuts++;
    log_unlock(l);
    return !refused;
}

static void end_cut(struct log *l, enum err e, const struct errmsg *why) REQUIRES(l->structure)
{
    struct errmsg what = {""};
    enum err witness = ERR_NONE;

    log_failed(l, e, why);
    if (log_offline_reason(l) == NULL) /* the cut may have failed, and the log goes on */
        witness = log_witness(l, log_end_offset(l), &what);
    if (e == ERR_NONE) /* the start may have fallen */
        log_witness_start(l, 0);
    mutex_lock(&l->lock);
    l->gate = LOG_GATE_OPEN;
    l->phase = LOG_PHASE_SERVING;
    if (l->recovery_point < l->start_offset) /* S1: a truncation below the start has failed */
        atomic_store_explicit(&l->recovery_point, l->start_offset, memory_order_release);
    log_unlock(l);
    log_failed(l, witness, &what);
}

/* Epochs that begin at the end have no records: their leader never wrote here. */
static void drop_empty_epochs(struct log *l)
{
    mutex_lock(&l->lock);
    leader_epochs_truncate_end(&l->epochs, l->end_offset);
    if (l->epochs.dirty)
        log_mark_dirty(l);
    log_touch(l);
    log_unlock(l);
}

/* Only the smaller part of a split segment is copied. If that is the part that stays, the log gets
 * the copy and the salvage entry gets the original file. */
static enum err salvage_tail(struct log *l, struct cut *c, const struct salvage_order *order,
                             struct errmsg *why)
{
    if (c->segment != NULL && c->position < c->view.size_bytes - c->position) {
        enum err e = copy_prefix(l, c, why);

        if (e != ERR_NONE && e != ERR_NO_SPACE)
            return e;
    }

    struct dropped_tail tail = {
        .offset = c->end, .split = c->copy == NULL ? c->segment : NULL, .position = c->position};

    return log_salvage(l, order, &tail, why);
}

/* JN3. If this succeeds, log_commit_return() must follow. */
static bool leave_journal(struct log *l)
{
    struct errmsg ignored;

    if (log_commit_leave(l, &ignored) == ERR_NONE)
        return true;
    log_commit_return(l);
    return false;
}

enum err log_truncate(struct log *l, int64_t offset)
{
    return log_truncate_salvaging(l, offset, NULL);
}

enum err log_truncate_salvaging(struct log *l, int64_t offset, const struct salvage_order *order)
{
    struct errmsg why = {""};
    enum err e = ERR_NONE;

    if (offset < 0)
        return ERR_OFFSET_OUT_OF_RANGE;

    bool leaves = offset < log_end_offset(l);

    if (leaves && !leave_journal(l))
        return ERR_KAFKA_STORAGE_ERROR;
    log_lock_files(l);
    bool nothing = !leaves || offset >= log_end_offset(l);
    bool may = begin_cut(l, nothing);

    if (may && nothing)
        drop_empty_epochs(l);
    if (may && !nothing) {
        struct segment *shared = find_shared(l, offset);
        struct cut c = {.segment = NULL};
        bool renamed = false;

        if (shared != NULL)
            e = unshare(l, shared, &why);
        if (e == ERR_NONE)
            e = cut_find(l, offset, &c, &why);
        if (e == ERR_NONE && order != NULL)
            e = salvage_tail(l, &c, order, &why);
        if (e == ERR_NONE)
            e = log_lower_cleaned(l, c.end, &why);
        if (e == ERR_NONE)
            e = log_outdate_stamps(l, &why);
        if (e == ERR_NONE)
            e = lower_recovery_point(l, c.end, &why);
        if (e == ERR_NONE) {
            e = truncate_files(l, offset, &c, &renamed, &why);
            if (e == ERR_NONE && renamed) /* else a power failure may bring the old names back */
                e = log_sync_folder(l, &why);
            e = reload_producers(l, e, &why);
            /* An emptied log keeps its end as the name of an empty segment. */
            if (e == ERR_NONE && l->segment_count == 0)
                e = log_roll(l, 0, &why);
        }
        cut_deinit(l, &c);
        end_cut(l, e, &why);
    }
    log_unlock_files(l);
    if (leaves)
        log_commit_return(l);
    log_kick(l);
    return !may || e != ERR_NONE ? ERR_KAFKA_STORAGE_ERROR : ERR_NONE;
}

/* ---- beginning anew ---- */

/* What is written down must be true of a log of which only the front is left, and of an empty one
 * that begins at `offset`: the youngest segments go first. Of a new replica nothing is written down
 * that could be wrong, and these come by the thousand. */
static enum err lower_checkpoints(struct log *l, int64_t offset, struct errmsg *why)
{
    mutex_lock(&l->lock);
    int64_t first = l->segment_count > 0 ? l->segments[0]->base_offset : offset;
    int64_t point = MIN(first, offset);

    l->settled_start = MIN(l->settled_start, point);
    l->kept_start = MIN(l->kept_start, point);
    if (l->start_offset > point)
        atomic_store_explicit(&l->start_offset, point, memory_order_release);
    if (l->recovery_point > point)
        atomic_store_explicit(&l->recovery_point, point, memory_order_release);
    l->committed_offset = 0; /* the log has left the journal */
    l->phase = LOG_PHASE_TRUNCATING;

    bool wrong = l->written_max > point;

    log_unlock(l);

    enum err e = log_witness(l, point, why);

    return e == ERR_NONE && wrong ? l->dir->calls->lower_checkpoints(l, why) : e;
}

static void set_empty(struct log *l, int64_t offset)
{
    mutex_lock(&l->lock);
    set_end(l, MIN(offset, l->end_offset)); /* also what hangs on it */
    atomic_store_explicit(&l->end_offset, offset, memory_order_release);
    atomic_store_explicit(&l->start_offset, offset, memory_order_release);
    atomic_store_explicit(&l->recovery_point, offset, memory_order_release);
    l->epochs.dirty = l->epochs.dirty || l->epochs.count > 0;
    l->epochs.count = 0;
    log_age_on_restart(l);
    l->stray_snapshot = -1;
    log_forget_producers(l, -1);
    log_unlock(l);
}

static enum err begin_empty(struct log *l, int64_t offset, const uint8_t *producers, size_t size,
                            struct errmsg *why)
{
    enum err e = log_roll(l, 0, why); /* its name says where the log begins */

    if (e == ERR_NONE && producers != NULL)
        e = log_write_snapshot(l, offset, producers, size, why);
    if (e == ERR_NONE && producers != NULL)
        e = log_keep_producers(l, offset, why); /* the log cannot tell it again */
    if (e == ERR_NONE)
        e = log_sync_folder(l, why);
    return e == ERR_NONE ? log_sync_identity(l, why) : e;
}

enum err log_restart(struct log *l, int64_t offset, const uint8_t *producers, size_t size)
{
    return log_restart_salvaging(l, offset, producers, size, NULL);
}

enum err log_restart_salvaging(struct log *l, int64_t offset, const uint8_t *producers, size_t size,
                               const struct salvage_order *order)
{
    struct errmsg why = {""};
    enum err e = ERR_NONE;

    if (offset < 0)
        return ERR_OFFSET_OUT_OF_RANGE;
    if (!leave_journal(l))
        return ERR_KAFKA_STORAGE_ERROR;
    log_lock_files(l);
    bool may = begin_cut(l, false);

    if (may) {
        if (order != NULL)
            e = log_salvage(l, order, &(struct dropped_tail){.offset = 0}, &why);
        if (e == ERR_NONE)
            e = log_lower_cleaned(l, 0, &why);
        if (e == ERR_NONE)
            e = log_outdate_stamps(l, &why);
        if (e == ERR_NONE)
            e = lower_checkpoints(l, offset, &why);
        if (e == ERR_NONE) {
            if (!MUTANT(832))
                log_witness_start(l, offset);
            e = take_out(l, 0, -1, &why);
            set_empty(l, offset);
            if (e == ERR_NONE)
                e = begin_empty(l, offset, producers, size, &why);
            if (e == ERR_NONE)
                e = log_reset_cleaned(l, &why);
            e = reload_producers(l, e, &why);
        }
        if (e == ERR_NONE) {
            mutex_lock(&l->lock);
            l->settled_start = l->kept_start = offset; /* by the name of its segment */
            l->start_is_provisional = producers == NULL;
            log_unlock(l);
        }
        end_cut(l, e, &why);
        log_dir_start_moved(l->dir);
    }
    log_unlock_files(l);
    log_commit_return(l);
    log_kick(l);
    return !may || e != ERR_NONE ? ERR_KAFKA_STORAGE_ERROR : ERR_NONE;
}

enum err log_save_checkpoints(struct log *l)
{
    struct errmsg why = {""};
    enum err e = l->dir->calls->lower_checkpoints(l, &why);

    log_failed(l, e, &why);
    return e == ERR_NONE ? ERR_NONE : ERR_KAFKA_STORAGE_ERROR;
}
