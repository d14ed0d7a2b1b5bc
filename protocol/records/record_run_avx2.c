/* A record's position depends on the length of the record before it, so a scalar loop follows the
 * lengths. Each of eight lanes then decodes and checks the other fields of one record. */
#include "protocol/records/record_run_avx2.h"

#include "protocol/base/bytes.h"
#include "protocol/records/record_marks.h"

#if defined(__x86_64__)
#include <immintrin.h>

#define AVX2   __attribute__((target("avx2")))
#define INLINE static inline __attribute__((always_inline))
#define ALL(n) _mm256_set1_epi32(n)

#define LANES          8
#define BLOCK          64 /* records */
#define PREFETCH_BYTES 512
/* Positions are 32-bit numbers, to which a lane adds lengths of less than 8 KB. */
#define POSITION_MAX ((size_t)1 << 30)

/* ---- the lengths ---- */

struct block {
    int32_t heads[BLOCK], stops[BLOCK]; /* where the timestamp delta starts, and the record ends */
    uint32_t front[BLOCK], back[BLOCK]; /* the eight bytes from the timestamp delta on */
};

/* Notes up to `count` records from position `at` on, and returns how many. Each lies within `size`,
 * and its last byte, which should be its count of headers, is 0. */
INLINE int32_t follow_lengths(const uint8_t *p, size_t size, size_t at, int32_t count,
                              struct block *b)
{
    int32_t i = 0;

    for (; i < count && at + RECORD_RUN_HEAD_BYTES <= size; i++) {
        size_t zigzag = p[at++];

        if (zigzag >= 0x80)
            zigzag += ((size_t)p[at++] << 7) - 0x80;
        b->heads[i] = (int32_t)at + 1;
        b->front[i] = load_le32(p + at + 1);
        b->back[i] = load_le32(p + at + 5);
        at += zigzag / 2;
        b->stops[i] = (int32_t)at;
        /* The mask refuses a negative length, and one that has a third byte. */
        if ((zigzag & ~(size_t)0x3ffe) != 0 || at > size || p[at - 1] != 0)
            break;
        if (at + PREFETCH_BYTES + 64 < size) {
            __builtin_prefetch(p + at + PREFETCH_BYTES);
            __builtin_prefetch(p + at + PREFETCH_BYTES + 64);
        }
    }
    return i;
}

/* ---- the fields ---- */

AVX2 static inline __m256i load_lanes(const void *p)
{
    return _mm256_loadu_si256(p);
}

/* All ones in each lane that is odd, which is to say negative in zigzag form. */
AVX2 static inline __m256i where_odd(__m256i zigzag)
{
    return _mm256_srai_epi32(_mm256_slli_epi32(zigzag, 31), 31);
}

/* Returns the varint at the start of each lane of `word` in zigzag form, and moves *at over it. If
 * it has more than two bytes, that lane of *bad becomes nonzero. */
AVX2 static inline __m256i take_varints(__m256i word, __m256i *at, __m256i *bad)
{
    __m256i has_two = _mm256_srai_epi32(_mm256_slli_epi32(word, 24), 31);
    __m256i high = _mm256_and_si256(_mm256_srli_epi32(word, 1), has_two);

    *bad = _mm256_or_si256(*bad, _mm256_and_si256(high, ALL(0x4000)));
    *at = _mm256_sub_epi32(_mm256_add_epi32(*at, ALL(1)), has_two);
    return _mm256_or_si256(_mm256_and_si256(word, ALL(0x7f)), _mm256_and_si256(high, ALL(0x3f80)));
}

/* The position after a key or a value. A negative length means null. */
AVX2 static inline __m256i skip_bytes(__m256i at, __m256i zigzag)
{
    return _mm256_add_epi32(at,
                            _mm256_andnot_si256(where_odd(zigzag), _mm256_srli_epi32(zigzag, 1)));
}

/* The four bytes at `at`, which is at most four bytes after the head of records i to i + 7. */
AVX2 static inline __m256i head_word(const struct block *b, int32_t i, __m256i at)
{
    __m256i bits = _mm256_slli_epi32(_mm256_sub_epi32(at, load_lanes(b->heads + i)), 3);

    return _mm256_or_si256(
        _mm256_srlv_epi32(load_lanes(b->front + i), bits),
        _mm256_sllv_epi32(load_lanes(b->back + i), _mm256_sub_epi32(ALL(32), bits)));
}

/* All ones in each lane whose key or value the marks do not accept. Its length is `zigzag`, which
 * was read from the start of `word`, and its bytes start at `at`. */
AVX2 INLINE __m256i where_unmarked(const uint8_t *p, __m256i last, const struct record_marks *m,
                                   __m256i word, __m256i zigzag, __m256i at)
{
    if (!record_marks_are_needed(m))
        return ALL(0);

    /* If the gather's position is lowered, the field is too short or the record is refused. */
    __m256i rest_at = _mm256_min_epi32(_mm256_add_epi32(at, ALL(1)), last);
    __m256i rest = _mm256_i32gather_epi32((const void *)p, rest_at, 1);
    __m256i length_bits =
        _mm256_add_epi32(ALL(8), _mm256_and_si256(_mm256_srli_epi32(word, 4), ALL(8)));
    __m256i first = _mm256_and_si256(_mm256_srlv_epi32(word, length_bits), ALL(0xff));
    __m256i marked = ALL(0);

    for (const struct record_mark *k = m->kept; k < m->kept + m->count; k++) {
        if (k->is_in_header || k->size != RECORD_MARK_BYTES_MIN)
            continue;
        marked = _mm256_or_si256(
            marked,
            _mm256_and_si256(_mm256_cmpeq_epi32(first, ALL(k->bytes[0])),
                             _mm256_cmpeq_epi32(rest, ALL((int32_t)load_le32(k->bytes + 1)))));
    }
    marked =
        _mm256_and_si256(marked, _mm256_cmpgt_epi32(zigzag, ALL(2 * RECORD_MARK_BYTES_MIN - 1)));
    return _mm256_xor_si256(_mm256_or_si256(marked, where_odd(zigzag)), ALL(-1));
}

/* What each lane has seen. `keys` is the OR of the key lengths in zigzag form. */
struct lanes {
    __m256i delta_min, delta_max, max_index, keys;
};

/* Adds records i to i + 7 of the block to *seen. If it refuses one, it adds none. */
AVX2 INLINE bool take_eight(const uint8_t *p, size_t size, const struct block *b, int32_t i,
                            int32_t index, const struct record_filter *filter, struct lanes *seen)
{
    __m256i indexes = _mm256_add_epi32(ALL(index), _mm256_setr_epi32(0, 1, 2, 3, 4, 5, 6, 7));
    __m256i at = load_lanes(b->heads + i), last = ALL((int32_t)size - 4), bad = ALL(0);
    __m256i time = take_varints(load_lanes(b->front + i), &at, &bad);
    __m256i offset = take_varints(head_word(b, i, at), &at, &bad);
    __m256i key_word = head_word(b, i, at), key = take_varints(key_word, &at, &bad);

    if (filter != NULL)
        bad = _mm256_or_si256(bad, where_unmarked(p, last, &filter->key, key_word, key, at));

    /* Invariant: the gather reads only within `size`, whatever the keys' lengths say. */
    at = skip_bytes(at, key);
    bad = _mm256_or_si256(bad, _mm256_cmpgt_epi32(at, last));

    __m256i word = _mm256_i32gather_epi32((const void *)p, _mm256_min_epi32(at, last), 1);
    __m256i value = take_varints(word, &at, &bad);

    if (filter != NULL)
        bad = _mm256_or_si256(bad, where_unmarked(p, last, &filter->value, word, value, at));

    /* Positions only grow, so every field lies in the record if the last one ends with it. */
    at = _mm256_add_epi32(skip_bytes(at, value), ALL(1));
    bad = _mm256_or_si256(bad, _mm256_xor_si256(at, load_lanes(b->stops + i)));
    bad = _mm256_or_si256(bad, _mm256_xor_si256(offset, _mm256_add_epi32(indexes, indexes)));
    if (!_mm256_testz_si256(bad, bad))
        return false;

    __m256i delta = _mm256_xor_si256(_mm256_srli_epi32(time, 1), where_odd(time));

    seen->max_index =
        _mm256_blendv_epi8(seen->max_index, indexes, _mm256_cmpgt_epi32(delta, seen->delta_max));
    seen->delta_max = _mm256_max_epi32(seen->delta_max, delta);
    seen->delta_min = _mm256_min_epi32(seen->delta_min, delta);
    seen->keys = _mm256_or_si256(seen->keys, key);
    return true;
}

/* Returns the least lane in every lane. */
AVX2 static inline __m256i least(__m256i v)
{
    v = _mm256_min_epi32(v, _mm256_permute2x128_si256(v, v, 1));
    v = _mm256_min_epi32(v, _mm256_shuffle_epi32(v, _MM_SHUFFLE(1, 0, 3, 2)));
    return _mm256_min_epi32(v, _mm256_shuffle_epi32(v, _MM_SHUFFLE(2, 3, 0, 1)));
}

AVX2 static inline void add_lanes(struct record_run *run, const struct lanes *seen)
{
    __m256i max = _mm256_xor_si256(least(_mm256_xor_si256(seen->delta_max, ALL(-1))), ALL(-1));
    __m256i has_max = _mm256_cmpeq_epi32(seen->delta_max, max);

    run->timestamp_delta_min = _mm256_cvtsi256_si32(least(seen->delta_min));
    run->timestamp_delta_max = _mm256_cvtsi256_si32(max);
    run->timestamp_max_index =
        _mm256_cvtsi256_si32(least(_mm256_blendv_epi8(ALL(INT32_MAX), seen->max_index, has_max)));
    run->has_null_key |= !_mm256_testz_si256(seen->keys, ALL(1));
}

AVX2 INLINE void extend(struct record_run *run, const uint8_t *p, size_t size, int32_t first,
                        int32_t index_end, const struct record_filter *filter)
{
    struct lanes seen = {ALL(run->timestamp_delta_min), ALL(run->timestamp_delta_max),
                         ALL(run->timestamp_max_index), ALL(0)};
    int32_t index = first + run->count;
    size_t at = run->size_bytes;
    struct block b;

    size = MIN(size, POSITION_MAX);
    /* The blocks start small and double, so that an early refusal wastes little work. */
    for (int32_t wanted = LANES;; wanted = MIN(2 * wanted, BLOCK)) {
        int32_t count = follow_lengths(p, size, at, MIN(index_end - index, wanted), &b), taken = 0;

        while (taken + LANES <= count &&
               take_eight(p, size, &b, taken, index + taken, filter, &seen))
            taken += LANES;
        if (taken > 0)
            at = (size_t)b.stops[taken - 1];
        index += taken;
        if (taken < wanted)
            break;
    }
    run->count = index - first;
    run->size_bytes = at;
    add_lanes(run, &seen);
}

AVX2 void record_run_extend_avx2(struct record_run *run, const uint8_t *p, size_t size,
                                 int32_t first, int32_t index_end)
{
    extend(run, p, size, first, index_end, NULL);
}

AVX2 void record_run_extend_filtered_avx2(struct record_run *run, const uint8_t *p, size_t size,
                                          int32_t first, int32_t index_end,
                                          const struct record_filter *filter)
{
    extend(run, p, size, first, index_end, filter);
}

#endif
