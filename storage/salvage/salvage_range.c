#include "storage/salvage/salvage_range.h"

#include <stdlib.h>

#include "protocol/base/mutant.h"
#include "storage/format/checkpoint.h"
#include "storage/format/gaps_state.h"
#include "storage/format/partition_files.h"

/* With more, the later transactions get no marker here, so the leader aborts them. */
#define OPEN_TRANSACTIONS_MAX 100000

/* The batches of one file that belong to the range. */
struct piece {
    int64_t source_base, base_offset;
    uint64_t position, end;
    bool is_whole_file;
};

struct building {
    struct env *env;
    const struct salvage_range *range;
    bool may_have_gaps;
    bool is_complete;    /* no further batch belongs to the range */
    bool lacks_batch;    /* the entry has lost one, so nothing behind it is taken */
    bool ends_invalid;   /* the last file that was read */
    int64_t read_offset; /* after the last batch that was read */
    int64_t next_offset; /* after the last batch that was taken */
    struct piece *pieces;
    int piece_count;
    int64_t *open; /* the producers with an open transaction */
    size_t open_count;
    uint8_t *markers;
    size_t markers_size;
    uint8_t *buffer; /* BATCH_READER_LARGE */
};

static enum err open_segment(const struct building *b, const char *folder, int64_t base_offset,
                             bool creates, struct file **out, struct errmsg *why)
{
    char name[SEGMENT_NAME_SIZE];
    struct text path = {.ptr = NULL};

    segment_file_name(base_offset, ".log", name);
    text_add(&path, "%s/%s", folder, name);

    enum err e = file_open(b->env, path.ptr,
                           creates ? FILE_CREATE | FILE_EXCLUSIVE : FILE_READ_ONLY, out, why);

    text_deinit(&path);
    return e;
}

/* ---- finding the batches ---- */

/* Returns whether the batch ends an open transaction. */
static bool follow_transactions(struct building *b, const struct record_batch *batch)
{
    size_t at = 0;

    if (!record_batch_is_transactional(batch))
        return false;
    while (at < b->open_count && b->open[at] != batch->producer_id)
        at++;
    if (record_batch_is_control(batch) && at < b->open_count) {
        b->open[at] = b->open[--b->open_count];
        return true;
    }
    if (!record_batch_is_control(batch) && at == b->open_count && !b->is_complete &&
        b->open_count < OPEN_TRANSACTIONS_MAX)
        b->open[b->open_count++] = batch->producer_id;
    return false;
}

/* The base offset lies outside the CRC, so the marker can follow the range without a gap. */
static void take_marker(struct building *b, const struct record_batch *batch)
{
    size_t size = (size_t)batch->size_bytes;

    if (batch->ptr == NULL || MUTANT(419))
        return;
    b->markers = xrealloc(b->markers, b->markers_size + size);
    memcpy(b->markers + b->markers_size, batch->ptr, size);
    store_be64(b->markers + b->markers_size, (uint64_t)b->next_offset);
    b->markers_size += size;
    b->next_offset += (int64_t)batch->last_offset_delta + 1;
}

static void take_batch(struct building *b, const struct record_batch *batch, uint64_t end,
                       struct piece *p)
{
    if (p->end == 0) {
        bool is_first = b->piece_count == 0;

        p->base_offset = is_first ? MIN(batch->base_offset, b->next_offset) : b->next_offset;
        p->position = end - (uint64_t)batch->size_bytes;
    }
    p->end = end;
    b->next_offset = record_batch_last_offset(batch) + 1;
}

/* KP3: a lost batch may have been a marker, and the producer's next marker would then give the
 * transaction another's result. A replica with damage must also have a prefix of the others' logs.
 */
static bool reads_on(const struct building *b)
{
    return !b->lacks_batch && (!b->is_complete || b->open_count > 0);
}

/* The log may be appending to the file, so the first invalid batch ends it. In a compacted log,
 * only the next file's name shows whether batches were lost there. */
static enum err scan_file(struct building *b, int64_t base_offset, struct errmsg *why)
{
    struct piece p = {.source_base = base_offset};
    struct batch_reader r;
    struct record_batch batch;
    struct file *f;
    enum err e = open_segment(b, b->range->from, base_offset, false, &f, why);

    if (e != ERR_NONE)
        return e;
    batch_reader_init(&r, f, 0, file_size(f), b->buffer, BATCH_READER_LARGE);
    b->lacks_batch = b->ends_invalid && base_offset > b->read_offset;
    while (reads_on(b) && (e = batch_reader_next(&r, true, &batch, why)) == ERR_NONE) {
        if (record_batch_last_offset(&batch) < b->read_offset)
            continue;
        b->lacks_batch = batch.base_offset > b->read_offset && !b->may_have_gaps;
        if (b->lacks_batch)
            break;
        b->read_offset = record_batch_last_offset(&batch) + 1;
        b->is_complete = b->is_complete || batch.base_offset >= b->range->end_offset;
        if (follow_transactions(b, &batch) && b->is_complete)
            take_marker(b, &batch);
        if (!b->is_complete)
            take_batch(b, &batch, r.position, &p);
    }
    b->ends_invalid = e == ERR_CORRUPT;
    p.is_whole_file = p.position == 0 && p.end == file_size(f);
    if (p.end > 0)
        b->pieces[b->piece_count++] = p;
    file_unref(f);
    return e == ERR_NOT_FOUND || e == ERR_CORRUPT ? ERR_NONE : e;
}

/* ---- writing the segments ---- */

static enum err link_piece(const struct building *b, const struct piece *p, struct errmsg *why)
{
    char name[SEGMENT_NAME_SIZE];
    struct text from = {.ptr = NULL}, to = {.ptr = NULL};
    struct file *f;

    segment_file_name(p->source_base, ".log", name);
    text_add(&from, "%s/%s", b->range->from, name);
    segment_file_name(p->base_offset, ".log", name);
    text_add(&to, "%s/%s", b->range->to, name);

    enum err e = disk_link(b->env, from.ptr, to.ptr, why);

    text_deinit(&from);
    text_deinit(&to);
    if (e == ERR_NONE)
        e = open_segment(b, b->range->to, p->base_offset, false, &f, why);
    if (e != ERR_NONE)
        return e;
    e = file_sync(f, why);
    file_unref(f);
    return e;
}

static enum err copy_bytes(const struct building *b, const struct piece *p, struct file *from,
                           struct file *to, struct errmsg *why)
{
    enum err e = ERR_NONE;
    size_t n = 0;

    for (uint64_t at = 0; e == ERR_NONE && p->position + at < p->end; at += n) {
        size_t wanted = (size_t)MIN(p->end - p->position - at, (uint64_t)BATCH_READER_LARGE);

        if (file_read(from, p->position + at, b->buffer, wanted, &n) != ERR_NONE || n == 0) {
            errmsg_set(why, "a segment in %s cannot be read", b->range->from);
            return ERR_IO;
        }
        e = file_write(to, at, b->buffer, n, why);
        if (e == ERR_NONE) /* WB1 */
            e = file_write_back(to, at, n, why);
    }
    return e;
}

static enum err copy_piece(const struct building *b, const struct piece *p, bool is_last,
                           struct errmsg *why)
{
    struct file *from = NULL, *to = NULL;
    enum err e = open_segment(b, b->range->from, p->source_base, false, &from, why);

    if (e != ERR_NONE)
        return e;
    e = open_segment(b, b->range->to, p->base_offset, true, &to, why);
    if (e == ERR_NONE) {
        e = copy_bytes(b, p, from, to, why);
        if (e == ERR_NONE && is_last && b->markers_size > 0)
            e = file_write(to, p->end - p->position, b->markers, b->markers_size, why);
        if (e == ERR_NONE)
            e = file_sync(to, why);
        file_unref(to);
    }
    file_unref(from);
    return e;
}

/* The new log appends to its last segment, so that one is never shared. */
static bool is_copied(const struct building *b, int k)
{
    return !b->pieces[k].is_whole_file || k == b->piece_count - 1;
}

static enum err write_pieces(const struct building *b, struct errmsg *why)
{
    uint64_t needed = b->markers_size;
    enum err e = ERR_NONE;

    for (int k = 0; k < b->piece_count; k++)
        needed += is_copied(b, k) ? b->pieces[k].end - b->pieces[k].position : 0;
    if (needed > b->range->room_bytes) {
        errmsg_set(why, "the disk has no room for a copy of %llu bytes",
                   (unsigned long long)needed);
        return ERR_NO_SPACE;
    }
    for (int k = 0; e == ERR_NONE && k < b->piece_count; k++)
        e = is_copied(b, k) ? copy_piece(b, &b->pieces[k], k == b->piece_count - 1, why)
                            : link_piece(b, &b->pieces[k], why);
    if (e == ERR_NONE && b->may_have_gaps)
        e = gaps_state_write(b->env, b->range->to, 0, why);
    return e == ERR_NONE ? dir_sync(b->env, b->range->to, why) : e;
}

enum err salvage_range_build(struct env *env, const struct salvage_range *r, struct errmsg *why)
{
    struct folder f;
    enum err e = folder_read(env, r->from, &f, why);
    struct building b = {.env = env,
                         .range = r,
                         .may_have_gaps = f.gaps,
                         .read_offset = r->start_offset,
                         .next_offset = r->start_offset,
                         .pieces = xcalloc((size_t)f.segment_count + 1, sizeof *b.pieces),
                         .open = xmalloc(OPEN_TRANSACTIONS_MAX * sizeof *b.open),
                         .buffer = xmalloc(BATCH_READER_LARGE)};

    for (int i = 0; e == ERR_NONE && i < f.segment_count && reads_on(&b); i++)
        e = scan_file(&b, f.segments[i], why);
    if (e == ERR_NONE)
        e = write_pieces(&b, why);
    free(b.buffer);
    free(b.markers);
    free(b.open);
    free(b.pieces);
    folder_deinit(&f);
    return e;
}
