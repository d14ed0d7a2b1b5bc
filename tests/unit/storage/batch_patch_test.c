/* Which of another replica's batches may replace damaged bytes (RR1 and RR2). */
#include "storage/format/batch_patch.h"

#include <setjmp.h>
#include <stdarg.h>
#include <string.h>
#include <cmocka.h>

#include "protocol/base/bytes.h"
#include "protocol/records/crc32c.h"
#include "protocol/records/record_batch.h"

#define BATCH ((size_t)80)
#define SIZE  (3 * BATCH)

struct piece {
    uint8_t bytes[SIZE];
};

/* Three batches from offset 10 on, each filled with one of the letters. */
static struct piece piece_of(const char *letters, uint32_t epoch)
{
    struct piece out = {{0}};

    for (size_t k = 0; k < 3; k++) {
        uint8_t *b = out.bytes + k * BATCH;

        store_be64(b, 10 + k);
        store_be32(b + 8, BATCH - RECORD_BATCH_PREFIX_SIZE);
        store_be32(b + 12, epoch);
        b[16] = RECORD_BATCH_MAGIC;
        memset(b + RECORD_BATCH_HEADER_SIZE, letters[k], BATCH - RECORD_BATCH_HEADER_SIZE);
        store_be32(b + 17, crc32c(0, b + RECORD_BATCH_CRC_START, BATCH - RECORD_BATCH_CRC_START));
    }
    return out;
}

static size_t patch_size(struct piece own, struct piece theirs)
{
    return batch_patch_size(own.bytes, theirs.bytes, SIZE, 10, 0);
}

static void each_flipped_bit_is_patched(UNUSED void **state)
{
    assert_int_equal(patch_size(piece_of("abc", 4), piece_of("abc", 4)), 0);
    for (size_t bit = 0; bit < 2 * BATCH * 8; bit++) {
        struct piece own = piece_of("abc", 4);

        own.bytes[bit / 8] ^= (uint8_t)(1U << bit % 8);
        assert_true(patch_size(own, piece_of("abc", 4)) > bit / 8);
    }
}

static void erased_batches_need_a_later_batch_of_the_same_history(UNUSED void **state)
{
    struct piece own = piece_of("abc", 4);

    memset(own.bytes, 0, 2 * BATCH);
    assert_int_equal(patch_size(own, piece_of("abc", 4)), SIZE);
    assert_int_equal(patch_size(own, piece_of("xyc", 5)), 0);
    memset(own.bytes, 0, SIZE);
    assert_int_equal(patch_size(own, piece_of("abc", 4)), 0);
}

static void a_readable_batch_is_never_replaced(UNUSED void **state)
{
    struct piece own = piece_of("abc", 4);

    memset(own.bytes, 0, BATCH);
    assert_int_equal(patch_size(own, piece_of("axc", 4)), 0);
}

static void a_damaged_piece_is_refused(UNUSED void **state)
{
    const size_t places[] = {7, 15, 70}; /* the offset, the epoch and a record */

    for (size_t k = 0; k < ARRAY_COUNT(places); k++) {
        struct piece own = piece_of("abc", 4), theirs = own;

        own.bytes[BATCH - 1] ^= 1;
        theirs.bytes[places[k]] ^= 1;
        assert_int_equal(patch_size(own, theirs), 0);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(each_flipped_bit_is_patched),
        cmocka_unit_test(erased_batches_need_a_later_batch_of_the_same_history),
        cmocka_unit_test(a_readable_batch_is_never_replaced),
        cmocka_unit_test(a_damaged_piece_is_refused),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
