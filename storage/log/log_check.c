/* Nothing is served that this process does not know: bytes below the recovery point, and all bytes
 * after a clean stop, were written by an earlier life, and a disk may have changed them since. Each
 * is checked when a reader first asks for it. A disk may also change what this process has written
 * or checked, so each load checks its range again (trusted_ranges.h).
 *
 * A check goes from one place whose offset is known by two witnesses to another: the front of the
 * segment, a batch whose index entry names its last offset, the end of a range that was checked,
 * the segment's end. Base offsets and leader epochs lie outside a batch's CRC; between two such
 * places one that lies contradicts a neighbour. What contradicts an index entry may be the entry's
 * fault: then the whole segment is walked from its front, and either the log is corrupt or the
 * indexes are made anew.
 */
#include "storage/log/log_check.h"

#include <stdlib.h>
#include <string.h>

#include "protocol/base/mutant.h"
#include "storage/log/log_internal.h"
#include "storage/log/log_locks.h"
#include "storage/log/log_stamp.h"

/* Who reads on finds this much checked ahead of need: one visit to the pool for several reads. */
#define CHECK_AHEAD_BYTES ((uint64_t)4 << 20)

/* What is known of the batches before the next one. */
struct check {
    struct log_dir *dir;
    const struct segment_view *view;
    struct batch_reader reader;
    int64_t next_offset;
    int32_t epoch, epoch_max; /* epoch_max -1: nothing is known of epochs */
    uint64_t stamp;
    int64_t stamp_end_offset;
};

static enum err contradiction(struct errmsg *why, uint64_t position, const char *what,
                              int64_t found, int64_t expected)
{
    errmsg_set(why, "position %llu: found %s %lld, expected %lld", (unsigned long long)position,
               what, (long long)found, (long long)expected);
    return ERR_CORRUPT;
}

/* The next batch, its bytes and everything that its neighbours say about it. ERR_NOT_FOUND: the
 * end, where the offset is the right one. */
static enum err check_next(struct check *c, struct record_batch *b, struct errmsg *why)
{
    uint64_t position = c->reader.position;
    /* A whole segment takes longer than a disk may. */
    int slot = batch_reader_has_next_buffered(&c->reader) ? -1 : log_dir_io_begin(c->dir);
    enum err e = batch_reader_next(&c->reader, true, b, why);

    log_dir_io_end(c->dir, slot);
    if (e == ERR_NOT_FOUND && c->next_offset != c->view->next_offset)
        return contradiction(why, position, "the segment's end at offset", c->next_offset,
                             c->view->next_offset);
    if (e != ERR_NONE)
        return e;
    if (b->base_offset < c->next_offset)
        return contradiction(why, position, "base offset", b->base_offset, c->next_offset);
    if (record_batch_last_offset(b) >= c->view->next_offset)
        return contradiction(why, position, "last offset", record_batch_last_offset(b),
                             c->view->next_offset - 1);
    if (b->partition_leader_epoch < c->epoch)
        return contradiction(why, position, "leader epoch", b->partition_leader_epoch, c->epoch);
    if (c->epoch_max >= 0 && b->partition_leader_epoch > c->epoch_max)
        return contradiction(why, position, "leader epoch", b->partition_leader_epoch,
                             c->epoch_max);

    int32_t stamped = log_stamp_epoch(c->stamp, c->stamp_end_offset, b);

    if (b->partition_leader_epoch != stamped)
        return contradiction(why, position, "leader epoch", b->partition_leader_epoch, stamped);
    c->next_offset = record_batch_last_offset(b) + 1;
    c->epoch = b->partition_leader_epoch;
    return ERR_NONE;
}

static void check_init(struct check *c, struct log *l, const struct segment_view *v,
                       uint64_t position, uint8_t *buffer)
{
    *c =
        (struct check){.dir = l->dir, .view = v, .next_offset = v->base_offset, .epoch = INT32_MIN};
    c->epoch_max = log_latest_epoch(l);
    mutex_lock(&l->lock);
    c->stamp = l->stamp;
    c->stamp_end_offset = l->reached;
    log_unlock(l);
    batch_reader_init(&c->reader, v->file, position, v->size_bytes, buffer, BATCH_READER_LARGE);
}

static void note_checked(struct log *l, struct segment *s, uint64_t from, const struct check *c)
{
    mutex_lock(&l->lock);
    checked_add(&s->checked, from, c->reader.position, c->next_offset);
    trusted_ranges_add(&s->trusted, from, c->reader.position);
    log_unlock(l);
}

/* ---- a piece ---- */

struct piece {
    uint64_t from, to; /* the walk widens it to its anchors */
    bool is_again;     /* it skips nothing that was checked before */
    struct check check;
    struct record_batch first, last; /* ptr is not valid; size_bytes 0: the piece is empty */
};

/* Where a check of [from, ...) begins; *key is the last offset that the batch there must have, -1
 * when nothing is said of it. */
static uint64_t begin_check(struct log *l, struct segment *s, struct piece *p,
                            struct index_cursor *index, int64_t *key)
{
    struct check *c = &p->check;
    uint64_t from = p->from;
    const struct index_entry *e;
    struct index_entry before;
    uint64_t begin = 0;

    *key = -1;
    mutex_lock(&l->lock);
    const struct checked_range *r = checked_at(&s->checked, from);

    if (r != NULL && !p->is_again) {
        begin = r->to;
        c->next_offset = r->next_offset;
    }
    log_unlock(l);
    if (begin == 0 && index_floor_value(&c->view->offsets, (int64_t)from, &before)) {
        begin = (uint64_t)before.value;
        *key = before.key;
    }
    index_cursor_init(index, &c->view->offsets, (int64_t)begin);
    if (*key >= 0 && index_cursor_peek(index, &e) && e != NULL)
        index->next++; /* the one that is looked at as *key */
    return begin;
}

/* The index against the batch at `position`. *anchored: they agree about it. */
static enum err check_entry(struct index_cursor *index, uint64_t position,
                            const struct record_batch *b, bool *anchored, struct errmsg *why)
{
    const struct index_entry *e;

    *anchored = false;
    if (!index_cursor_peek(index, &e))
        return ERR_CORRUPT;
    if (e == NULL || (uint64_t)e->value > position)
        return ERR_NONE;
    if ((uint64_t)e->value < position || e->key != record_batch_last_offset(b))
        return contradiction(why, position, "last offset", record_batch_last_offset(b), e->key);
    index->next++;
    *anchored = true;
    return ERR_NONE;
}

static enum err walk_piece(struct log *l, struct segment *s, const struct segment_view *v,
                           struct piece *p, struct errmsg *why)
{
    uint8_t *buffer = xmalloc(BATCH_READER_LARGE);
    struct index_cursor index;
    struct record_batch b;
    struct check *c = &p->check;
    bool anchored = true;
    int64_t key;
    enum err e = ERR_NONE;

    check_init(c, l, v, 0, buffer);
    c->reader.position = p->from = begin_check(l, s, p, &index, &key);
    c->reader.wanted_end = p->to;
    while (e == ERR_NONE && (c->reader.position < p->to || !anchored)) {
        uint64_t position = c->reader.position;

        e = check_next(c, &b, why);
        if (e != ERR_NONE)
            break;
        if (key >= 0 && record_batch_last_offset(&b) != key)
            e = contradiction(why, position, "last offset", record_batch_last_offset(&b), key);
        else if (key < 0)
            e = check_entry(&index, position, &b, &anchored, why);
        key = -1;
        if (position == p->from)
            p->first = b;
        p->last = b;
    }
    p->to = c->reader.position;
    free(buffer);
    return e == ERR_NOT_FOUND ? ERR_NONE : e;
}

static bool has_unexpected_epoch(const struct log *l, const struct record_batch *b)
{
    int32_t expected = b->size_bytes > 0 ? log_leader_epoch_at(l, record_batch_last_offset(b)) : -1;

    return expected >= 0 && expected != b->partition_leader_epoch && !MUTANT(963);
}

/* Checks [from, to), as far as the next anchor. The index confirms the offsets at both ends, but
 * not the leader epochs. If the epoch cache disagrees with those, the neighbours decide. */
static enum err check_piece(struct log *l, struct segment *s, const struct segment_view *v,
                            struct piece p, struct errmsg *why)
{
    enum err e = walk_piece(l, s, v, &p, why);

    if (e == ERR_NONE && (has_unexpected_epoch(l, &p.first) || has_unexpected_epoch(l, &p.last))) {
        p = (struct piece){.from = p.from - (p.from > 0), .to = p.to + 1, .is_again = true};
        e = walk_piece(l, s, v, &p, why);
    }
    if (e == ERR_NONE)
        note_checked(l, s, p.from, &p.check);
    return e;
}

/* ---- the whole segment ---- */

/* All of it from the front; with `fresh` its indexes are made there. */
static enum err walk_whole(struct log *l, struct segment *s, const struct segment_view *v,
                           struct segment *fresh, struct errmsg *why)
{
    uint8_t *buffer = xmalloc(BATCH_READER_LARGE);
    struct record_batch b;
    struct check c;
    enum err e;

    mutex_lock(&l->lock);
    int64_t interval = l->config->index_interval_bytes;

    log_unlock(l);
    check_init(&c, l, v, 0, buffer);
    while ((e = check_next(&c, &b, why)) == ERR_NONE) {
        if (fresh == NULL)
            continue;
        if (fresh->offsets.tail_count >= INDEX_TAIL_ENTRIES_MAX ||
            fresh->times.tail_count >= INDEX_TAIL_ENTRIES_MAX)
            e = log_store_indexes(l, fresh, why);
        if (e != ERR_NONE)
            break;
        segment_account(fresh, &b, interval);
    }
    free(buffer);
    if (e != ERR_NOT_FOUND)
        return e;
    note_checked(l, s, 0, &c);
    return ERR_NONE;
}

enum err log_check_whole(struct log *l, struct segment *s, const struct segment_view *v,
                         struct errmsg *why)
{
    struct errmsg what = {""};

    mutex_lock(&l->lock);
    bool known = checked_covers(&s->checked, 0, v->size_bytes);

    log_unlock(l);

    enum err e = known ? ERR_NONE : walk_whole(l, s, v, NULL, &what);

    if (e == ERR_CORRUPT)
        errmsg_set(why, "%020lld.log: %s", (long long)v->base_offset, what.text);
    return e;
}

/* The segment takes the indexes that were made beside it; nothing is appended meanwhile. */
static void take_indexes(struct log *l, struct segment *s, struct segment *fresh)
{
    mutex_lock(&l->lock);
    index_deinit(&s->offsets);
    index_deinit(&s->times);
    s->offsets = fresh->offsets;
    s->times = fresh->times;
    s->bytes_since_index = fresh->bytes_since_index;
    s->max_timestamp_ms = fresh->max_timestamp_ms;
    s->max_timestamp_offset = fresh->max_timestamp_offset;
    s->index_dirty = s->index_dirty || fresh->index_dirty;
    s->index_checked = true;
    l->directory_dirty = true;
    log_mark_dirty(l);
    log_unlock(l);
    index_init(&fresh->offsets, INDEX_OFFSETS, s->base_offset);
    index_init(&fresh->times, INDEX_TIMES, s->base_offset);
}

static enum err rebuild_indexes(struct log *l, struct segment *s, struct errmsg *why)
{
    struct segment *fresh = segment_new(l->env, s->base_offset);
    struct segment_view v;
    char name[288];
    enum err e = log_view_segment(l, s, &v, why);

    if (e == ERR_NONE) {
        log_discard_file(l, s->base_offset, ".index");
        log_discard_file(l, s->base_offset, ".timeindex");
        e = walk_whole(l, s, &v, fresh, why);
        if (e == ERR_NONE && s->sealed)
            segment_seal(fresh);
        if (e == ERR_NONE)
            e = log_store_indexes(l, fresh, why);
        segment_view_drop(&v);
    }
    if (e == ERR_NONE) {
        take_indexes(l, s, fresh);
        log_name(l, name);
        log_warn(l->logger, "storage",
                 "%s: the indexes of %020lld.log did not match its records and were rebuilt", name,
                 (long long)s->base_offset);
    }
    segment_unref(fresh);
    return e;
}

/* Whether the segment is still one of the log's. */
static bool is_there(const struct log *l, const struct segment *s) REQUIRES(l->lock)
{
    for (int i = 0; i < l->segment_count; i++) {
        if (l->segments[i] == s)
            return true;
    }
    return false;
}

enum err log_judge(struct log *l, struct segment *s, struct errmsg *why)
{
    struct errmsg what = {""};
    enum err e = ERR_AGAIN;

    log_lock_files(l);
    log_lock_between_writes(l);
    bool there = is_there(l, s) && !l->closed && !l->stopping;

    l->gate = there ? LOG_GATE_CLOSED : LOG_GATE_OPEN;
    log_unlock(l);
    if (there) {
        e = rebuild_indexes(l, s, &what);
        mutex_lock(&l->lock);
        l->gate = LOG_GATE_OPEN;
        log_unlock(l);
    }
    log_unlock_files(l);
    if (e == ERR_CORRUPT)
        errmsg_set(why, "%020lld.log: %s", (long long)s->base_offset, what.text);
    else if (e != ERR_NONE)
        *why = what;
    return e == ERR_NONE ? ERR_AGAIN : e;
}

/* ---- what readers on the pool call ---- */

/* ERR_AGAIN: appended to in this moment. */
static enum err look_at_indexes(struct log *l, struct segment *s, const struct segment_view *v)
{
    mutex_lock(&l->lock);
    bool known = s->index_checked;
    struct index_entry offset = s->offsets.last, time = s->times.last;
    bool same = index_count(&s->offsets) == index_view_count(&v->offsets) &&
                index_count(&s->times) == index_view_count(&v->times);

    log_unlock(l);
    if (known)
        return ERR_NONE;
    if (!same)
        return ERR_AGAIN;

    int slot = log_dir_io_begin(l->dir);
    bool sound = index_check(&v->offsets, &offset, v->next_offset, v->size_bytes) &&
                 index_check(&v->times, &time, v->next_offset, v->size_bytes);

    log_dir_io_end(l->dir, slot);
    if (!sound)
        return ERR_CORRUPT;
    mutex_lock(&l->lock);
    s->index_checked = true;
    log_unlock(l);
    return ERR_NONE;
}

enum err log_check_indexes(struct log *l, struct segment *s, const struct segment_view *v,
                           struct errmsg *why)
{
    enum err e = look_at_indexes(l, s, v);

    return e == ERR_CORRUPT ? log_judge(l, s, why) : e;
}

bool log_check_end(struct log *l, struct segment *s, const struct segment_view *v, int64_t offset)
{
    struct index_entry before;
    struct errmsg ignored;

    if (look_at_indexes(l, s, v) != ERR_NONE)
        return false;

    uint64_t from = index_floor_key(&v->offsets, offset, &before) ? (uint64_t)before.value : 0;

    mutex_lock(&l->lock);
    bool known = checked_covers(&s->checked, from, v->size_bytes);

    log_unlock(l);
    return known || check_piece(l, s, v, (struct piece){.from = from, .to = v->size_bytes},
                                &ignored) == ERR_NONE;
}

static enum err check_range(struct log *l, struct segment *s, const struct segment_view *v,
                            struct piece p, struct errmsg *why)
{
    struct errmsg what = {""};

    p.to = MIN(p.to, v->size_bytes);
    mutex_lock(&l->lock);
    bool known = checked_covers(&s->checked, p.from, p.to);
    bool goes_on = checked_at(&s->checked, p.from) != NULL || p.from == 0;

    log_unlock(l);
    if (known && !p.is_again)
        return ERR_NONE;
    if (!known && goes_on)
        p.to = MIN(p.to + CHECK_AHEAD_BYTES, v->size_bytes);

    enum err e = check_piece(l, s, v, p, &what);

    if (e == ERR_CORRUPT)
        return log_judge(l, s, why);
    if (e != ERR_NONE && why->text[0] == '\0')
        errmsg_set(why, "%020lld.log: cannot be read", (long long)v->base_offset);
    return e;
}

enum err log_check(struct log *l, struct segment *s, const struct segment_view *v, uint64_t from,
                   uint64_t to, struct errmsg *why)
{
    return check_range(l, s, v, (struct piece){.from = from, .to = to}, why);
}

/* A read of [from, to) makes the kernel read ahead, and trusted bytes that were evicted would then
 * look as if they had stayed. If trusted bytes need a load at all, an eviction is likely. */
static void distrust_read_ahead(struct log *l, struct segment *s, const struct segment_view *v,
                                uint64_t from, uint64_t to)
{
    mutex_lock(&l->lock);
    bool was_trusted = trusted_ranges_cover(&s->trusted, from, to);
    uint64_t next = trusted_ranges_next(&s->trusted, to);
    uint64_t end = trusted_ranges_end(&s->trusted, next);

    log_unlock(l);
    end = MIN(end, MIN(to + TRUSTED_READ_AHEAD_BYTES, v->size_bytes));
    if (next >= end || MUTANT(964) ||
        (!was_trusted && file_resident(v->file, next, (size_t)(end - next))))
        return;
    mutex_lock(&l->lock);
    segment_distrust(s, to, to);
    log_unlock(l);
}

enum err log_check_again(struct log *l, struct segment *s, const struct segment_view *v,
                         uint64_t from, uint64_t to, struct errmsg *why)
{
    distrust_read_ahead(l, s, v, from, to);
    return check_range(l, s, v, (struct piece){.from = from, .to = to, .is_again = true}, why);
}
