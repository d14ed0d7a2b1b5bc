#include "protocol/records/compress.h"

#include <stdlib.h>

#include <lz4frame.h>
#include <snappy-c.h>
#include <zlib.h>
#include <zstd.h>

#include "protocol/base/check.h"

#define GZIP_WINDOW_BITS   (15 + 16) /* + 16: a gzip header, nothing else */
#define GZIP_FRAMING_BYTES 18        /* a member's header and trailer */

#define LZ4_FRAME_MAGIC 0x184d2204u        /* little endian, as is zstd's */
#define LZ4_BLOCK_BYTES ((size_t)64 << 10) /* of the Java client and librdkafka */

/* What a worker's context may keep between inputs: the window of zstd's usual levels fits. */
#define ZSTD_KEPT_BYTES_MAX   ((size_t)4 << 20)
#define SNAPPY_KEPT_BYTES_MAX ((size_t)256 << 10)

static const uint8_t snappy_magic[8] = {0x82, 'S', 'N', 'A', 'P', 'P', 'Y', 0};
#define SNAPPY_HEADER_SIZE 16
#define SNAPPY_VERSION     1
/* Three bytes of a copy element make at most 64 bytes of output. */
#define SNAPPY_EXPANSION_MAX 22

#define COMPRESS_BYTES_MAX ((size_t)1 << 30)
#define BLOCK_BYTES        ((size_t)32 << 10) /* what Java cuts its input for snappy into */
/* 2 MB, as at the usual level. The highest ones would else take hundreds of MB for every batch. */
#define ZSTD_WINDOW_LOG 21

const char *compression_name(int codec)
{
    switch (codec) {
    case COMPRESSION_NONE:
        return "none";
    case COMPRESSION_GZIP:
        return "gzip";
    case COMPRESSION_SNAPPY:
        return "snappy";
    case COMPRESSION_LZ4:
        return "lz4";
    case COMPRESSION_ZSTD:
        return "zstd";
    default:
        return "unknown";
    }
}

/* ---- decompression: the life of a context ---- */

void decompressor_init(struct decompressor *d)
{
    *d = (struct decompressor){.failed = ERR_CLOSED};
}

void decompressor_deinit(struct decompressor *d)
{
    if (d->gzip != NULL) {
        inflateEnd(d->gzip);
        free(d->gzip);
    }
    LZ4F_freeDecompressionContext(d->lz4);
    ZSTD_freeDCtx(d->zstd);
    free(d->block);
    decompressor_init(d);
}

static void prepare_gzip(struct decompressor *d)
{
    if (d->gzip == NULL) {
        z_stream *z = xcalloc(1, sizeof *z);
        CHECK(inflateInit2(z, GZIP_WINDOW_BITS) == Z_OK);
        d->gzip = z;
        return;
    }
    CHECK(inflateReset(d->gzip) == Z_OK);
}

/* Java reads frames of version 1 with independent blocks and without a dictionary; what it cannot
 * read must not get into a log that it consumes. */
static bool lz4_header_ok(const uint8_t *in, size_t in_left)
{
    return in_left >= 6 && load_le32(in) == LZ4_FRAME_MAGIC && (in[4] & 0xe3) == 0x60;
}

static void prepare_lz4(struct decompressor *d)
{
    /* A context is reused only after a frame that ended well. The reset of lz4 1.9.4 keeps the
     * content size that an unfinished frame still owed, and the next frame fails on it. */
    if (d->lz4_unfinished) {
        LZ4F_freeDecompressionContext(d->lz4);
        d->lz4 = NULL;
    }
    if (d->lz4 == NULL) {
        LZ4F_dctx *context;
        CHECK(!LZ4F_isError(LZ4F_createDecompressionContext(&context, LZ4F_VERSION)));
        d->lz4 = context;
    }
    d->lz4_unfinished = true;
}

/* The library may also have been built to read its formats of before version 1. */
static bool begin_zstd_frame(struct decompressor *d)
{
    uint32_t magic = d->in_left >= 4 ? load_le32(d->in) : 0;
    bool skippable = (magic & ZSTD_MAGIC_SKIPPABLE_MASK) == ZSTD_MAGIC_SKIPPABLE_START;

    d->irregular |= skippable;
    return skippable || magic == ZSTD_MAGICNUMBER;
}

static void prepare_zstd(struct decompressor *d)
{
    if (d->zstd != NULL && ZSTD_sizeof_DCtx(d->zstd) > ZSTD_KEPT_BYTES_MAX) {
        ZSTD_freeDCtx(d->zstd);
        d->zstd = NULL;
    }
    if (d->zstd == NULL) {
        /* The library's limit of the window, 128 MB, is what its highest level uses. The window is
         * touched only as far as output fills it, and so costs at most the caller's limit. */
        d->zstd = ZSTD_createDCtx();
        CHECK(d->zstd != NULL);
        return;
    }
    ZSTD_DCtx_reset(d->zstd, ZSTD_reset_session_only);
}

static void prepare_snappy(struct decompressor *d)
{
    d->block_at = d->block_end = 0;
    if (d->block_capacity > SNAPPY_KEPT_BYTES_MAX) {
        free(d->block);
        d->block = NULL;
        d->block_capacity = 0;
    }
    d->snappy_framed =
        d->in_left >= sizeof snappy_magic && memcmp(d->in, snappy_magic, sizeof snappy_magic) == 0;
}

enum err decompressor_start(struct decompressor *d, int codec, const uint8_t *in, size_t in_size,
                            size_t limit)
{
    d->codec = codec;
    d->in = in;
    d->in_left = in_size;
    d->out_left = limit;
    d->failed = ERR_NONE;
    d->frame_open = true;
    d->irregular = false;
    switch (codec) {
    case COMPRESSION_NONE:
        break;
    case COMPRESSION_GZIP:
        prepare_gzip(d);
        break;
    case COMPRESSION_SNAPPY:
        prepare_snappy(d);
        break;
    case COMPRESSION_LZ4:
        prepare_lz4(d);
        if (!lz4_header_ok(in, in_size))
            d->failed = ERR_CORRUPT_MESSAGE;
        break;
    case COMPRESSION_ZSTD:
        prepare_zstd(d);
        if (!begin_zstd_frame(d))
            d->failed = ERR_CORRUPT_MESSAGE;
        break;
    default:
        d->failed = ERR_UNSUPPORTED_COMPRESSION_TYPE;
        return d->failed;
    }
    return ERR_NONE;
}

/* ---- decompression: one step of each codec ----
 *
 * Each returns with something in *got, or with nothing at the end of a whole input. */

static void take_input(struct decompressor *d, size_t size)
{
    d->in += size;
    d->in_left -= size;
}

/* The stream has ended, and Java's reader would not look at the bytes that follow it. */
static void ignore_rest(struct decompressor *d)
{
    d->irregular |= d->in_left > 0;
    take_input(d, d->in_left);
}

static bool gzip_member_follows(const struct decompressor *d)
{
    return d->in_left > GZIP_FRAMING_BYTES && d->in[0] == 0x1f && d->in[1] == 0x8b &&
           d->in[2] == Z_DEFLATED;
}

static enum err read_none(struct decompressor *d, uint8_t *out, size_t size, size_t *got)
{
    *got = MIN(size, d->in_left);
    if (*got > 0)
        memcpy(out, d->in, *got);
    take_input(d, *got);
    return ERR_NONE;
}

static enum err read_gzip(struct decompressor *d, uint8_t *out, size_t size, size_t *got)
{
    z_stream *z = d->gzip;

    z->next_out = out;
    z->avail_out = (uInt)MIN(size, COMPRESS_BYTES_MAX);
    size_t asked = z->avail_out;
    do {
        if (!d->frame_open) {
            if (!gzip_member_follows(d)) {
                ignore_rest(d);
                break;
            }
            CHECK(inflateReset(z) == Z_OK);
            d->frame_open = true;
        }
        size_t offered = MIN(d->in_left, COMPRESS_BYTES_MAX);
        z->next_in = (z_const Bytef *)d->in;
        z->avail_in = (uInt)offered;
        int result = inflate(z, Z_NO_FLUSH);
        take_input(d, offered - z->avail_in);
        if (result == Z_STREAM_END)
            d->frame_open = false;
        else if (result != Z_OK) /* no progress (Z_BUF_ERROR) means that the input was cut */
            return ERR_CORRUPT_MESSAGE;
    } while (z->avail_out == asked);
    *got = asked - z->avail_out;
    return ERR_NONE;
}

static enum err read_lz4(struct decompressor *d, uint8_t *out, size_t size, size_t *got)
{
    /* If less than a block's space is left, the library decodes into its own buffer and copies. */
    if (size > LZ4_BLOCK_BYTES)
        size -= size % LZ4_BLOCK_BYTES;
    while (d->frame_open && *got == 0) {
        size_t used = d->in_left;
        *got = size;
        size_t hint = LZ4F_decompress(d->lz4, out, got, d->in, &used, NULL);
        if (LZ4F_isError(hint)) {
            *got = 0;
            return ERR_CORRUPT_MESSAGE;
        }
        take_input(d, used);
        if (hint == 0) {
            d->frame_open = d->lz4_unfinished = false;
            ignore_rest(d);
        } else if (used == 0 && *got == 0) {
            return ERR_CORRUPT_MESSAGE; /* cut */
        }
    }
    return ERR_NONE;
}

static enum err read_zstd(struct decompressor *d, uint8_t *out, size_t size, size_t *got)
{
    ZSTD_outBuffer to = {out, size, 0};

    while (to.pos == 0) {
        if (!d->frame_open) {
            if (d->in_left == 0)
                break;
            d->frame_open = true;
            if (!begin_zstd_frame(d))
                return ERR_CORRUPT_MESSAGE;
        }
        ZSTD_inBuffer from = {d->in, d->in_left, 0};
        size_t hint = ZSTD_decompressStream(d->zstd, &to, &from);
        if (ZSTD_isError(hint))
            return ERR_CORRUPT_MESSAGE;
        take_input(d, from.pos);
        if (hint == 0)
            d->frame_open = false;
        else if (from.pos == 0 && to.pos == 0)
            return ERR_CORRUPT_MESSAGE; /* cut */
    }
    *got = to.pos;
    return ERR_NONE;
}

/* Decodes one raw block of `len` bytes, which begin at d->in. */
static enum err decode_snappy_block(struct decompressor *d, size_t len)
{
    size_t decoded;

    if (snappy_uncompressed_length((const char *)d->in, len, &decoded) != SNAPPY_OK)
        return ERR_CORRUPT_MESSAGE;
    if (decoded / SNAPPY_EXPANSION_MAX > len)
        return ERR_CORRUPT_MESSAGE;
    if (decoded > d->out_left)
        return ERR_TOO_LARGE;
    if (decoded > d->block_capacity) {
        uint8_t *block = realloc(d->block, decoded);
        if (block == NULL)
            return ERR_TOO_LARGE;
        d->block = block;
        d->block_capacity = decoded;
    }
    d->block_at = 0;
    d->block_end = decoded;
    if (decoded > 0 &&
        snappy_uncompress((const char *)d->in, len, (char *)d->block, &d->block_end) != SNAPPY_OK)
        return ERR_CORRUPT_MESSAGE;
    take_input(d, len);
    return ERR_NONE;
}

/* The next block of Java's framing, over any header before it; none at the end. */
static enum err next_framed_snappy_block(struct decompressor *d)
{
    while (d->in_left >= SNAPPY_HEADER_SIZE &&
           memcmp(d->in, snappy_magic, sizeof snappy_magic) == 0) {
        d->irregular |= load_be32(d->in + 8) < SNAPPY_VERSION;
        take_input(d, SNAPPY_HEADER_SIZE);
    }
    if (d->in_left < 4) {
        /* Before the first block, these bytes are a truncated length. */
        if (d->in_left > 0 && d->block_end == 0)
            return ERR_CORRUPT_MESSAGE;
        ignore_rest(d);
        return ERR_NONE;
    }
    size_t len = load_be32(d->in);
    take_input(d, 4);
    if (len == 0 || len > d->in_left)
        return ERR_CORRUPT_MESSAGE;
    return decode_snappy_block(d, len);
}

static enum err read_snappy(struct decompressor *d, uint8_t *out, size_t size, size_t *got)
{
    while (d->block_at == d->block_end) {
        /* A raw block is the whole input, and no block at all is no snappy either. */
        if (d->in_left == 0)
            return d->frame_open ? ERR_CORRUPT_MESSAGE : ERR_NONE;
        d->frame_open = false;
        enum err err =
            d->snappy_framed ? next_framed_snappy_block(d) : decode_snappy_block(d, d->in_left);
        if (err != ERR_NONE)
            return err;
    }
    *got = MIN(size, d->block_end - d->block_at);
    memcpy(out, d->block + d->block_at, *got);
    d->block_at += *got;
    return ERR_NONE;
}

static enum err read_some(struct decompressor *d, uint8_t *out, size_t size, size_t *got)
{
    *got = 0;
    switch (d->codec) {
    case COMPRESSION_GZIP:
        return read_gzip(d, out, size, got);
    case COMPRESSION_SNAPPY:
        return read_snappy(d, out, size, got);
    case COMPRESSION_LZ4:
        return read_lz4(d, out, size, got);
    case COMPRESSION_ZSTD:
        return read_zstd(d, out, size, got);
    default:
        return read_none(d, out, size, got);
    }
}

enum err decompressor_read(struct decompressor *d, uint8_t *out, size_t size, size_t *got)
{
    uint8_t beyond;

    CHECK(size > 0);
    *got = 0;
    if (d->failed != ERR_NONE)
        return d->failed;
    if (d->out_left > 0) {
        d->failed = read_some(d, out, MIN(size, d->out_left), got);
        if (d->failed != ERR_NONE)
            *got = 0;
        d->out_left -= *got;
        return d->failed;
    }
    /* At the limit: fine if the input ends here too. */
    d->failed = read_some(d, &beyond, 1, got);
    if (d->failed == ERR_NONE && *got > 0)
        d->failed = ERR_TOO_LARGE;
    *got = 0;
    return d->failed;
}

/* ---- compression ---- */

static int32_t level_within(int32_t level, int32_t lowest, int32_t highest, int32_t usual)
{
    return level == COMPRESSION_LEVEL_DEFAULT ? usual : MAX(lowest, MIN(level, highest));
}

/* Where the next `size` bytes of output go. */
static uint8_t *room(struct compressor *c, size_t size)
{
    if (c->out->len - c->used < size) {
        struct iobuf *larger = iobuf_new(MAX(c->out->len * 2, c->used + size));
        memcpy(iobuf_bytes(larger), c->out->ptr, c->used);
        iobuf_unref(c->out);
        c->out = larger;
    }
    return iobuf_bytes(c->out) + c->used;
}

static void begin_gzip(struct compressor *c, int32_t level)
{
    z_stream *z = xcalloc(1, sizeof *z);

    CHECK(deflateInit2(z, level_within(level, -1, 9, -1), Z_DEFLATED, GZIP_WINDOW_BITS, 8,
                       Z_DEFAULT_STRATEGY) == Z_OK);
    c->context = z;
}

static void begin_snappy(struct compressor *c)
{
    uint8_t *p = room(c, SNAPPY_HEADER_SIZE);

    memcpy(p, snappy_magic, sizeof snappy_magic);
    store_be32(p + 8, SNAPPY_VERSION);
    store_be32(p + 12, SNAPPY_VERSION);
    c->used += SNAPPY_HEADER_SIZE;
}

static void begin_lz4(struct compressor *c, int32_t level)
{
    const LZ4F_preferences_t preferences = {
        .frameInfo = {.blockSizeID = LZ4F_max64KB, .blockMode = LZ4F_blockIndependent},
        .compressionLevel = level_within(level, 1, LZ4F_compressionLevel_max(), 9),
    };
    LZ4F_cctx *context;

    CHECK(!LZ4F_isError(LZ4F_createCompressionContext(&context, LZ4F_VERSION)));
    c->context = context;
    size_t size = LZ4F_compressBegin(context, room(c, LZ4F_HEADER_SIZE_MAX), LZ4F_HEADER_SIZE_MAX,
                                     &preferences);
    CHECK(!LZ4F_isError(size));
    c->used += size;
}

static void begin_zstd(struct compressor *c, int32_t level)
{
    ZSTD_CCtx *z = ZSTD_createCCtx();

    CHECK(z != NULL);
    level = level_within(level, ZSTD_minCLevel(), ZSTD_maxCLevel(), ZSTD_CLEVEL_DEFAULT);
    CHECK(!ZSTD_isError(ZSTD_CCtx_setParameter(z, ZSTD_c_compressionLevel, level)));
    CHECK(!ZSTD_isError(ZSTD_CCtx_setParameter(z, ZSTD_c_windowLog, ZSTD_WINDOW_LOG)));
    c->context = z;
}

enum err compressor_init(struct compressor *c, int codec, int32_t level, size_t limit)
{
    if (codec < COMPRESSION_NONE || codec > COMPRESSION_ZSTD)
        return ERR_UNSUPPORTED_COMPRESSION_TYPE;
    *c = (struct compressor){
        .codec = codec,
        .limit = limit,
        .block = xmalloc(BLOCK_BYTES),
        .out = iobuf_new(BLOCK_BYTES),
    };
    if (codec == COMPRESSION_GZIP)
        begin_gzip(c, level);
    else if (codec == COMPRESSION_SNAPPY)
        begin_snappy(c);
    else if (codec == COMPRESSION_LZ4)
        begin_lz4(c, level);
    else if (codec == COMPRESSION_ZSTD)
        begin_zstd(c, level);
    return ERR_NONE;
}

void compressor_deinit(struct compressor *c)
{
    if (c->codec == COMPRESSION_GZIP) {
        deflateEnd(c->context);
        free(c->context);
    } else if (c->codec == COMPRESSION_LZ4) {
        LZ4F_freeCompressionContext(c->context);
    } else if (c->codec == COMPRESSION_ZSTD) {
        ZSTD_freeCCtx(c->context);
    }
    free(c->block);
    if (c->out != NULL)
        iobuf_unref(c->out);
}

static void pack_none(struct compressor *c)
{
    memcpy(room(c, c->block_size), c->block, c->block_size);
    c->used += c->block_size;
}

static void pack_gzip(struct compressor *c, bool last)
{
    z_stream *z = c->context;

    z->next_in = c->block;
    z->avail_in = (uInt)c->block_size;
    do {
        z->next_out = room(c, BLOCK_BYTES);
        z->avail_out = BLOCK_BYTES;
        CHECK(deflate(z, last ? Z_FINISH : Z_NO_FLUSH) != Z_STREAM_ERROR);
        c->used += BLOCK_BYTES - z->avail_out;
    } while (z->avail_out == 0);
}

static void pack_snappy(struct compressor *c)
{
    if (c->block_size == 0)
        return; /* nothing was written at all */

    size_t size = snappy_max_compressed_length(BLOCK_BYTES);
    uint8_t *p = room(c, 4 + size);

    CHECK(snappy_compress((const char *)c->block, c->block_size, (char *)p + 4, &size) ==
          SNAPPY_OK);
    store_be32(p, (uint32_t)size);
    c->used += 4 + size;
}

static void pack_lz4(struct compressor *c, bool last)
{
    size_t bound = LZ4F_compressBound(c->block_size, NULL);
    size_t size =
        LZ4F_compressUpdate(c->context, room(c, bound), bound, c->block, c->block_size, NULL);

    CHECK(!LZ4F_isError(size));
    c->used += size;
    if (!last)
        return;
    bound = LZ4F_compressBound(0, NULL);
    size = LZ4F_compressEnd(c->context, room(c, bound), bound, NULL);
    CHECK(!LZ4F_isError(size));
    c->used += size;
}

static void pack_zstd(struct compressor *c, bool last)
{
    ZSTD_inBuffer from = {c->block, c->block_size, 0};
    size_t left;

    do {
        ZSTD_outBuffer to = {room(c, BLOCK_BYTES), BLOCK_BYTES, 0};
        left = ZSTD_compressStream2(c->context, &to, &from, last ? ZSTD_e_end : ZSTD_e_continue);
        CHECK(!ZSTD_isError(left));
        c->used += to.pos;
    } while (last ? left > 0 : from.pos < from.size);
}

/* Compresses the block; the last one ends the stream. */
static enum err pack(struct compressor *c, bool last)
{
    switch (c->codec) {
    case COMPRESSION_GZIP:
        pack_gzip(c, last);
        break;
    case COMPRESSION_SNAPPY:
        pack_snappy(c);
        break;
    case COMPRESSION_LZ4:
        pack_lz4(c, last);
        break;
    case COMPRESSION_ZSTD:
        pack_zstd(c, last);
        break;
    default:
        pack_none(c);
        break;
    }
    c->block_size = 0;
    return c->used <= c->limit ? ERR_NONE : ERR_TOO_LARGE;
}

enum err compressor_write(struct compressor *c, const uint8_t *in, size_t size)
{
    while (size > 0) {
        /* Only when more comes: the last block is packed as such, which zstd does better. */
        enum err err = c->block_size == BLOCK_BYTES ? pack(c, false) : ERR_NONE;
        if (err != ERR_NONE)
            return err;
        size_t piece = MIN(size, BLOCK_BYTES - c->block_size);
        memcpy(c->block + c->block_size, in, piece);
        c->block_size += piece;
        in += piece;
        size -= piece;
    }
    return ERR_NONE;
}

enum err compressor_finish(struct compressor *c, struct iobuf **out)
{
    enum err err = pack(c, true);

    if (err != ERR_NONE)
        return err;
    c->out->len = c->used;
    *out = c->out;
    c->out = NULL;
    return ERR_NONE;
}

enum err compress_all(int codec, int32_t level, const uint8_t *in, size_t in_size,
                      struct iobuf **out)
{
    struct compressor c;
    enum err err = compressor_init(&c, codec, level, COMPRESS_BYTES_MAX);

    if (err != ERR_NONE)
        return err;
    err = compressor_write(&c, in, in_size);
    if (err == ERR_NONE)
        err = compressor_finish(&c, out);
    compressor_deinit(&c);
    return err;
}
