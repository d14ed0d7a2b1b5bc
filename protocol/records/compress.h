/* protocol/records/compress.h -- Kafka's codecs: gzip, snappy, lz4, zstd; and none.
 *
 * What each codec is on the wire, and what we take:
 *   gzip    RFC 1952; several members in a row are one stream, as Java reads them.
 *   snappy  as Java's SnappyOutputStream frames it: 0x82 "SNAPPY" 0x00, version and compatible
 *           version (two big-endian int32), then blocks of a big-endian int32 length and that many
 *           bytes of raw snappy; a further header may stand where a block could. Without that
 *           header the whole input is one raw snappy block (librdkafka and others send it so).
 *   lz4     one LZ4 frame (v1.6.x) with independent blocks, for Java reads no other.
 *   zstd    RFC 8878 frames; several in a row are one stream.
 *
 * Kafka also accepts some input that not every consumer can read. It is decoded here too, and
 * marked `irregular`: bytes behind the last gzip member or the lz4 frame (further lz4 frames
 * included), up to three bytes behind the last snappy block, a snappy header of version 0, and
 * zstd's skippable frames.
 *
 * No input affects how the next one is decoded, even if it failed or was not read to its end.
 * A compressor's context is never reused.
 *
 * Decompression pulls: the caller asks for the next bytes and never needs the whole, and there is
 * a hard limit on what comes out, so that a small input cannot become much work. Memory: the
 * library's window (lz4 some 4 MB, zstd as much of the frame's window as output has filled) and,
 * for snappy, one block, whose size is checked against what its input could expand to.
 *
 * Thread: one at a time per compressor and decompressor.
 */
#ifndef FLUXMQ_COMPRESS_H
#define FLUXMQ_COMPRESS_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "protocol/base/bytes.h"
#include "protocol/base/err.h"
#include "protocol/base/iobuf.h"

/* Kafka's numbers, in the low three bits of a batch's attributes; 5 to 7 are nobody's. */
enum compression {
    COMPRESSION_NONE = 0,
    COMPRESSION_GZIP = 1,
    COMPRESSION_SNAPPY = 2,
    COMPRESSION_LZ4 = 3,
    COMPRESSION_ZSTD = 4,
};

/* Kafka's default level of the codec: gzip -1, lz4 9, zstd 3. */
#define COMPRESSION_LEVEL_DEFAULT INT32_MIN

/* "none", "gzip", "snappy", "lz4", "zstd"; "unknown" for other numbers. */
const char *compression_name(int codec);

/* Keeps the libraries' contexts from one input to the next: give each worker one. */
struct decompressor {
    int codec;
    const uint8_t *in; /* borrowed since decompressor_start(); what has not been read yet */
    size_t in_left;
    size_t out_left;     /* until the limit */
    enum err failed;     /* stays */
    bool frame_open;     /* inside a frame, or before the first: the input may not end here */
    bool irregular;      /* see above; final once the input has been read to its end */
    bool lz4_unfinished; /* the last lz4 frame was abandoned or failed */

    bool snappy_framed;
    uint8_t *block; /* snappy: the decoded block */
    size_t block_at, block_end, block_capacity;

    void *gzip, *lz4, *zstd; /* the libraries' contexts, made when first needed */
};

void decompressor_init(struct decompressor *d);
void decompressor_deinit(struct decompressor *d);

/* Begins another input, which must stay valid while it is read; more than `limit` bytes never come
 * out of it. ERR_UNSUPPORTED_COMPRESSION_TYPE. */
MUST_USE enum err decompressor_start(struct decompressor *d, int codec, const uint8_t *in,
                                     size_t in_size, size_t limit);
/* Up to `size` bytes (> 0) of output; *got is 0 only at the end of the input, which is then known
 * to be whole. Errors stay: ERR_CORRUPT_MESSAGE (cannot be decoded), ERR_TOO_LARGE (there is more
 * than the limit; a part of it may have been handed out). */
MUST_USE enum err decompressor_read(struct decompressor *d, uint8_t *out, size_t size, size_t *got);

/* Takes its input in pieces, of which it holds one block, and stops when the output is too much. */
struct compressor {
    int codec;
    size_t limit;
    uint8_t *block; /* input that is not compressed yet */
    size_t block_size;
    struct iobuf *out; /* `used` bytes of output; its len is the room */
    size_t used;
    void *context; /* the library's */
};

/* As Kafka's Java clients write it. A level outside the codec's range is brought into it; snappy
 * has none. ERR_UNSUPPORTED_COMPRESSION_TYPE (then there is nothing to deinitialise). */
MUST_USE enum err compressor_init(struct compressor *c, int codec, int32_t level, size_t limit);
void compressor_deinit(struct compressor *c);
/* ERR_TOO_LARGE: more than `limit` bytes have come out; nothing can follow. */
MUST_USE enum err compressor_write(struct compressor *c, const uint8_t *in, size_t size);
/* Ends the stream and hands it out; same error, then *out is untouched. */
MUST_USE enum err compressor_finish(struct compressor *c, struct iobuf **out);

/* The same in one call. ERR_UNSUPPORTED_COMPRESSION_TYPE, ERR_TOO_LARGE (over 1 GB). */
MUST_USE enum err compress_all(int codec, int32_t level, const uint8_t *in, size_t in_size,
                               struct iobuf **out);

#endif
