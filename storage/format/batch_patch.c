#include "storage/format/batch_patch.h"

#include <string.h>

#include "protocol/base/mutant.h"
#include "protocol/records/record_batch.h"

enum { AT_LEADER_EPOCH = 12, AT_CRC = 17 };

static bool is_valid(const uint8_t *p, size_t size, struct record_batch *b)
{
    return record_batch_parse(p, size, b) == ERR_NONE && record_batch_crc_ok(b);
}

static bool has_same_content(const uint8_t *own, const struct record_batch *b)
{
    return load_be32(own + AT_CRC) == b->crc ||
           memcmp(own + RECORD_BATCH_CRC_START, b->ptr + RECORD_BATCH_CRC_START,
                  (size_t)b->size_bytes - RECORD_BATCH_CRC_START) == 0;
}

/* If two logs have one batch of one leader at one offset, they have one history up to there. */
static bool is_same_batch(const uint8_t *own, const struct record_batch *b, int64_t expected_offset)
{
    return (int32_t)load_be32(own + AT_LEADER_EPOCH) == b->partition_leader_epoch &&
           ((int64_t)load_be64(own) == b->base_offset || b->base_offset == expected_offset) &&
           has_same_content(own, b);
}

size_t batch_patch_size(const uint8_t *own, const uint8_t *theirs, size_t size, int64_t offset,
                        int32_t epoch)
{
    struct record_batch b, mine;
    bool differs = false;

    for (size_t at = 0; is_valid(theirs + at, size - at, &b); at += (size_t)b.size_bytes) {
        if (b.base_offset < offset || b.base_offset >= INT64_MAX - INT32_MAX ||
            b.last_offset_delta < 0 || b.partition_leader_epoch < epoch)
            return 0;
        if (is_valid(own + at, size - at, &mine) && mine.crc != b.crc)
            return 0; /* RR1 */
        differs = differs || memcmp(own + at, theirs + at, (size_t)b.size_bytes) != 0;
        if (differs && (is_same_batch(own + at, &b, offset) || MUTANT(480)))
            return at + (size_t)b.size_bytes;
        offset = record_batch_last_offset(&b) + 1;
        epoch = b.partition_leader_epoch;
    }
    return 0;
}
