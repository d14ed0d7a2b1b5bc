/* storage/tier/tier_codec.h -- the frame that footers, manifests and pages share: four letters, a
 * version, the place and the name, the content, and a CRC-32C.
 *
 * This is a core. Thread: one at a time.
 */
#ifndef FLUXMQ_STORAGE_TIER_CODEC_H
#define FLUXMQ_STORAGE_TIER_CODEC_H

#include "protocol/base/buffer.h"
#include "storage/tier/tier_key.h"

void tier_codec_begin(struct buffer *b, size_t size_max, const char magic[4],
                      const struct tier_place *place, struct tier_name name);
/* Writes the lowest `size` bytes of the number. */
void tier_codec_put(struct buffer *b, int64_t value, size_t size);
/* Returns the malloc'ed bytes, or NULL if they exceed `size_max`. */
uint8_t *tier_codec_end(struct buffer *b, size_t *size);

/* Returns a reader of the content. It has failed if the frame is damaged. */
struct byte_reader tier_codec_open(struct bytes in, const char magic[4], struct tier_place *place,
                                   struct tier_name *name);
/* Reads a count of items that take at least `item_bytes` each, and allocates `size` bytes for each.
 * If the input cannot hold them, the reader fails and the count is 0. */
void *tier_codec_take_array(struct byte_reader *r, size_t item_bytes, size_t size, int32_t *count);
static inline void tier_codec_require(struct byte_reader *r, bool condition)
{
    r->failed = r->failed || !condition;
}
/* Whether the content was valid and has been read whole. */
static inline bool tier_codec_is_done(const struct byte_reader *r)
{
    return !r->failed && bytes_left(r) == 0;
}

#endif
