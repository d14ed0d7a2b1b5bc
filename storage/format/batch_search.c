#include "storage/format/batch_search.h"

#include <stdlib.h>

#define AT_MAGIC 16
/* A record's value can hold any number of headers, and each costs a CRC of up to a segment. */
#define CANDIDATES_MAX 64

static bool is_batch_at(struct batch_reader *r, uint64_t position)
{
    struct record_batch b;
    struct errmsg ignored;

    r->position = position;

    bool is_valid = batch_reader_next(r, true, &b, &ignored) == ERR_NONE;

    r->position = position;
    return is_valid;
}

static bool looks_like_header(const uint8_t *p, int64_t base_offset, uint64_t left)
{
    uint32_t length = load_be32(p + RECORD_BATCH_LENGTH_AT);

    return p[AT_MAGIC] == RECORD_BATCH_MAGIC && load_be64(p) - (uint64_t)base_offset <= INT32_MAX &&
           length >= RECORD_BATCH_HEADER_SIZE - RECORD_BATCH_PREFIX_SIZE && length <= left;
}

static uint64_t search(struct batch_reader *r, uint64_t from, int64_t base_offset, uint8_t *buffer)
{
    int candidates = 0;
    size_t size = 0;

    while (from < r->end &&
           file_read(r->file, from, buffer, BATCH_READER_LARGE, &size) == ERR_NONE &&
           size >= RECORD_BATCH_HEADER_SIZE) {
        for (size_t k = 0; k + RECORD_BATCH_HEADER_SIZE <= size && from < r->end; k++, from++) {
            if (!looks_like_header(buffer + k, base_offset, r->end - from))
                continue;
            if (is_batch_at(r, from))
                return from;
            if (++candidates == CANDIDATES_MAX)
                return r->end;
        }
    }
    return r->end;
}

/* The damaged batch's length is tried first, because its records may contain a valid batch. */
void batch_search_next(struct batch_reader *r, int64_t base_offset)
{
    const uint64_t damaged = r->position;
    struct record_batch b;
    struct errmsg ignored;

    if (batch_reader_next(r, false, &b, &ignored) == ERR_NONE &&
        (r->position == r->end || is_batch_at(r, r->position)))
        return;

    uint8_t *buffer = xmalloc(BATCH_READER_LARGE);

    r->position = search(r, damaged + 1, base_offset, buffer);
    free(buffer);
}
