#include "storage/cleaner/batch_writer.h"

#include <stdlib.h>
#include <string.h>

#include "protocol/records/crc32c.h"
#include "storage/cleaner/key_map.h"

/* The fields of the header that cleaning changes; see record_batch.h. */
enum { AT_CRC = 17, AT_BASE_TIMESTAMP = 27, AT_MAX_TIMESTAMP = 35, AT_RECORD_COUNT = 57 };

/* A producer may have compressed much better than the default level does. */
#define GROWTH_MAX      4
#define GROWN_BYTES_MIN ((size_t)64 << 20)
#define GROWN_BYTES_MAX ((size_t)1 << 30)
/* Kafka's default level of lz4 selects the fast compressor, which is level 1 in liblz4. */
#define LZ4_FAST_LEVEL 1

void batch_writer_deinit(struct batch_writer *w)
{
    free(w->bytes);
    *w = (struct batch_writer){.bytes = NULL};
}

static void append(struct batch_writer *w, const uint8_t *p, size_t size)
{
    if (UNLIKELY(size > w->capacity - w->size)) {
        w->capacity = MAX(w->capacity + w->capacity / 2, w->size + size);
        w->bytes = xrealloc(w->bytes, w->capacity);
    }
    memcpy(w->bytes + w->size, p, size);
    w->size += size;
}

/* Takes the changed fields from `b`, and computes the length and the CRC. */
static void seal(struct batch_writer *w, struct record_batch *b)
{
    uint8_t *p = w->bytes;

    b->ptr = p;
    b->size_bytes = to_int32_checked((int64_t)w->size);
    store_be32(p + RECORD_BATCH_LENGTH_AT, (uint32_t)(w->size - RECORD_BATCH_PREFIX_SIZE));
    store_be16(p + RECORD_BATCH_CRC_START, (uint16_t)b->attributes);
    store_be64(p + AT_BASE_TIMESTAMP, (uint64_t)b->base_timestamp);
    store_be64(p + AT_MAX_TIMESTAMP, (uint64_t)b->max_timestamp);
    store_be32(p + AT_RECORD_COUNT, (uint32_t)b->record_count);
    b->crc = crc32c(0, p + RECORD_BATCH_CRC_START, w->size - RECORD_BATCH_CRC_START);
    store_be32(p + AT_CRC, b->crc);
}

void batch_writer_relabel(struct batch_writer *w, const struct record_batch *b, int16_t attributes,
                          struct record_batch *out)
{
    w->size = 0;
    append(w, b->ptr, (size_t)b->size_bytes);
    *out = *b;
    out->attributes = attributes;
    seal(w, out);
}

void batch_writer_empty(struct batch_writer *w, const struct record_batch *b, int16_t attributes,
                        struct record_batch *out)
{
    w->size = 0;
    append(w, b->ptr, RECORD_BATCH_HEADER_SIZE);
    *out = *b;
    out->attributes =
        (int16_t)(attributes & ~(RECORD_BATCH_CODEC_MASK | RECORD_BATCH_DELETE_HORIZON));
    out->base_timestamp = RECORD_NO_TIMESTAMP;
    out->record_count = 0;
    seal(w, out);
}

/* Where the records go: into the compressor, or straight into the batch if that is NULL. */
struct sink {
    struct batch_writer *writer;
    struct compressor *compressor;
    size_t limit;
};

static inline enum err sink_write(const struct sink *to, const uint8_t *p, size_t size)
{
    if (to->compressor != NULL)
        return compressor_write(to->compressor, p, size);
    if (to->writer->size + size > to->limit)
        return ERR_TOO_LARGE;
    append(to->writer, p, size);
    return ERR_NONE;
}

static enum err write_record(const struct sink *to, struct record_stream *s,
                             const struct record_head *head)
{
    uint8_t length[VARINT32_MAX], fields[1 + VARINT64_MAX + VARINT32_MAX] = {head->attributes};
    size_t size = 1 + varint64_write(fields + 1, head->timestamp_delta);

    size += varint32_write(fields + size, head->offset_delta);

    enum err e = sink_write(to, length, varint32_write(length, (int32_t)(size + s->rest)));

    if (e == ERR_NONE)
        e = sink_write(to, fields, size);
    while (e == ERR_NONE && s->rest > 0) {
        const uint8_t *piece;

        e = record_stream_piece(s, &piece, &size);
        if (e == ERR_NONE)
            e = sink_write(to, piece, size);
    }
    return e;
}

static enum err write_records(const struct sink *to, struct record_stream *s,
                              const struct batch_edit *edit, struct record_batch *out)
{
    int64_t max_timestamp = RECORD_NO_TIMESTAMP;
    struct record_head head;
    enum err e;

    out->record_count = 0;
    for (uint64_t bit = edit->first_bit; (e = record_stream_next(s, &head)) == ERR_NONE; bit++) {
        if (edit->stays != NULL && !key_bit(edit->stays, bit))
            continue;

        /* Timestamps wrap around, as they do in Java. */
        uint64_t timestamp = (uint64_t)s->batch.base_timestamp + (uint64_t)head.timestamp_delta;

        head.timestamp_delta = (int64_t)(timestamp - (uint64_t)edit->base_timestamp);
        max_timestamp = MAX(max_timestamp, (int64_t)timestamp);
        out->record_count++;
        e = write_record(to, s, &head);
        if (e != ERR_NONE)
            return e;
    }
    if (!record_batch_is_log_append_time(out))
        out->max_timestamp = max_timestamp;
    return e == ERR_NOT_FOUND ? ERR_NONE : e;
}

static enum err write_compressed(struct sink to, struct record_stream *s,
                                 const struct batch_edit *edit, struct record_batch *out)
{
    int codec = record_batch_codec(out);
    struct compressor c;
    struct iobuf *packed = NULL;
    enum err e = compressor_init(
        &c, codec, codec == COMPRESSION_LZ4 ? LZ4_FAST_LEVEL : COMPRESSION_LEVEL_DEFAULT, to.limit);

    if (e != ERR_NONE)
        return e;
    to.compressor = &c;
    e = write_records(&to, s, edit, out);
    if (e == ERR_NONE)
        e = compressor_finish(&c, &packed);
    compressor_deinit(&c);
    if (e == ERR_NONE) {
        append(to.writer, packed->ptr, packed->len);
        iobuf_unref(packed);
    }
    return e;
}

enum err batch_writer_edit(struct batch_writer *w, struct record_stream *s,
                           const struct batch_edit *edit, struct record_batch *out)
{
    size_t grown = (size_t)s->batch.size_bytes * GROWTH_MAX;
    struct sink to = {.writer = w, .limit = MIN(MAX(grown, GROWN_BYTES_MIN), GROWN_BYTES_MAX)};

    w->size = 0;
    append(w, s->batch.ptr, RECORD_BATCH_HEADER_SIZE);
    *out = s->batch;
    out->attributes = edit->attributes;
    out->base_timestamp = edit->base_timestamp;

    enum err e = record_batch_codec(out) == COMPRESSION_NONE ? write_records(&to, s, edit, out)
                                                             : write_compressed(to, s, edit, out);

    if (e == ERR_NONE)
        seal(w, out);
    return e;
}
