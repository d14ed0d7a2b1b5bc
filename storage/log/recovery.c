#include "storage/log/recovery.h"

#include <stdlib.h>
#include <stdio.h>
#include <string.h>

#include "protocol/base/mutant.h"
#include "storage/format/gaps_state.h"
#include "storage/format/swap_files.h"
#include "storage/log/log_doubt.h"
#include "storage/log/log_internal.h"
#include "storage/log/log_stamp.h"
#include "storage/log/log_tail.h"

#define AT_LEADER_EPOCH 12 /* in a batch */

/* ---- a recovery in progress ---- */

struct recovery {
    struct log *l;
    struct folder *folder;
    int64_t recovery_point, start_offset;
    int64_t touched_offset; /* below it, our own cleaner may have left gaps inside segments */
    int64_t gap_limit;      /* as stored; see gaps_state.h */
    bool ended;             /* the log's end was found; what follows is set aside */
    bool cut;               /* something was */
    int32_t epoch;          /* of the last batch of the tail so far, INT32_MIN: none was read */
    bool scanned;           /* the tail was read: epochs from it are known */
    bool gaps;       /* offsets may be missing: FILE_GAPS, or what a cleaner thinned out was seen */
    uint8_t *buffer; /* BATCH_READER_LARGE */
    struct log_tail tail;
    struct errmsg why;

    /* Of the segment that is looked at, if it lies below the recovery point: a sync may come
     * between a roll and the indexes of the segment that it has sealed. */
    bool indexes_synced;
};

static void path_of(const struct recovery *r, int64_t base, const char *suffix,
                    char out[LOG_PATH_MAX])
{
    char name[SEGMENT_NAME_SIZE];

    segment_file_name(base, suffix, name);
    log_path(r->l, name, out);
}

static enum err found_corrupt(struct recovery *r, const struct segment *s, const char *what)
{
    struct errmsg why; /* `what` may lie in r->why */

    errmsg_set(&why, "%020lld.log: %s; the damage is below the recovery point %lld",
               (long long)s->base_offset, what, (long long)r->recovery_point);
    r->why = why;
    return ERR_CORRUPT;
}

/* Asked where offsets are missing. Kafka's own recovery takes any gap, and its followers of a
 * compacted log have them in the active segment too. */
static bool may_have_gaps(struct recovery *r)
{
    r->gaps = r->gaps || r->l->dir->marker == MARKER_KAFKA;
    return r->gaps;
}

/* ---- hints ---- */

static enum err forget_index(struct recovery *r, struct segment *s, struct index *x,
                             const char *suffix)
{
    char path[LOG_PATH_MAX];

    index_deinit(x);
    index_init(x, x->kind, x->base_offset);
    path_of(r, s->base_offset, suffix, path);
    return index_cut(x, r->l->env, path, -1, &r->why);
}

/* Loads both indexes; false when they do not hold together and must be made anew. */
static enum err load_indexes(struct recovery *r, struct segment *s, uint64_t size, int64_t end,
                             bool *sound)
{
    char path[LOG_PATH_MAX];
    bool offsets_sound, times_sound;

    path_of(r, s->base_offset, ".index", path);
    enum err e = index_load(&s->offsets, r->l->env, path, (int64_t)size, &offsets_sound);

    if (e != ERR_NONE)
        return e;
    path_of(r, s->base_offset, ".timeindex", path);
    e = index_load(&s->times, r->l->env, path, end, &times_sound);
    *sound = offsets_sound && times_sound;
    return e;
}

/* ---- walking ---- */

/* The tails must not outgrow memory while a whole segment is walked. */
static enum err store_when_large(struct recovery *r, struct segment *s)
{
    if (s->offsets.tail_count < INDEX_TAIL_ENTRIES_MAX &&
        s->times.tail_count < INDEX_TAIL_ENTRIES_MAX)
        return ERR_NONE;
    return log_store_indexes(r->l, s, &r->why);
}

struct walk {
    uint64_t end; /* do not look further */
    bool check_crc, epochs;
    bool check_times;  /* no time index confirms the timestamps; see next_batch() */
    int64_t next_base; /* of the segment behind it, INT64_MAX: none */
    bool dense;        /* no cleaner works on an active segment: only a follower copies gaps */
    int64_t doubtful;  /* out: position of a batch that its successor contradicts, -1 */
    uint64_t unsynced; /* out: position of the first one that reaches above the recovery point */
};

/* Base offset and leader epoch lie outside the CRC; what can be told of them is that they grow,
 * from segment to segment too. */
static bool fits(struct recovery *r, const struct segment *s, const struct record_batch *b,
                 const struct walk *w, int32_t epoch_before)
{
    bool gap = b->base_offset != s->next_offset;

    /* A gap at the front is what the records of another segment look like under this one's name.
     * Who leaps over a gap into the next segment is contradicted by that one; and behind one that
     * is too wide for a segment's offsets a batch stands alone. */
    if (b->base_offset < s->next_offset ||
        (gap && (w->dense || s->size_bytes == 0) && b->base_offset > r->touched_offset &&
         !may_have_gaps(r)) ||
        (gap && record_batch_last_offset(b) >= w->next_base) ||
        (s->size_bytes > 0 && !segment_can_hold(s, record_batch_last_offset(b)))) {
        errmsg_set(&r->why, "position %llu: found base offset %lld, expected %lld",
                   (unsigned long long)s->size_bytes, (long long)b->base_offset,
                   (long long)s->next_offset);
        return false;
    }
    if (b->partition_leader_epoch < epoch_before) {
        errmsg_set(&r->why, "position %llu: found leader epoch %d after the higher epoch %d",
                   (unsigned long long)s->size_bytes, b->partition_leader_epoch, epoch_before);
        return false;
    }
    return true;
}

/* Lookups by time and retention rely on a segment's greatest timestamp without reading the segment,
 * so a damaged header must not lower it. With `check_times`, a batch with a wrong CRC therefore
 * counts as written no earlier than now. A lookup then searches the segment and finds the damage,
 * as any other reader would (S12). */
static enum err next_batch(struct recovery *r, struct batch_reader *reader, const struct walk *w,
                           int64_t now_unix_ms, struct record_batch *b)
{
    if (!w->check_times)
        return batch_reader_next(reader, w->check_crc && !MUTANT(19), b, &r->why);

    enum err e = batch_reader_next(reader, true, b, &r->why);

    if (e != ERR_CORRUPT)
        return e;
    r->why.text[0] = '\0';
    e = batch_reader_next(reader, false, b, &r->why);
    if (e == ERR_NONE)
        b->max_timestamp = MAX(b->max_timestamp, now_unix_ms);
    return e;
}

/* EP1. `b` is the segment's next batch. */
static enum err correct_epoch(struct recovery *r, const struct segment *s, struct file *f,
                              struct record_batch *b)
{
    int32_t epoch = log_stamp_epoch(r->tail.stamp, r->tail.end_offset, b);
    uint8_t bytes[4];
    char name[288];

    if (epoch == b->partition_leader_epoch)
        return ERR_NONE;
    log_name(r->l, name);
    log_warn(r->l->logger, "storage",
             "%s: the batch at offset %lld in %020lld.log has leader epoch %d, but was written "
             "with epoch %d; the epoch is corrected, and no record is lost. Check the disk",
             name, (long long)b->base_offset, (long long)s->base_offset, b->partition_leader_epoch,
             epoch);
    b->partition_leader_epoch = epoch;
    store_be32(bytes, (uint32_t)epoch);

    enum err e = file_write(f, s->size_bytes + AT_LEADER_EPOCH, bytes, sizeof bytes, &r->why);

    return e == ERR_NONE ? file_sync(f, &r->why) : e;
}

/* Accounts for the batches from `position` on until the first that does not fit, or the end.
 * ERR_CORRUPT: r->why says what ended them; s->size_bytes is where. */
static enum err walk(struct recovery *r, struct segment *s, struct file *f, uint64_t position,
                     struct walk *w)
{
    struct batch_reader reader;
    struct record_batch b;
    int32_t epoch = w->epochs ? r->epoch : INT32_MIN;
    int64_t last = -1;                          /* position of the batch just accounted for */
    bool left_gap = false, began_epoch = false; /* what it did that its successor may contradict */
    enum err e;

    w->doubtful = -1;
    w->unsynced = UINT64_MAX;
    r->why.text[0] = '\0';
    batch_reader_init(&reader, f, position, MIN(w->end, file_size(f)), r->buffer,
                      w->check_crc || w->check_times ? BATCH_READER_LARGE : BATCH_READER_SMALL);
    while ((e = next_batch(r, &reader, w, s->modified_ms, &b)) == ERR_NONE) {
        bool gap = b.base_offset != s->next_offset;

        e = correct_epoch(r, s, f, &b);
        if (e != ERR_NONE)
            return e;
        if (!fits(r, s, &b, w, epoch)) {
            /* A lost page may take the base offset alone of the first batch that was not synced.
             * That says nothing of the epoch before it, nor against the recovery point. */
            if ((began_epoch && b.partition_leader_epoch < epoch) ||
                (left_gap && gap && s->next_offset != r->recovery_point))
                w->doubtful = last;
            return ERR_CORRUPT;
        }
        e = store_when_large(r, s);
        if (e != ERR_NONE)
            return e;
        if (w->unsynced == UINT64_MAX && record_batch_last_offset(&b) >= r->recovery_point)
            w->unsynced = s->size_bytes;
        r->gaps = r->gaps || (gap && b.base_offset > r->touched_offset) ||
                  (b.record_count != b.last_offset_delta + 1 && b.base_offset >= r->touched_offset);
        last = (int64_t)s->size_bytes;
        left_gap = gap;
        began_epoch = epoch != INT32_MIN && b.partition_leader_epoch > epoch;
        epoch = b.partition_leader_epoch;
        if (w->epochs && epoch > leader_epochs_latest(&r->l->epochs))
            leader_epochs_assign(&r->l->epochs, epoch, b.base_offset);
        segment_account(s, &b, r->l->config->index_interval_bytes);
        if (w->epochs)
            r->epoch = epoch;
        if (w->check_crc)
            checked_add(&s->checked, s->size_bytes - (uint64_t)b.size_bytes, s->size_bytes,
                        s->next_offset);
    }
    return e == ERR_NOT_FOUND ? ERR_NONE : e;
}

static void restart(struct segment *s)
{
    s->size_bytes = 0;
    s->next_offset = s->base_offset;
    s->first_timestamp_ms = s->max_timestamp_ms = s->max_timestamp_offset = -1;
    s->bytes_since_index = 0;
    s->checked.count = 0;
}

static enum err first_timestamp(struct recovery *r, struct segment *s, struct file *f)
{
    struct batch_reader reader;
    struct record_batch b;

    batch_reader_init(&reader, f, 0, file_size(f), r->buffer, BATCH_READER_SMALL);

    enum err e = batch_reader_next(&reader, false, &b, &r->why);

    if (e == ERR_NONE)
        s->first_timestamp_ms = b.max_timestamp;
    if (e == ERR_NONE && b.base_offset > s->base_offset)
        (void)may_have_gaps(r); /* if Kafka's cleaner did that, later starts must know */
    return e == ERR_NOT_FOUND ? ERR_NONE : e;
}

/* Puts the segment where index entry `e` says, as if everything before had been accounted for. */
static void resume_at(struct segment *s, const struct index_entry *e, int64_t base_offset)
{
    s->size_bytes = (uint64_t)e->value;
    s->next_offset = base_offset;
    s->bytes_since_index = 0;
    if (s->times.stored_count > 0) {
        s->max_timestamp_ms = s->times.last.key;
        s->max_timestamp_offset = s->times.last.value;
    }
}

/* Finds the youngest index entry whose batch ends below `offset` and really stands there; the
 * indexes then end with it. False: begin at the front, with empty indexes. */
static enum err resume(struct recovery *r, struct segment *s, struct file *f, int64_t offset,
                       bool check_crc, bool *resumed)
{
    char path[LOG_PATH_MAX];
    struct batch_reader reader;
    struct record_batch b;
    struct index_entry at = {.key = -1};
    enum err e;

    *resumed = false;
    path_of(r, s->base_offset, ".index", path);
    e = index_cut(&s->offsets, r->l->env, path, offset - 1, &r->why);
    if (e != ERR_NONE)
        return e;
    if (s->offsets.stored_count > 0)
        at = s->offsets.last;
    path_of(r, s->base_offset, ".timeindex", path);
    e = index_cut(&s->times, r->l->env, path, at.key, &r->why);
    if (e != ERR_NONE || at.key < 0)
        return e;
    batch_reader_init(&reader, f, (uint64_t)at.value, file_size(f), r->buffer, BATCH_READER_LARGE);
    if (batch_reader_next(&reader, check_crc && !MUTANT(19), &b, &r->why) != ERR_NONE ||
        record_batch_last_offset(&b) != at.key || b.base_offset < s->base_offset)
        return ERR_NONE;
    *resumed = true;
    e = first_timestamp(r, s, f);
    resume_at(s, &at, b.base_offset);
    return e;
}

/* A time index that lacks its end looks like one whose records grew no younger: it tells of what
 * lies before its last entry, and no more. */
static int64_t end_of_times(const struct segment *s)
{
    return s->times.stored_count > 0 ? s->times.last.value + 1 : s->base_offset;
}

static enum err start_over(struct recovery *r, struct segment *s)
{
    enum err e = forget_index(r, s, &s->offsets, ".index");

    if (e == ERR_NONE)
        e = forget_index(r, s, &s->times, ".timeindex");
    restart(s);
    return e;
}

/* ---- a segment below the recovery point ---- */

/* Whether the last entry of the time index, from which the segment's greatest timestamp is known,
 * is about the batch that it names. */
static bool last_time_fits(struct recovery *r, const struct segment *s, struct file *f)
{
    struct segment_view v = {.base_offset = s->base_offset,
                             .next_offset = INT64_MAX,
                             .size_bytes = file_size(f),
                             .file = f};
    char path[LOG_PATH_MAX];
    struct batch_position at;
    struct errmsg why;

    path_of(r, s->base_offset, ".index", path);
    index_view_take(&s->offsets, &v.offsets);
    if (s->offsets.stored_count > 0 &&
        file_open(r->l->env, path, FILE_READ_ONLY, &v.offsets.file, &why) != ERR_NONE)
        v.offsets.stored_count = 0;

    const struct index_entry *t = &s->times.last;
    bool fits = segment_locate(&v, t->value, 0, &at) == ERR_NONE &&
                at.batch.base_offset <= t->value && at.batch.max_timestamp == t->key;

    index_view_drop(&v.offsets);
    return fits;
}

/* The room that a roll gave back is there again after a power failure, for nothing waits until that
 * is on the disk: zeros behind the last record, where the next segment goes on. Anything else that
 * ends the walk is corruption. */
static enum err drop_room(struct recovery *r, struct segment *s, struct file *f, int64_t next_base)
{
    struct errmsg why = r->why;
    bool zero = false;
    enum err e = ERR_NONE;

    if (s->next_offset == next_base)
        e = file_rest_is_zero(f, s->size_bytes, file_size(f), &zero);
    if (e == ERR_NONE && !zero)
        return found_corrupt(r, s, why.text);
    return e == ERR_NONE ? file_truncate(f, s->size_bytes, &r->why) : e;
}

static enum err recover_sealed(struct recovery *r, struct segment *s, struct file *f,
                               int64_t next_base)
{
    bool sound, resumed = false;
    enum err e = load_indexes(r, s, file_size(f), next_base, &sound);
    bool times_fit = e == ERR_NONE && sound && s->times.stored_count > 0 && last_time_fits(r, s, f);
    struct walk w = {
        .end = UINT64_MAX, .check_times = !times_fit || !r->indexes_synced, .next_base = INT64_MAX};

    if (times_fit)
        e = resume(r, s, f, r->indexes_synced ? INT64_MAX : end_of_times(s), false, &resumed);
    if (e == ERR_NONE && !resumed)
        e = start_over(r, s);
    if (e == ERR_NONE)
        e = walk(r, s, f, s->size_bytes, &w);
    if (e == ERR_CORRUPT)
        e = drop_room(r, s, f, next_base);
    if (e != ERR_NONE)
        return e;
    if (s->next_offset > next_base)
        return found_corrupt(r, s, "its offsets overlap the next segment");
    if (s->next_offset < next_base && !may_have_gaps(r))
        return found_corrupt(r, s, "records are missing at its end");
    segment_seal(s);
    return resumed && s->times.tail_count == 0 && s->offsets.tail_count == 0
               ? ERR_NONE
               : log_store_indexes(r->l, s, &r->why);
}

/* ---- the segment that holds the recovery point, and those above ---- */

/* What was cut is there, under its new name, whatever happens to the log from here on. */
static enum err sync_folder(struct recovery *r)
{
    char path[LOG_PATH_MAX];

    log_path(r->l, "", path);
    return dir_sync(r->l->env, path, &r->why);
}

static void note_cut(struct recovery *r, const char *name)
{
    r->cut = r->ended = true;
    r->l->was_cut = r->l->cut_kept = true;
    for (int i = 0; i < r->folder->cut_count; i++) {
        if (strcmp(r->folder->cuts[i], name) != 0)
            continue;
        free(r->folder->cuts[i]); /* the same once more */
        r->folder->cuts[i] = r->folder->cuts[--r->folder->cut_count];
        return;
    }
}

/* Whether the file holds the front of what lies behind `from`, or all of it: an earlier recovery
 * cut the same, and did not end. */
static bool holds_front_of(struct recovery *r, const char *path, struct file *f, uint64_t from)
{
    struct file *cut;
    struct errmsg ignored;
    size_t half = BATCH_READER_LARGE / 2, n = 0, m = 0;
    bool same = file_open(r->l->env, path, FILE_READ_ONLY, &cut, &ignored) == ERR_NONE;

    if (!same)
        return false;
    same = file_size(cut) <= file_size(f) - from;
    for (uint64_t at = 0; same && at < file_size(cut); at += n) {
        same = file_read(cut, at, r->buffer, half, &n) == ERR_NONE && n > 0 &&
               file_read(f, from + at, r->buffer + half, n, &m) == ERR_NONE && m == n &&
               memcmp(r->buffer, r->buffer + half, n) == 0;
    }
    file_unref(cut);
    return same;
}

/* The first name that an earlier recovery has not left something else under. `f` NULL: a whole
 * file. */
static void name_cut(struct recovery *r, const char *stem, struct file *f, uint64_t from,
                     char name[CUT_NAME_SIZE])
{
    for (int n = 1;; n++) {
        char path[LOG_PATH_MAX];
        bool taken = false;

        cut_name(stem, n, LOG_CUT_SUFFIX, name);
        for (int i = 0; i < r->folder->cut_count && !taken; i++)
            taken = strcmp(r->folder->cuts[i], name) == 0;
        log_path(r->l, name, path);
        if (!taken || (f != NULL && holds_front_of(r, path, f, from)))
            return;
    }
}

/* Keeps what lies behind the log's end beside it. */
static enum err keep_cut(struct recovery *r, const char *name, uint64_t from, struct file *f)
{
    char path[LOG_PATH_MAX];
    uint64_t size = file_size(f);
    struct file *cut = NULL;
    size_t n = 0;

    log_path(r->l, name, path);

    enum err e = file_open(r->l->env, path, FILE_CREATE | FILE_TRUNCATE, &cut, &r->why);

    for (uint64_t at = from; e == ERR_NONE && at < size; at += n) {
        e = file_read(f, at, r->buffer, (size_t)MIN(size - at, BATCH_READER_LARGE), &n);
        if (e == ERR_NONE && n == 0)
            break;
        if (e == ERR_NONE)
            e = file_write(cut, at - from, r->buffer, n, &r->why);
    }
    if (e == ERR_NONE)
        e = file_sync(cut, &r->why);
    if (cut != NULL)
        file_unref(cut);
    return e == ERR_NONE ? sync_folder(r) : e;
}

/* Whether a log that ends at `offset` lacks records that it had, and that were not deleted. */
static bool ends_early(const struct recovery *r, int64_t offset)
{
    return MAX(offset, r->start_offset) < r->tail.end_offset && !MUTANT(650);
}

/* S18. `what` may lie in r->why. */
static enum err found_damaged_tail(struct recovery *r, int64_t base, const char *what)
{
    struct errmsg why;

    errmsg_set(&why, "%020lld.log: %s; this is no torn write, as the log had reached offset %lld",
               (long long)base, what, (long long)r->tail.end_offset);
    r->why = why;
    r->l->has_damaged_tail = true;
    return ERR_CORRUPT;
}

/* The valid batches of the segment have ended. If only zeros follow in the whole log, there is
 * nothing to patch or to salvage, and the start reports the loss (L1). */
static bool is_damaged_tail(struct recovery *r, const struct segment *s, struct file *f,
                            int64_t next_base, bool is_rest_zero)
{
    const struct log_tail_break at = {f, s->size_bytes, s->base_offset, s->next_offset,
                                      next_base != INT64_MAX};

    if (r->tail.salvages || !ends_early(r, s->next_offset))
        return false;
    if (is_rest_zero)
        return r->tail.is_cache_kept && at.has_next_segment && s->next_offset < next_base &&
               !r->gaps;
    return r->tail.is_cache_kept || log_tail_is_damage(&at, r->buffer) || MUTANT(652);
}

/* S18. The log will end at `offset`, without the segments from `next_base` on. */
static enum err salvage_rest(struct recovery *r, int64_t offset, const char *cut_file,
                             int64_t next_base)
{
    const struct folder *f = r->folder;
    int first = 0;

    if (!r->tail.salvages || !ends_early(r, offset) || MUTANT(651))
        return ERR_NONE;
    while (first < f->segment_count && f->segments[first] < next_base)
        first++;

    const struct log_tail_rest rest = {offset, r->start_offset, cut_file, f->segments + first,
                                       f->segment_count - first};

    return log_tail_salvage(r->l, &r->tail, &rest, r->buffer, &r->why);
}

static enum err cut_tail(struct recovery *r, struct segment *s, struct file *f, int64_t next_base)
{
    char log[288], stem[64], name[CUT_NAME_SIZE];
    struct errmsg why = r->why;
    bool zero;
    enum err e = file_rest_is_zero(f, s->size_bytes, file_size(f), &zero);

    if (e != ERR_NONE)
        return e;
    if (is_damaged_tail(r, s, f, next_base, zero))
        return found_damaged_tail(r, s->base_offset, why.text);
    if (!zero) {
        (void)snprintf(stem, sizeof stem, "%020lld.%lld", (long long)s->base_offset,
                       (long long)s->next_offset);
        name_cut(r, stem, f, s->size_bytes, name);
        log_name(r->l, log);
        log_warn(r->l->logger, "storage",
                 "%s: %020lld.log is truncated to offset %lld: %s; the removed data is kept as %s "
                 "(%llu bytes) until this replica is in sync with another one",
                 log, (long long)s->base_offset, (long long)s->next_offset, why.text, name,
                 (unsigned long long)(file_size(f) - s->size_bytes));
        note_cut(r, name);
        e = keep_cut(r, name, s->size_bytes, f);
        if (e == ERR_NONE)
            e = salvage_rest(r, s->next_offset, name, next_base);
        /* It goes whole (begin_at); until then the next start must see why. */
        if (s->next_offset < r->start_offset)
            return e;
    }
    if (e == ERR_NONE)
        e = file_truncate(f, s->size_bytes, &r->why);
    return e == ERR_NONE && !zero ? file_sync(f, &r->why) : e;
}

static enum err recover_tail(struct recovery *r, struct segment *s, struct file *f,
                             int64_t next_base)
{
    bool sound, resumed = false;
    int64_t end = s->base_offset + INT32_MAX;
    int32_t epoch_before = r->epoch;
    struct walk w = {.end = UINT64_MAX,
                     .check_crc = true,
                     .epochs = true,
                     .next_base = next_base,
                     .dense = next_base == INT64_MAX};
    enum err e = load_indexes(r, s, file_size(f), end, &sound);

    if (e == ERR_NONE)
        e = resume(r, s, f, MIN(r->recovery_point, end_of_times(s)), true, &resumed);
    if (e == ERR_NONE && !resumed)
        e = start_over(r, s);
    if (e != ERR_NONE)
        return e;
    if (!r->scanned)
        leader_epochs_truncate_end(&r->l->epochs, s->next_offset);
    r->scanned = true;
    e = walk(r, s, f, s->size_bytes, &w);
    if (e == ERR_CORRUPT && w.doubtful >= 0) {
        /* Of two batches that contradict each other the first may be the one that lies. */
        struct errmsg why = r->why;

        w.end = (uint64_t)w.doubtful;
        leader_epochs_truncate_end(&r->l->epochs, s->base_offset);
        r->epoch = epoch_before;
        e = start_over(r, s);
        if (e == ERR_NONE)
            e = walk(r, s, f, 0, &w);
        if (e == ERR_NONE)
            e = ERR_CORRUPT;
        r->why = why;
    }
    if (e == ERR_CORRUPT) {
        /* Zeros below the recovery point are no preallocation: records were there. */
        if (s->next_offset < r->recovery_point)
            return found_corrupt(r, s, r->why.text);
        e = cut_tail(r, s, f, next_base);
    } else if (e == ERR_NONE) {
        /* Preallocation that does not show in the file's size outlives a crash, and the space
         * budget does not know of it. */
        e = file_trim(f, &r->why);
    }
    if (e != ERR_NONE)
        return e;
    /* The log's end was a batch's, gaps or not. */
    if (s->next_offset < MIN(r->recovery_point, next_base) &&
        (next_base == INT64_MAX || !may_have_gaps(r)))
        return found_corrupt(r, s, "records are missing at its end");
    s->dirty = s->next_offset > r->recovery_point;
    if (!s->dirty)
        return ERR_NONE;
    s->file = file_ref(f); /* stays open until it is synced */
    s->unwritten_bytes = s->size_bytes - MIN(w.unsynced, s->size_bytes);
    return log_doubt_resolve(r->l, s, w.unsynced, &r->why);
}

/* A segment behind the log's end. */
static enum err set_aside(struct recovery *r, int64_t base, const char *reason)
{
    char from[LOG_PATH_MAX], to[LOG_PATH_MAX], stem[SEGMENT_NAME_SIZE], name[CUT_NAME_SIZE];
    char log[288];
    struct file *f;
    uint64_t size = 0;

    path_of(r, base, ".log", from);
    segment_file_name(base, ".log", stem);
    name_cut(r, stem, NULL, 0, name);
    log_path(r->l, name, to);
    if (file_open(r->l->env, from, FILE_READ_ONLY, &f, &r->why) == ERR_NONE) {
        size = file_size(f);
        file_unref(f);
    }
    log_name(r->l, log);
    log_warn(r->l->logger, "storage",
             "%s: %020lld.log %s and is removed from the log; it is kept as %s (%llu bytes) until "
             "this replica is in sync with another one",
             log, (long long)base, reason, name, (unsigned long long)size);
    log_discard_file(r->l, base, ".index");
    log_discard_file(r->l, base, ".timeindex");
    log_discard_file(r->l, base, ".txnindex");
    log_discard_file(r->l, base, ".snapshot");
    note_cut(r, name);
    return disk_rename(r->l->env, from, to, &r->why);
}

/* The first segment that does not continue the log ends it. */
static enum err end_before(struct recovery *r, int64_t base, const char *reason)
{
    enum err e = ERR_NONE;

    if (!r->ended) {
        int64_t end = log_active(r->l)->next_offset;

        if (r->tail.is_cache_kept && ends_early(r, end))
            return found_damaged_tail(r, base, reason);
        e = salvage_rest(r, end, NULL, base);
    }
    return e == ERR_NONE ? set_aside(r, base, reason) : e;
}

static enum err recover_segment(struct recovery *r, int64_t base, int64_t next_base)
{
    struct log *l = r->l;
    char path[LOG_PATH_MAX];
    struct file *f;
    const struct segment *before = log_active(l);

    path_of(r, base, ".log", path);

    enum err e = file_open(l->env, path, 0, &f, &r->why);

    if (e != ERR_NONE)
        return e;

    struct segment *s = segment_new(l->env, base);

    s->modified_ms = env_unix_ms(l->env);
    if (before != NULL && before->next_offset > base) {
        errmsg_set(&r->why, "%020lld.log: the previous segment ends at offset %lld",
                   (long long)base, (long long)before->next_offset);
        e = ERR_CORRUPT;
    } else if (next_base <= r->recovery_point) {
        e = recover_sealed(r, s, f, next_base);
    } else {
        e = recover_tail(r, s, f, next_base);
    }
    file_unref(f);
    if (e != ERR_NONE) {
        segment_unref(s);
        return e;
    }
    log_push_segment(l, s);
    return ERR_NONE;
}

static bool kept_page_cache(struct log_dir *d)
{
    mutex_lock(&d->lock);
    bool kept = d->doubt.text[0] == '\0';

    mutex_unlock(&d->lock);
    return kept;
}

static bool was_adopted(const struct log_dir *d)
{
    char path[LOG_PATH_MAX];
    struct errmsg ignored;
    struct file *f;

    if (!log_dir_path(d, "fluxmq-adopted", path) ||
        file_open(d->env, path, FILE_READ_ONLY, &f, &ignored) != ERR_NONE)
        return false;
    file_unref(f);
    return true;
}

/* S7: our rolls begin at the log end offset, and our cleaner keeps the last batch of a segment. So
 * if Kafka did not leave the gap between two segments, a power failure took the records there. */
static bool is_gap_of_kafka(struct recovery *r, int64_t from, int64_t base)
{
    struct log_dir *d = r->l->dir;

    if (!may_have_gaps(r))
        return false;
    if (d->marker == MARKER_KAFKA || base <= MAX(r->recovery_point, r->gap_limit) || MUTANT(235))
        return true;
    if (r->gap_limit != GAP_LIMIT_UNKNOWN || r->folder->link)
        return false;
    /* An earlier release stored no limit. The gap is Kafka's if no power failure can explain it, or
     * if an adopted directory has no recovery point to tell Kafka's segments from ours. */
    if (d->clean || from < r->recovery_point)
        return true;
    return r->folder->gaps && (kept_page_cache(d) || (r->recovery_point == 0 && was_adopted(d)));
}

/* In the tail a gap between segments is an end like any other, and so is an overlap: of two
 * segments that hold the same offsets the one that continues what lies before is the log. NULL:
 * the segment continues it, or lies below the recovery point, where nothing is cut. */
static const char *misfit(struct recovery *r, int64_t base)
{
    const struct segment *last = log_active(r->l);

    if (r->ended)
        return "starts after the log end offset";
    if (last == NULL || base < r->recovery_point || last->next_offset == base)
        return NULL;
    if (last->next_offset > base)
        return "overlaps the previous segment";
    return is_gap_of_kafka(r, last->next_offset, base) ? NULL
                                                       : "leaves a gap after the previous segment";
}

/* A segment without records in the midst of others: all that its name says is said by them. */
static bool is_void(struct recovery *r, int64_t base)
{
    const struct segment *last = log_active(r->l);
    char path[LOG_PATH_MAX];
    struct file *f;

    if (last == NULL || last->next_offset <= base)
        return false;
    path_of(r, base, ".log", path);
    if (file_open(r->l->env, path, FILE_READ_ONLY, &f, &r->why) != ERR_NONE)
        return false;

    bool empty = file_size(f) == 0;

    file_unref(f);
    return empty;
}

static enum err recover_segments(struct recovery *r, const struct folder *f)
{
    enum err e = ERR_NONE;

    for (int i = 0; i < f->segment_count && e == ERR_NONE; i++) {
        int64_t base = f->segments[i];
        int64_t next = i + 1 < f->segment_count ? f->segments[i + 1] : INT64_MAX;
        const char *reason;

        if (is_void(r, base)) {
            e = log_remove_file(r->l, base, ".log", &r->why);
            continue;
        }
        r->indexes_synced = i + 2 < f->segment_count && f->segments[i + 2] <= r->recovery_point;
        reason = misfit(r, base);
        e = reason != NULL ? end_before(r, base, reason) : recover_segment(r, base, next);
        /* All but the last one are complete; the seal puts in what their time index lacks. */
        struct segment *s = log_active(r->l);

        if (e == ERR_NONE && s != NULL && !r->ended && i + 1 < f->segment_count && !s->sealed) {
            segment_seal(s);
            e = log_store_indexes(r->l, s, &r->why);
        }
        if (e == ERR_NONE)
            e = log_descriptors_limit_recovery(r->l, &r->why);
    }
    /* No segment at all: what was synced was there, under a name that was synced. */
    if (e == ERR_NONE && f->segment_count == 0 && r->recovery_point > 0) {
        errmsg_set(&r->why,
                   "there is no .log file, but the partition had records up to offset %lld",
                   (long long)r->recovery_point);
        e = ERR_CORRUPT;
    }
    return e == ERR_NONE && r->cut ? sync_folder(r) : e;
}

/* ---- epochs ---- */

static enum err read_epochs(struct recovery *r, bool *sound)
{
    char path[LOG_PATH_MAX];
    struct errmsg why;
    uint8_t *p;
    size_t size;

    log_path(r->l, "leader-epoch-checkpoint", path);

    enum err e = file_slurp(r->l->env, path, SMALL_FILE_BYTES_MAX, &p, &size, &why);

    *sound = false;
    if (e == ERR_NOT_FOUND)
        return ERR_NONE;
    if (e != ERR_NONE) {
        r->why = why;
        return e;
    }
    r->l->epochs_saved = true;
    *sound = leader_epochs_parse(p, size, &r->l->epochs, &why) == ERR_NONE;
    if (!*sound)
        leader_epochs_deinit(&r->l->epochs);
    free(p);
    return ERR_NONE;
}

/* ---- the whole ---- */

static void remove_leftovers(struct log *l, const struct folder *f)
{
    char path[LOG_PATH_MAX];
    struct errmsg why;

    for (int i = 0; i < f->leftover_count; i++) {
        log_path(l, f->leftovers[i], path);
        enum err e = disk_unlink(l->env, path, &why);

        if (e != ERR_NONE && e != ERR_NOT_FOUND)
            log_warn(l->logger, "storage", "%s", why.text);
    }
}

/* Deletion had gone further than what is left: the log is empty and begins where it was told. A
 * segment that stayed would be followed by a hole. */
static enum err begin_at(struct log *l, int64_t start_offset, struct errmsg *why)
{
    enum err e = ERR_NONE;

    for (int i = 0; i < l->segment_count; i++) {
        int64_t base = l->segments[i]->base_offset;

        segment_unref(l->segments[i]);
        if (e == ERR_NONE)
            e = log_remove_file(l, base, ".log", why);
        log_discard_file(l, base, ".index");
        log_discard_file(l, base, ".timeindex");
        log_discard_file(l, base, ".txnindex");
    }
    l->segment_count = 0;
    l->end_offset = start_offset;
    return e;
}

/* A start is written down when the segments below it have gone, everything up to it is synced, and,
 * where it lies within a segment, the epochs begin with it (S13). One that says more is wrong, and
 * hides nothing: it counts as none. */
static int64_t refuse_start(struct recovery *r, int64_t start_offset, int64_t first,
                            const char *what, int64_t limit)
{
    char name[288];

    log_name(r->l, name);
    log_warn(r->l->logger, "storage",
             "%s: the offset %lld in log-start-offset-checkpoint is ignored, because %s %lld; the "
             "log starts at offset %lld, so all its records stay readable",
             name, (long long)start_offset, what, (long long)limit, (long long)first);
    return 0;
}

static enum err set_numbers(struct recovery *r, int64_t start_offset)
{
    struct log *l = r->l;
    const struct segment *last = log_active(l);
    enum err e = ERR_NONE;
    int64_t first = l->segment_count > 0 ? l->segments[0]->base_offset : 0;

    if (last != NULL && !r->cut && !l->dir->adopted && start_offset > last->next_offset &&
        last->next_offset > first)
        start_offset = refuse_start(r, start_offset, first, "it is above the log end offset",
                                    last->next_offset);

    l->end_offset = last != NULL ? last->next_offset : MAX(start_offset, first);
    l->start_offset = MAX(start_offset, first);
    if (l->start_offset > l->end_offset)
        e = begin_at(l, l->start_offset, &r->why);
    l->settled_start =
        l->dir->adopted && l->segment_count > 1 && l->segments[1]->base_offset <= l->start_offset
            ? first
            : l->start_offset;
    /* The names before the first segment may be gone from the page cache alone: a power failure
     * would bring them back, with what was never synced of them. */
    l->settled_start = MIN(l->settled_start, start_offset);
    l->kept_start = l->settled_start;
    l->recovery_point = MAX(MIN(r->recovery_point, l->end_offset), l->start_offset);
    leader_epochs_truncate_end(&l->epochs, l->end_offset);
    leader_epochs_truncate_start(&l->epochs, l->start_offset);
    /* Without a batch that carries its epoch nothing says that the file is not older than the log:
     * to claim the wrong one would be to have parted from a leader that one agrees with. */
    if (l->start_offset == l->end_offset && l->epochs.count > 0) {
        l->epochs.count = 0;
        l->epochs.dirty = true;
    }
    /* The name of an empty last segment may be in the page cache alone: what will be written to it
     * would go with that name. */
    if (log_active(l) != NULL && log_active(l)->base_offset >= l->recovery_point)
        l->directory_dirty = true;
    if (l->recovery_point < l->end_offset || r->ended || l->settled_start < l->start_offset) {
        log_mark_dirty_again(l);
        l->directory_dirty = true;
        mutex_lock(&l->lock);
        log_touch(l);
        log_unlock(l);
    }
    return e;
}

static enum err recover_epochs(struct recovery *r)
{
    struct replay p = {.l = r->l, .epochs = true, .until = INT64_MAX};
    enum err e = log_replay(&p, &r->why);

    if (e == ERR_NONE) {
        leader_epochs_deinit(&r->l->epochs);
        r->l->epochs = p.found;
        r->l->epochs.dirty = p.found.count > 0;
    } else {
        leader_epochs_deinit(&p.found);
    }
    return e;
}

/* S13 stores the epochs before the log start offset, so a crash can leave records below the first
 * stored epoch. If those records are damaged, their first reader reports it (S12). */
static void recover_earlier_epochs(struct log *l)
{
    struct leader_epochs *stored = &l->epochs;
    struct replay p = {.l = l,
                       .epochs = true,
                       .from = l->start_offset,
                       .until = stored->count > 0 ? stored->v[0].start_offset : INT64_MAX};
    struct errmsg ignored;

    if (MIN(p.until, l->end_offset) > p.from && log_replay(&p, &ignored) == ERR_NONE &&
        p.found.count > 0) {
        for (int32_t i = 0; i < stored->count; i++)
            leader_epochs_assign(&p.found, stored->v[i].epoch, stored->v[i].start_offset);
        leader_epochs_truncate_start(&p.found, l->start_offset);
        leader_epochs_deinit(stored);
        *stored = p.found;
    } else {
        leader_epochs_deinit(&p.found);
    }
}

/* The first offset in [from, to) of which an index is there and no segment; -1: none. */
static int64_t first_orphan(const struct folder *f, int64_t from, int64_t to)
{
    int64_t found = -1, offset;

    for (int i = 0; i < f->leftover_count; i++) {
        if ((segment_name_offset(f->leftovers[i], ".index", &offset) ||
             segment_name_offset(f->leftovers[i], ".timeindex", &offset)) &&
            offset >= from && offset < to && (found < 0 || offset < found))
            found = offset;
    }
    return found;
}

/* The first offset >= the log's end at which a segment must have begun, for its index or the
 * snapshot of its roll are there; -1: none. (A clean stop leaves a snapshot at its end too, but
 * then everything before it is synced.) */
static int64_t missing_segment(const struct recovery *r, const struct folder *f)
{
    int64_t end = log_end_offset(r->l), found = first_orphan(f, end, INT64_MAX);

    for (int i = 0; i < f->snapshot_count; i++) {
        int64_t offset = f->snapshots[i];

        if (offset >= end && offset > r->recovery_point && !folder_has_segment(f, offset) &&
            (found < 0 || offset < found))
            found = offset;
    }
    return found;
}

/* Nothing synced is missing, and a log that ends where a segment does is whole: but what is known
 * to have been there is not lost without a word. */
static void tell_missing_segment(struct recovery *r, const struct folder *f)
{
    int64_t missing = r->cut ? -1 : missing_segment(r, f);
    char name[288];

    if (missing < 0)
        return;
    log_name(r->l, name);
    log_warn(r->l->logger, "storage",
             "%s ends at offset %lld: segment %020lld has index files but no .log file; its "
             "records had not been synced and are lost",
             name, (long long)log_end_offset(r->l), (long long)missing);
}

/* Deletion takes a segment before its indexes, and both before the start is written down: nothing
 * tells a crash in that moment from a first segment that was lost. */
static void tell_missing_front(struct recovery *r, const struct folder *f)
{
    int64_t start = log_start_offset(r->l);
    int64_t missing = start > r->start_offset ? first_orphan(f, 0, start) : -1;
    char name[288];

    if (missing < 0)
        return;
    log_name(r->l, name);
    log_warn(r->l->logger, "storage",
             "%s begins at offset %lld, not %lld: segment %020lld has index files but no .log "
             "file; either it was being deleted when the node stopped, or it is lost",
             name, (long long)start, (long long)r->start_offset, (long long)missing);
}

/* The start, unless something contradicts it. */
static int64_t check_start(struct recovery *r, const struct folder *f, int64_t start_offset,
                           bool epochs_sound)
{
    const struct leader_epochs *epochs = &r->l->epochs;

    if (r->l->dir->adopted || f->segment_count == 0 || start_offset <= f->segments[0])
        return start_offset;
    /* At it, it may have been written down as the log's end, before the roll. */
    if (f->segment_count > 1 && f->segments[1] < start_offset)
        return refuse_start(r, start_offset, f->segments[0],
                            "it is above the second segment's base offset", f->segments[1]);
    if (!r->l->epochs_saved)
        return refuse_start(r, start_offset, f->segments[0],
                            "no leader-epoch-checkpoint confirms a start above offset",
                            f->segments[0]);
    if (epochs_sound && epochs->count > 0 && epochs->v[0].start_offset < start_offset)
        return refuse_start(r, start_offset, f->segments[0],
                            "leader-epoch-checkpoint starts at the lower offset",
                            epochs->v[0].start_offset);
    return start_offset;
}

static enum err recover(struct recovery *r, const struct folder *f, int64_t start_offset)
{
    bool epochs_sound;
    enum err e = read_epochs(r, &epochs_sound);

    if (e == ERR_NONE)
        start_offset = check_start(r, f, start_offset, epochs_sound);
    /* One that the start has overtaken says nothing of what is left: nothing has to be there. */
    if (r->recovery_point <= start_offset)
        r->recovery_point = 0;
    r->start_offset = start_offset;
    if (e == ERR_NONE)
        e = recover_segments(r, f);
    if (e != ERR_NONE)
        return e;
    if (!epochs_sound && r->l->segment_count > 0)
        e = recover_epochs(r);
    if (e == ERR_NONE)
        e = set_numbers(r, start_offset);
    if (e != ERR_NONE)
        return e;
    if (epochs_sound)
        recover_earlier_epochs(r->l);
    tell_missing_front(r, f);
    tell_missing_segment(r, f);
    e = log_recover_producers(r->l, &r->why);
    r->l->snapshot_gone = true; /* the life before may have removed one */
    return e;
}

/* An offline log still says where it began and how far it was known to reach. */
static void numbers_of_offline(struct log *l, int64_t recovery_point, int64_t start_offset)
{
    l->start_offset = l->settled_start = l->kept_start = start_offset;
    l->end_offset = MAX(recovery_point, l->start_offset);
    l->recovery_point = l->end_offset;
    for (int i = 0; i < l->segment_count; i++)
        l->segments[i]->dirty = l->segments[i]->index_dirty = false;
}

/* What needs no sync needs no descriptor: the first reader opens it again. */
static void close_files(struct log *l)
{
    for (int i = 0; i < l->segment_count; i++) {
        struct segment *s = l->segments[i];
        struct file **places[3] = {&s->file, &s->offsets.file, &s->times.file};

        for (int k = s->dirty || s->index_dirty ? 3 : 0; k < 3; k++) {
            if (*places[k] != NULL)
                file_unref(*places[k]);
            *places[k] = NULL;
        }
    }
}

/* Completes or rolls back what a cleaner left unfinished, and then lists the directory. */
static enum err read_folder(struct log *l, struct folder *f, struct errmsg *why)
{
    struct swap_files swaps;
    enum err e = folder_read(l->env, log_folder(l).text, f, why);

    if (e != ERR_NONE || !f->swaps)
        return e;
    folder_deinit(f);
    e = swap_files_read(l->env, log_folder(l).text, &swaps, why);
    for (int i = 0; e == ERR_NONE && i < swaps.committed_count; i++) {
        const struct swap_segment *s = &swaps.committed[i];

        if (s->damage.text[0] != '\0') {
            errmsg_set(why, "%020lld.log" SUFFIX_SWAP ": %s", (long long)s->base_offset,
                       s->damage.text);
            e = ERR_CORRUPT;
        } else {
            log_info(l->logger, "storage",
                     "%s: completing the interrupted compaction of offsets %lld to %lld",
                     log_folder(l).text, (long long)s->base_offset, (long long)s->next_offset - 1);
        }
    }
    if (e == ERR_NONE)
        e = swap_files_finish(l->env, log_folder(l).text, &swaps, why);
    swap_files_deinit(&swaps);
    return e == ERR_NONE ? folder_read(l->env, log_folder(l).text, f, why) : e;
}

/* Recovers the log, and brings fluxmq-cleaned into line with what was found. */
static enum err recover_cleaned(struct recovery *r, const struct folder *f, int64_t start_offset)
{
    struct log *l = r->l;
    enum err e = log_load_cleaned(l, &r->why);
    bool is_damaged = e == ERR_CORRUPT;
    struct cleaned_state state = log_cleaned_state(l);

    if (is_damaged)
        log_warn(l->logger, "storage", "%s; the log will be compacted again from its start",
                 r->why.text);
    else if (e != ERR_NONE)
        return e;
    r->touched_offset = is_damaged ? INT64_MAX : state.touched_offset;
    e = recover(r, f, start_offset);
    if (e != ERR_NONE)
        return e;
    if (is_damaged) {
        state.touched_offset = log_end_offset(l);
        return log_store_cleaned(l, &state, &r->why);
    }
    /* If Kafka has had the directory since, it may have truncated the log and appended to it. */
    return log_lower_cleaned(l, l->dir->marker == MARKER_KAFKA ? 0 : log_end_offset(l), &r->why);
}

/* The image brings the epoch again, and the next append replaces a damaged file. */
static enum err recover_link(struct recovery *r)
{
    enum err e = log_load_link(r->l, &r->why);

    if (e != ERR_CORRUPT)
        return e;
    log_warn(r->l->logger, "storage",
             "%s; the log may remember producers of the cluster that it was copied from. If the "
             "partition has another replica in sync, stop the node and remove this directory",
             r->why.text);
    r->why.text[0] = '\0';
    return ERR_NONE;
}

/* Later starts have no marker of Kafka, and may have no recovery point either. */
static enum err store_gap_limit(struct recovery *r)
{
    struct log *l = r->l;
    int64_t limit = log_gap_limit(l);
    bool is_needed = l->gaps || limit > 0 || (r->gaps && l->dir->marker == MARKER_KAFKA);

    if (!is_needed || (limit <= r->gap_limit && r->gap_limit <= log_end_offset(l)))
        return ERR_NONE;

    enum err e = gaps_state_write(l->env, log_folder(l).text, limit, &r->why);

    if (e == ERR_NO_SPACE && l->gaps && r->gap_limit == GAP_LIMIT_UNKNOWN)
        return ERR_NONE; /* the file of the earlier release still serves */
    l->gaps = true;
    return e;
}

/* If Kafka has had the directory since, published-offsets is about another log. */
static struct log_tail tail_at_start(const struct log *l)
{
    struct log_dir *d = l->dir;
    const struct published_entry *e =
        published_find(d->before.v, d->before.count, &l->id.topic_id, l->id.partition);

    if (e == NULL || d->marker == MARKER_KAFKA || d->adopted)
        return (struct log_tail){.end_offset = 0};
    return (struct log_tail){
        .end_offset = e->end_offset, .stamp = e->stamp, .is_cache_kept = kept_page_cache(d)};
}

void log_recover(struct log *l, int64_t recovery_point, int64_t start_offset,
                 const struct log_tail *tail)
{
    struct recovery r = {.l = l,
                         .epoch = INT32_MIN,
                         .recovery_point = recovery_point,
                         .gap_limit = GAP_LIMIT_UNKNOWN};
    char path[LOG_PATH_MAX];
    int64_t durable_end = 0;
    struct folder f;

    r.tail = tail != NULL ? *tail : tail_at_start(l);
    l->phase = LOG_PHASE_RECOVERING;
    log_path(l, "", path);

    enum err e = read_folder(l, &f, &r.why);

    if (e == ERR_NONE) {
        r.buffer = xmalloc(BATCH_READER_LARGE);
        r.folder = &f;
        l->cut_kept = f.cut_count > 0;
        l->has_manifest = f.manifest;
        l->has_lost_start = f.lost;
        l->gaps = r.gaps = f.gaps;
        if (f.links)
            atomic_store(&l->dir->shared->spans_file_systems, true);
        remove_leftovers(l, &f);
        e = log_journal_replay(l, &f, recovery_point > start_offset ? recovery_point : 0,
                               &durable_end, &r.why);
        if (e == ERR_NONE && f.link)
            e = recover_link(&r);
        if (e == ERR_NONE && f.gaps)
            e = gaps_state_read(l->env, log_folder(l).text, &r.gap_limit, &r.why);
        if (e == ERR_NONE)
            e = recover_cleaned(&r, &f, start_offset);
        if (e == ERR_NONE)
            e = store_gap_limit(&r);
        if (e == ERR_NONE)
            log_journal_check_end(l, durable_end);
        free(r.buffer);
    }
    if (e != ERR_NONE) {
        if (r.why.text[0] == '\0')
            errmsg_set(&r.why, "%s: cannot be read", path);
        atomic_store(&l->is_damaged, e == ERR_CORRUPT);
        l->found_offline = true;
        if (l->has_damaged_tail)
            log_set_offline(l,
                            "%s. The node patches the log from the other replicas, or else "
                            "truncates it and salvages the rest",
                            r.why.text);
        else if (e == ERR_CORRUPT)
            log_set_offline(
                l,
                "%s. Stop the node, then put the right files back or run `fluxmq repair "
                "%s`",
                r.why.text, l->dir->path);
        else
            log_set_offline(l, "%s", r.why.text);
        if (e == ERR_IO)
            log_dir_doubt(l->dir, "%s", r.why.text);
        log_doubt_all(l->dir);
        numbers_of_offline(l, recovery_point, start_offset);
    }
    close_files(l);
    mutex_lock(&l->lock);
    l->phase = LOG_PHASE_SERVING;
    log_unlock(l);
    if (r.cut) {
        l->older_cuts = f.cuts;
        l->older_cut_count = f.cut_count;
        f.cuts = NULL;
        f.cut_count = 0;
    }
    folder_deinit(&f);
}
