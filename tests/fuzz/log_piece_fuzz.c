/* Any bytes as another replica's response, and as its piece. In the second case they get right
 * CRCs, and the original bytes are the damaged log. */
#include <stdlib.h>
#include <string.h>

#include "broker/replicas/log_question.h"
#include "protocol/records/crc32c.h"
#include "protocol/records/record_batch.h"
#include "storage/format/batch_patch.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void decode(const uint8_t *data, size_t size)
{
    struct offset_for_leader_epoch_response_epoch_end_offset answer;
    struct peer_piece piece;
    struct arena a;

    arena_init(&a, (size_t)1 << 20);
    if (log_question_decode(data, size, 0, &a, &answer) == ERR_NONE)
        (void)own_tag_get(&a, answer.unknown_tags, OWN_TAG_PIECE, &peer_piece_desc, &piece);
    arena_deinit(&a);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    if (size == 0)
        return 0;

    uint8_t *piece = memcpy(xmalloc(size), data, size);
    struct record_batch b;

    for (size_t at = 0; record_batch_parse(piece + at, size - at, &b) == ERR_NONE;
         at += (size_t)b.size_bytes) {
        uint8_t *covered = piece + at + RECORD_BATCH_CRC_START;

        store_be32(covered - 4, crc32c(0, covered, (size_t)b.size_bytes - RECORD_BATCH_CRC_START));
    }

    struct record_batch_iterator patch = {piece, batch_patch_size(data, piece, size, 0, 0)};

    while (patch.left > 0)
        CHECK(record_batch_next(&patch, &b) == ERR_NONE && record_batch_crc_ok(&b));
    CHECK(batch_patch_size(piece, data, size, 0, 0) == 0);
    decode(data, size);
    free(piece);
    return 0;
}
