/* The key hash, the key map and fluxmq-cleaned. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "storage/cleaner/key_map.h"
#include "storage/format/cleaned_state.h"

/* From `openssl mac` with SIPHASH, size 16, one and three rounds, and the key and the input 00 01
 * 02 and so on. */
static void the_hash_is_siphash_1_3(void **state)
{
    static const struct {
        size_t size;
        uint64_t first, second;
    } vectors[] = {
        {0, 0xE77EBCB22788A5BE, 0xFD62DB6ADD303001},  {1, 0xFC6F370460D3EDA8, 0x5E0573CC2B2FF063},
        {8, 0xAA12FEE1D5E3DAB4, 0x724F16AB35F9C799},  {15, 0xC17E5505B2BD526C, 0x2921CDEC1E7E0109},
        {63, 0x4C5800E34EFE426F, 0x079F6B0AA75260AD},
    };
    const struct key_secret secret = {0x0706050403020100, 0x0f0e0d0c0b0a0908};
    uint8_t input[64];

    (void)state;
    for (size_t i = 0; i < sizeof input; i++)
        input[i] = (uint8_t)i;
    for (size_t i = 0; i < ARRAY_COUNT(vectors); i++) {
        size_t size = vectors[i].size;

        for (size_t first_piece = 0; first_piece <= size; first_piece++) {
            struct key_hasher h = key_hasher_begin(&secret);
            size_t taken = key_hasher_add(&h, input, first_piece);
            struct key_hash hash = key_hasher_end(&h, input + taken, size - taken, size);

            assert_true(hash.low == __builtin_bswap64(vectors[i].first));
            assert_true(hash.high == __builtin_bswap64(vectors[i].second));
        }
    }
}

/* All these hashes want the last slot, and each differs from another in only one half. */
static void keys_that_share_a_slot_stay_apart(void **state)
{
    struct key_map m;
    bool has_tombstone;

    (void)state;
    assert_true(key_map_init(&m, 200, 1 << 20, 0.9));
    for (uint64_t i = 0; i < 200; i++)
        assert_true(
            key_map_add(&m, &(struct key_hash){UINT64_MAX - i % 10, i / 10 % 10}, i == 170));
    assert_int_equal(m.key_count, 100);
    assert_int_equal(key_map_count_live(&m, 0, 100, &has_tombstone), 0);
    assert_int_equal(key_map_count_live(&m, 37, 133, &has_tombstone), 70);
    assert_false(has_tombstone);
    assert_int_equal(key_map_count_live(&m, 170, 1, &has_tombstone), 1);
    assert_true(has_tombstone);
    assert_true(key_map_has(&m, (struct key_hash){UINT64_MAX, 9}));
    assert_false(key_map_has(&m, (struct key_hash){UINT64_MAX, 10}));
    key_map_deinit(&m);
}

static void a_full_map_refuses_only_new_keys(void **state)
{
    static const double load_factors[] = {-1, 0, 0.9, 1, 7};

    (void)state;
    for (size_t k = 0; k < ARRAY_COUNT(load_factors); k++) {
        struct key_map m;
        uint64_t n = 0;

        assert_true(key_map_init(&m, UINT64_MAX, 4096, load_factors[k]));
        assert_true(m.bytes <= 4096);
        while (key_map_add(&m, &(struct key_hash){n << 58, n}, false))
            n++;
        assert_true(n > 0 && n == m.record_count);
        assert_false(key_map_has(&m, (struct key_hash){n << 58, n}));
        while (key_map_add(&m, &(struct key_hash){0, 0}, false))
            continue;
        assert_int_equal(m.record_count, m.records_max);
        key_map_deinit(&m);
    }
}

/* Kafka's map holds 5,033,164 keys in the default buffer. */
static void the_default_buffer_holds_more_keys_than_kafkas(void **state)
{
    struct key_map m;

    (void)state;
    assert_true(key_map_init(&m, UINT64_MAX, 134217728, 0.9));
    assert_true(m.bytes <= 134217728 && m.keys_max > 5033164);
    key_map_deinit(&m);
    assert_true(key_map_init(&m, 1000, 134217728, 0.9));
    assert_true(m.bytes < 30000 && m.keys_max >= 1000);
    key_map_deinit(&m);
}

static void any_changed_byte_of_the_state_file_is_noticed(void **state)
{
    struct cleaned_state written = {1, 2, 3, 4, 5, INT64_MAX}, read;
    struct text t = {.ptr = NULL};

    (void)state;
    cleaned_state_format(&t, &written);
    assert_true(cleaned_state_parse((uint8_t *)t.ptr, t.size, &read));
    assert_memory_equal(&read, &written, sizeof read);
    for (size_t i = 0; i < t.size; i++) {
        t.ptr[i] ^= 1;
        assert_false(cleaned_state_parse((uint8_t *)t.ptr, t.size, &read));
        t.ptr[i] ^= 1;
        assert_false(cleaned_state_parse((uint8_t *)t.ptr, i, &read));
    }
    text_deinit(&t);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(the_hash_is_siphash_1_3),
        cmocka_unit_test(keys_that_share_a_slot_stay_apart),
        cmocka_unit_test(a_full_map_refuses_only_new_keys),
        cmocka_unit_test(the_default_buffer_holds_more_keys_than_kafkas),
        cmocka_unit_test(any_changed_byte_of_the_state_file_is_noticed),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
