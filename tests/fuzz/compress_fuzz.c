/* Any bytes as input of each codec: no read or write outside, no more output than the limit, the
 * same outcome from reads of every size, and what comes out compresses and comes back.
 * Whether the input ends well, fails or is abandoned, its context then decodes a valid frame.
 */
#include <stdlib.h>

#include "protocol/base/check.h"
#include "protocol/records/compress.h"

#define LIMIT ((size_t)1 << 20)

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

/* Reads in pieces of `piece` bytes into `out`, which has room for LIMIT. */
static enum err read_all(int codec, const uint8_t *in, size_t in_size, size_t piece, uint8_t *out,
                         size_t *total)
{
    struct decompressor d;
    size_t got = 1;

    *total = 0;
    decompressor_init(&d);
    enum err err = decompressor_start(&d, codec, in, in_size, LIMIT);
    while (err == ERR_NONE && got > 0) {
        size_t asked = MIN(piece, LIMIT + 1 - *total);
        err = decompressor_read(&d, out + *total, asked, &got);
        CHECK(got <= asked);
        *total += got;
        CHECK(*total <= LIMIT);
    }
    decompressor_deinit(&d);
    return err;
}

/* Reads at most `reads` pieces of the input, and then a valid frame with the same context. */
static void check_context_survives(int codec, const uint8_t *in, size_t in_size, size_t piece,
                                   size_t reads, uint8_t *out)
{
    static const uint8_t text[] = "a valid frame of another client";
    struct decompressor d;
    struct iobuf *valid;
    size_t got = 1, total = 0;

    if (compress_all(codec, 1, text, sizeof text, &valid) != ERR_NONE)
        return; /* no such codec */
    decompressor_init(&d);
    enum err err = decompressor_start(&d, codec, in, in_size, LIMIT);
    for (; err == ERR_NONE && got > 0 && reads > 0; reads--)
        err = decompressor_read(&d, out, piece, &got);

    CHECK(decompressor_start(&d, codec, valid->ptr, valid->len, sizeof text) == ERR_NONE);
    do {
        CHECK(decompressor_read(&d, out + total, sizeof text, &got) == ERR_NONE);
        total += got;
    } while (got > 0);
    CHECK(total == sizeof text);
    CHECK(memcmp(out, text, total) == 0);
    CHECK(!d.irregular);
    decompressor_deinit(&d);
    iobuf_unref(valid);
}

/* First byte: the codec, and the size of the pieces to read in. */
int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct iobuf *packed;
    size_t total, again;

    if (size == 0)
        return 0;
    int codec = data[0] & 7;
    size_t piece = (size_t)1 << (data[0] >> 3) % 13;
    uint8_t *out = malloc(LIMIT + 1), *back = malloc(LIMIT + 1);

    enum err err = read_all(codec, data + 1, size - 1, 4096, out, &total);
    if (piece >= 64 || total <= 65536) /* a bomb a byte at a time teaches nothing */
        CHECK(read_all(codec, data + 1, size - 1, piece, back, &again) == err);
    if (err == ERR_NONE) {
        CHECK(compress_all(codec, 1, out, total, &packed) == ERR_NONE);
        CHECK(read_all(codec, packed->ptr, packed->len, 4096, back, &again) == ERR_NONE);
        CHECK(again == total);
        CHECK(memcmp(out, back, total) == 0);
        iobuf_unref(packed);
    }
    check_context_survives(codec, data + 1, size - 1, piece, 1, out);
    check_context_survives(codec, data + 1, size - 1, 4096, SIZE_MAX, out);
    free(out);
    free(back);
    return 0;
}
