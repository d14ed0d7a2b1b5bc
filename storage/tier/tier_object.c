#include "storage/tier/tier_object.h"

#include <stdlib.h>

#include "protocol/records/crc32c.h"
#include "protocol/records/record_batch.h"
#include "storage/tier/tier_codec.h"

#define MAGIC      "FMTF"
#define ITEM_BYTES 24 /* of a block, and of an aborted transaction */

void tier_footer_deinit(struct tier_footer *f)
{
    free(f->blocks);
    free(f->aborted);
    *f = (struct tier_footer){.blocks = NULL};
}

size_t tier_footer_bytes(const struct tier_footer *f)
{
    return sizeof *f + (size_t)f->block_count * sizeof *f->blocks +
           (size_t)f->aborted_count * sizeof *f->aborted;
}

uint8_t *tier_footer_encode(const struct tier_footer *f, size_t *size)
{
    struct buffer b;

    tier_codec_begin(&b, TIER_FOOTER_BYTES_MAX, MAGIC, &f->place, f->name);
    tier_codec_put(&b, f->block_count, 4);
    for (int32_t i = 0; i < f->block_count; i++) {
        tier_codec_put(&b, f->blocks[i].end_offset, 8);
        tier_codec_put(&b, f->blocks[i].max_timestamp_ms, 8);
        tier_codec_put(&b, f->blocks[i].size_bytes, 4);
        tier_codec_put(&b, f->blocks[i].crc, 4);
    }
    tier_codec_put(&b, f->aborted_count, 4);
    for (int32_t i = 0; i < f->aborted_count; i++) {
        tier_codec_put(&b, f->aborted[i].producer_id, 8);
        tier_codec_put(&b, f->aborted[i].first_offset, 8);
        tier_codec_put(&b, f->aborted[i].marker_offset, 8);
    }
    return tier_codec_end(&b, size);
}

static void take_blocks(struct byte_reader *r, struct tier_footer *f)
{
    int64_t end_offset = 0, position = 0;

    f->blocks = tier_codec_take_array(r, ITEM_BYTES, sizeof *f->blocks, &f->block_count);
    tier_codec_require(r, f->block_count > 0);
    for (int32_t i = 0; i < f->block_count && !r->failed; i++) {
        struct tier_block *b = &f->blocks[i];

        b->end_offset = take_int64(r);
        b->max_timestamp_ms = take_int64(r);
        b->size_bytes = (uint32_t)take_int32(r);
        b->crc = (uint32_t)take_int32(r);
        b->position = (uint32_t)position;
        position += b->size_bytes;
        tier_codec_require(r, b->end_offset > end_offset && position <= INT32_MAX &&
                                  b->size_bytes >= RECORD_BATCH_HEADER_SIZE);
        end_offset = b->end_offset;
    }
}

static void take_aborted(struct byte_reader *r, struct tier_footer *f)
{
    f->aborted = tier_codec_take_array(r, ITEM_BYTES, sizeof *f->aborted, &f->aborted_count);
    for (int32_t i = 0; i < f->aborted_count; i++) {
        struct tier_aborted *a = &f->aborted[i];

        a->producer_id = take_int64(r);
        a->first_offset = take_int64(r);
        a->marker_offset = take_int64(r);
        tier_codec_require(r, a->first_offset <= a->marker_offset);
    }
}

bool tier_footer_decode(struct bytes in, struct tier_footer *out)
{
    *out = (struct tier_footer){.blocks = NULL};

    struct byte_reader r = tier_codec_open(in, MAGIC, &out->place, &out->name);

    take_blocks(&r, out);
    take_aborted(&r, out);
    if (tier_codec_is_done(&r))
        return true;
    tier_footer_deinit(out);
    return false;
}

int32_t tier_footer_find(const struct tier_footer *f, int64_t offset)
{
    int32_t i = 0;

    while (i < f->block_count && f->blocks[i].end_offset <= offset)
        i++;
    return i;
}

/* If a listed transaction had ended before `from`, a client would drop the records of that
 * producer's next transaction. */
static bool overlaps(const struct tier_aborted *a, int64_t from, int64_t to)
{
    return a->marker_offset >= from && a->first_offset < to;
}

size_t tier_footer_aborted(const struct tier_footer *f, int64_t from, int64_t to,
                           struct aborted_transaction **out)
{
    size_t count = 0, used = 0;

    for (int32_t i = 0; i < f->aborted_count; i++)
        count += overlaps(&f->aborted[i], from, to);
    *out = count > 0 ? xcalloc(count, sizeof **out) : NULL;
    for (const struct tier_aborted *a = f->aborted; used < count; a++)
        if (overlaps(a, from, to))
            (*out)[used++] = (struct aborted_transaction){a->producer_id, a->first_offset};
    return count;
}

bool tier_block_is_intact(const struct tier_block *b, const uint8_t *bytes)
{
    return crc32c(0, bytes, b->size_bytes) == b->crc;
}
