/* storage/tier/tier_object.h -- a data object of the bucket: whole batches, and then a footer.
 *
 * The batches are those of the log, byte for byte. They are divided into *blocks* of whole batches.
 * A reader finds a block by offset or by time in the footer, reads it, and checks its CRC.
 *
 * The footer is big-endian:
 *   "FMTF", int16 version (0), folder, int32 partition, int64 generation, int64 id,
 *   int32 count, and for each block: int64 end offset, int64 greatest timestamp, int32 size,
 *     uint32 CRC-32C;
 *   int32 count, and for each aborted transaction: int64 producer id, int64 first offset,
 *     int64 offset of its marker;
 *   uint32 CRC-32C of all that precedes it in the footer.
 *
 * This is a core. Thread: one at a time; a decoded footer may be read by any.
 */
#ifndef FLUXMQ_STORAGE_TIER_OBJECT_H
#define FLUXMQ_STORAGE_TIER_OBJECT_H

#include "storage/format/txn_index.h"
#include "storage/tier/tier_key.h"

/* An object or a block is larger only if it has a single batch. */
#define TIER_OBJECT_BYTES     ((size_t)16 << 20)
#define TIER_BLOCK_BYTES      ((size_t)1 << 20)
#define TIER_FOOTER_BYTES_MAX ((size_t)64 << 20)

struct tier_block {
    int64_t end_offset; /* after its last batch */
    int64_t max_timestamp_ms;
    uint32_t position, size_bytes, crc;
};

struct tier_aborted {
    int64_t producer_id, first_offset, marker_offset;
};

struct tier_footer {
    struct tier_place place;
    struct tier_name name;
    struct tier_block *blocks; /* at least one; their end offsets ascend */
    /* TS4: every aborted transaction that overlaps the object, in the order of the markers. */
    struct tier_aborted *aborted;
    int32_t block_count, aborted_count;
};

void tier_footer_deinit(struct tier_footer *f);
/* The memory that it holds. */
size_t tier_footer_bytes(const struct tier_footer *f);
/* malloc'ed. */
uint8_t *tier_footer_encode(const struct tier_footer *f, size_t *size);
/* After a failure, `out` is empty. */
MUST_USE bool tier_footer_decode(struct bytes in, struct tier_footer *out);

/* The first block that ends above `offset`, or `block_count`. */
int32_t tier_footer_find(const struct tier_footer *f, int64_t offset);
/* The aborted transactions for a response that was asked for `from` and ends at `to`, as
 * log_read() gives them. `*out` is malloc'ed, or NULL. */
size_t tier_footer_aborted(const struct tier_footer *f, int64_t from, int64_t to,
                           struct aborted_transaction **out);
/* Whether these `b->size_bytes` bytes are the block. */
MUST_USE bool tier_block_is_intact(const struct tier_block *b, const uint8_t *bytes);

#endif
