#include "broker/tier/tier_range.h"

#include <stdlib.h>

#include "protocol/records/crc32c.h"
#include "storage/log/log_consumer.h"

/* The fields of the header that a lower last offset changes; see record_batch.h. */
enum { AT_CRC = 17, AT_LAST_OFFSET_DELTA = 23 };

void tier_range_init(struct tier_range *r, const struct tier_footer *f, int32_t first,
                     int32_t count)
{
    CHECK(first >= 0 && count > 0 && count <= f->block_count - first);
    *r = (struct tier_range){
        .footer = {.place = f->place, .name = f->name, .block_count = count},
    };
    r->footer.blocks = xmalloc((size_t)count * sizeof *f->blocks);
    for (int32_t i = 0; i < count; i++) {
        r->footer.blocks[i] = f->blocks[first + i];
        r->size += f->blocks[first + i].size_bytes;
    }
}

void tier_range_deinit(struct tier_range *r)
{
    free(r->footer.blocks);
    free(r->bytes);
    free(r->short_batches);
}

size_t tier_range_bytes(const struct tier_range *r)
{
    return r->size + (size_t)r->footer.block_count * sizeof *r->footer.blocks +
           r->short_count * sizeof *r->short_batches;
}

int64_t tier_range_end_offset(const struct tier_range *r)
{
    return r->footer.blocks[r->footer.block_count - 1].end_offset;
}

/* ---- after the download ---- */

/* A batch that cannot be read counts as complete, so it is sent as it is. */
static int64_t find_last_record(const struct record_batch *b)
{
    int64_t last = record_batch_last_offset(b), found = last;
    struct record_iterator it;
    struct record record;
    enum err e;

    if (b->record_count == 0 || b->record_count > b->last_offset_delta || !record_batch_crc_ok(b) ||
        record_iterator_init(&it, b, RECORDS_SKIP, NULL, SIZE_MAX) != ERR_NONE)
        return last;
    while ((e = record_iterator_next(&it, &record)) == ERR_NONE)
        found = record.offset;
    record_iterator_deinit(&it);
    return e == ERR_NOT_FOUND ? MIN(found, last) : last;
}

static void shorten_header(const struct record_batch *b, int64_t last_offset,
                           uint8_t header[RECORD_BATCH_HEADER_SIZE])
{
    memcpy(header, b->ptr, RECORD_BATCH_HEADER_SIZE);
    store_be32(header + AT_LAST_OFFSET_DELTA, (uint32_t)(last_offset - b->base_offset));
}

static void note_if_short(struct tier_range *r, const struct record_batch *b, size_t position)
{
    int64_t last = find_last_record(b);
    uint8_t header[RECORD_BATCH_HEADER_SIZE];

    if (last == record_batch_last_offset(b))
        return;
    shorten_header(b, last, header);

    uint32_t crc =
        crc32c(0, header + RECORD_BATCH_CRC_START, sizeof header - RECORD_BATCH_CRC_START);

    crc = crc32c(crc, b->ptr + sizeof header, (size_t)b->size_bytes - sizeof header);
    if ((r->short_count & (r->short_count + 1)) == 0) /* the capacity doubles */
        r->short_batches =
            xrealloc(r->short_batches, (2 * r->short_count + 1) * sizeof *r->short_batches);
    r->short_batches[r->short_count++] = (struct tier_short_batch){(uint32_t)position, crc, last};
}

static bool has_whole_batches(struct tier_range *r, const uint8_t *bytes)
{
    struct record_batch_iterator it = {bytes, 0};
    int64_t end = 0;

    for (int32_t i = 0; i < r->footer.block_count; i++) {
        struct record_batch b;

        for (it.left = r->footer.blocks[i].size_bytes; it.left > 0;) {
            if (record_batch_next(&it, &b) != ERR_NONE || b.base_offset < end ||
                record_batch_last_offset(&b) == INT64_MAX)
                return false;
            end = record_batch_last_offset(&b) + 1;
            note_if_short(r, &b, (size_t)(b.ptr - bytes));
        }
        if (end != r->footer.blocks[i].end_offset)
            return false;
    }
    return true;
}

bool tier_range_accept(struct tier_range *r, uint8_t *bytes)
{
    if (has_whole_batches(r, bytes)) {
        r->bytes = bytes;
        return true;
    }
    free(bytes);
    free(r->short_batches);
    r->short_batches = NULL;
    r->short_count = 0;
    return false;
}

/* ---- reading ---- */

static int by_position(const void *key, const void *element)
{
    size_t a = *(const size_t *)key, b = ((const struct tier_short_batch *)element)->position;

    return (a > b) - (a < b);
}

static const struct tier_short_batch *find_short(const struct tier_range *r, size_t position)
{
    return r->short_count == 0 ? NULL
                               : bsearch(&position, r->short_batches, r->short_count,
                                         sizeof *r->short_batches, by_position);
}

/* Bytes of the range that are yet to be added to the result. */
struct piece {
    size_t from, to;
};

static void push_piece(struct ioqueue *q, struct iobuf *view, struct piece p)
{
    if (p.from < p.to)
        ioqueue_push(q, iobuf_ref(view), p.from, p.to - p.from);
}

static void push_shortened_header(struct ioqueue *q, const struct record_batch *b,
                                  const struct tier_short_batch *s)
{
    uint8_t header[RECORD_BATCH_HEADER_SIZE];

    shorten_header(b, s->last_record_offset, header);
    store_be32(header + AT_CRC, s->crc);
    ioqueue_push_copy(q, header, sizeof header);
}

/* The batches from the block that holds `offset` on. */
static struct record_batch_iterator batches_from(const struct tier_range *r, int64_t offset)
{
    size_t position = 0;

    for (int32_t i = 0; i < r->footer.block_count && r->footer.blocks[i].end_offset <= offset; i++)
        position += r->footer.blocks[i].size_bytes;
    return (struct record_batch_iterator){r->bytes + position, r->size - position};
}

int64_t tier_range_read(const struct tier_range *r, struct iobuf *view,
                        const struct log_read_options *o, struct log_read_result *out)
{
    struct record_batch_iterator it = batches_from(r, o->offset);
    struct piece piece = {0, 0};
    int64_t next = o->offset;
    struct record_batch b;

    while (out->data.count < LOG_CONSUMER_PIECES_MAX && record_batch_next(&it, &b) == ERR_NONE) {
        size_t position = (size_t)(b.ptr - r->bytes), size = (size_t)b.size_bytes;
        const struct tier_short_batch *s = find_short(r, position);
        int64_t end = record_batch_last_offset(&b) + 1;

        if (b.base_offset >= o->offset_limit) {
            next = MAX(next, o->offset_limit);
            break;
        }
        if (b.record_count == 0 || (s != NULL ? s->last_record_offset : end - 1) < o->offset) {
            next = MAX(next, end); /* CR1, CR2 */
            continue;
        }
        out->more = true;
        if (out->bytes + size > o->bytes_max && (out->bytes > 0 || !o->at_least_one))
            break;
        if (s != NULL && end == o->offset_limit) { /* CR4 */
            push_piece(&out->data, view, piece);
            push_shortened_header(&out->data, &b, s);
            piece.from = position + RECORD_BATCH_HEADER_SIZE;
        } else if (piece.to != position) {
            push_piece(&out->data, view, piece);
            piece.from = position;
        }
        piece.to = position + size;
        out->bytes += size;
        next = end;
    }
    push_piece(&out->data, view, piece);
    return next;
}

/* ---- searching ---- */

/* As in the local log, this stands for a batch whose records cannot be walked. */
static struct timestamp_offset whole_batch(const struct record_batch *b, int64_t from)
{
    return (struct timestamp_offset){b->max_timestamp, MAX(b->base_offset, from),
                                     b->partition_leader_epoch};
}

static bool next_candidate(struct record_batch_iterator *it, int64_t from, int64_t timestamp_ms,
                           struct record_batch *b)
{
    while (record_batch_next(it, b) == ERR_NONE)
        if (b->record_count > 0 && b->max_timestamp >= timestamp_ms &&
            record_batch_last_offset(b) >= from)
            return true;
    return false;
}

bool tier_range_find_time(struct bytes batches, int64_t from, int64_t timestamp_ms,
                          struct timestamp_offset *out)
{
    struct record_batch_iterator it = {batches.ptr, (size_t)batches.len};
    struct record_batch b;
    struct record record;

    while (next_candidate(&it, from, timestamp_ms, &b)) {
        enum err e = record_batch_find_timestamp(&b, timestamp_ms, from, NULL, SIZE_MAX, &record);

        if (e == ERR_NOT_FOUND)
            continue;
        *out = e == ERR_NONE ? (struct timestamp_offset){record.timestamp, record.offset,
                                                         b.partition_leader_epoch}
                             : whole_batch(&b, from);
        return true;
    }
    return false;
}

static void find_max_in_batch(const struct record_batch *b, int64_t from,
                              struct timestamp_offset *best)
{
    struct record_iterator it;
    struct record record;
    enum err e = record_iterator_init(&it, b, RECORDS_SKIP, NULL, SIZE_MAX);

    if (e == ERR_NONE) {
        while ((e = record_iterator_next(&it, &record)) == ERR_NONE)
            if (record.offset >= from && record.timestamp > best->timestamp_ms)
                *best = (struct timestamp_offset){record.timestamp, record.offset,
                                                  b->partition_leader_epoch};
        record_iterator_deinit(&it);
    }
    if (e != ERR_NOT_FOUND)
        *best = whole_batch(b, from);
}

void tier_range_find_max(struct bytes batches, int64_t from, struct timestamp_offset *best)
{
    struct record_batch_iterator it = {batches.ptr, (size_t)batches.len};
    struct record_batch b;

    while (best->timestamp_ms < INT64_MAX && next_candidate(&it, from, best->timestamp_ms + 1, &b))
        find_max_in_batch(&b, from, best);
}
