/* bench/floor/floor_codecs.h -- decompresses a batch as cheaply as the libraries allow.
 *
 * It keeps one context and one buffer, copies nothing, and does not look at the output.
 */
#ifndef FLUXMQ_BENCH_FLOOR_CODECS_H
#define FLUXMQ_BENCH_FLOOR_CODECS_H

#include "protocol/records/record_batch.h"

#define FLOOR_DECOMPRESSED_MAX ((size_t)64 << 20)

/* It starts zeroed. */
struct floor_codecs {
    struct LZ4F_dctx_s *lz4;
    struct ZSTD_DCtx_s *zstd;
    uint8_t output[FLOOR_DECOMPRESSED_MAX];
};

/* Returns false if the batch is damaged, or has a codec other than none, lz4 and zstd. */
bool floor_codecs_decompress(struct floor_codecs *c, const struct record_batch *batch);

#endif
