#include "bench/floor/floor_codecs.h"

#include <lz4frame.h>
#include <zstd.h>

#include "protocol/base/check.h"

#define LZ4_BLOCK_BYTES ((size_t)64 << 10)

/* Each block overwrites the one before it, so the output stays in the processor's cache. */
static bool decompress_lz4(struct floor_codecs *c, const uint8_t *in, size_t left)
{
    if (c->lz4 == NULL)
        CHECK(!LZ4F_isError(LZ4F_createDecompressionContext(&c->lz4, LZ4F_VERSION)));
    for (;;) {
        size_t used = left, made = LZ4_BLOCK_BYTES;
        size_t hint = LZ4F_decompress(c->lz4, c->output, &made, in, &used, NULL);

        if (hint == 0)
            return true;
        if (LZ4F_isError(hint) || used + made == 0)
            break;
        in += used;
        left -= used;
    }
    LZ4F_freeDecompressionContext(c->lz4);
    c->lz4 = NULL;
    return false;
}

static bool decompress_zstd(struct floor_codecs *c, const uint8_t *in, size_t size)
{
    if (c->zstd == NULL)
        c->zstd = ZSTD_createDCtx();
    CHECK(c->zstd != NULL);
    return !ZSTD_isError(ZSTD_decompressDCtx(c->zstd, c->output, sizeof c->output, in, size));
}

bool floor_codecs_decompress(struct floor_codecs *c, const struct record_batch *batch)
{
    const uint8_t *in = batch->ptr + RECORD_BATCH_HEADER_SIZE;
    size_t size = (size_t)batch->size_bytes - RECORD_BATCH_HEADER_SIZE;

    switch (record_batch_codec(batch)) {
    case COMPRESSION_NONE:
        return true;
    case COMPRESSION_LZ4:
        return decompress_lz4(c, in, size);
    case COMPRESSION_ZSTD:
        return decompress_zstd(c, in, size);
    default:
        return false;
    }
}
