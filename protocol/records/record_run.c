#include "protocol/records/record_run.h"

#include "protocol/base/check.h"
#include "protocol/records/record_marks.h"
#include "protocol/records/record_run_avx2.h"

#define VARINT_BYTES 3
/* With fewer records than this, the AVX2 code does not gain what its start and its end cost. */
#define AVX2_RECORDS_MIN 32
/* With larger records, the time goes into waiting for memory, and the scalar code is faster. */
#define AVX2_RECORD_BYTES_MAX 512

#define INLINE static inline __attribute__((always_inline))

/* Reads a varint and leaves it in zigzag form, in which odd numbers are negative. The caller has
 * checked that VARINT_BYTES can be read. Returns false if the varint is longer. */
INLINE bool take_zigzag(const uint8_t **at, size_t *out)
{
    const uint8_t *p = *at;
    size_t v = p[0];

    if (v < 0x80) {
        *at = p + 1;
    } else if (LIKELY(p[1] < 0x80)) {
        v += ((size_t)p[1] << 7) - 0x80;
        *at = p + 2;
    } else if (LIKELY(p[2] < 0x80)) {
        v += ((size_t)p[1] << 7) + ((size_t)p[2] << 14) - 0x4080;
        *at = p + 3;
    } else {
        return false;
    }
    *out = v;
    return true;
}

/* Moves over the bytes of a key or a value, which must end at or before `stop`. A negative length
 * means null. */
INLINE bool skip_bytes(const uint8_t **at, size_t zigzag, const uint8_t *stop)
{
    if (zigzag & 1)
        return true;
    if (UNLIKELY((ptrdiff_t)(zigzag / 2) > stop - *at))
        return false;
    *at += zigzag / 2;
    return true;
}

/* Reads a length into *zigzag, and moves over that many bytes. */
INLINE bool skip_field(const uint8_t **at, const uint8_t *stop, const uint8_t *end, size_t *zigzag)
{
    return LIKELY(end - *at >= VARINT_BYTES) && take_zigzag(at, zigzag) &&
           skip_bytes(at, *zigzag, stop);
}

/* The field that has just been skipped, and so ends at `at`. */
INLINE struct bytes field_before(const uint8_t *at, size_t zigzag)
{
    return zigzag & 1 ? BYTES_NULL : (struct bytes){at - zigzag / 2, (int32_t)(zigzag / 2)};
}

/* What a filter looks at in one record. */
struct marked_parts {
    struct bytes key, value, key_header, value_header;
};

INLINE void note_header(const struct record_marks *m, struct bytes name, struct bytes value,
                        struct bytes *header)
{
    if (name.len == m->header.len && name.len > 0 &&
        record_marks_equal(name.ptr, m->header.ptr, (size_t)name.len))
        *header = value;
}

/* Whether [p, stop) is exactly a count of headers and those headers. */
INLINE bool are_headers(const uint8_t *p, const uint8_t *stop, const uint8_t *end,
                        const struct record_filter *filter, struct marked_parts *parts)
{
    size_t count, key, value;

    if (LIKELY(stop - p == 1))
        return *p == 0;
    if (end - p < VARINT_BYTES || !take_zigzag(&p, &count) || (count & 1))
        return false;
    for (; count > 0 && p < stop; count -= 2) {
        if (!skip_field(&p, stop, end, &key) || (key & 1))
            return false;

        struct bytes name = field_before(p, key);

        if (!skip_field(&p, stop, end, &value))
            return false;
        if (filter != NULL) {
            note_header(&filter->key, name, field_before(p, value), &parts->key_header);
            note_header(&filter->value, name, field_before(p, value), &parts->value_header);
        }
    }
    return count == 0 && p == stop;
}

/* Whether [at, stop) is exactly a value and headers, and the filter accepts the record. Its key
 * ends at `at`. */
INLINE bool is_rest_of_record(const uint8_t *at, const uint8_t *stop, const uint8_t *end,
                              size_t key, const struct record_filter *filter)
{
    struct marked_parts parts = {field_before(at, key), BYTES_NULL, BYTES_NULL, BYTES_NULL};
    size_t value;

    if (!skip_field(&at, stop, end, &value))
        return false;
    parts.value = field_before(at, value);
    return are_headers(at, stop, end, filter, &parts) &&
           (filter == NULL ||
            (record_marks_accept(&filter->key, parts.key_header, parts.key) &&
             record_marks_accept(&filter->value, parts.value_header, parts.value)));
}

/* Adds the records that follow the run, which starts at `start` with the index `first`. Without a
 * filter, `filter` is the constant NULL, so that the compiler leaves its code out. */
INLINE void extend(struct record_run *run, const uint8_t *start, size_t size, int32_t first,
                   int32_t index_end, const struct record_filter *filter)
{
    const uint8_t *p = start + run->size_bytes, *const end = start + size;
    int32_t index = first + run->count, max_index = run->timestamp_max_index;
    int32_t delta_min = run->timestamp_delta_min, delta_max = run->timestamp_delta_max;
    size_t key_bits = run->has_null_key;

    /* Invariant: every pointer stays within [start, end]. `at` may pass `stop` by a few varints,
     * and are_headers() then refuses the record. */
    for (; index < index_end && end - p >= RECORD_RUN_HEAD_BYTES; index++) {
        const uint8_t *at = p;
        size_t length, time, offset, key;

        if (UNLIKELY(!take_zigzag(&at, &length) || (length & 1) || length / 2 > (size_t)(end - at)))
            break;

        const uint8_t *stop = at + length / 2;

        at++; /* the attributes */
        if (UNLIKELY(!take_zigzag(&at, &time) || !take_zigzag(&at, &offset) ||
                     offset != 2 * (size_t)index || !take_zigzag(&at, &key) ||
                     !skip_bytes(&at, key, stop) || !is_rest_of_record(at, stop, end, key, filter)))
            break;

        int32_t delta = (int32_t)(time >> 1) ^ -(int32_t)(time & 1);

        if (delta > delta_max) {
            delta_max = delta;
            max_index = index;
        }
        delta_min = MIN(delta_min, delta);
        key_bits |= key;
        p = stop;
    }
    *run = (struct record_run){
        .count = index - first,
        .size_bytes = (size_t)(p - start),
        .timestamp_delta_min = delta_min,
        .timestamp_delta_max = delta_max,
        .timestamp_max_index = max_index,
        .has_null_key = (key_bits & 1) != 0,
    };
}

#define EMPTY_RUN                                                                                  \
    ((struct record_run){.timestamp_delta_min = INT32_MAX, .timestamp_delta_max = INT32_MIN})

struct record_run record_run_take_scalar(const uint8_t *p, size_t size, int32_t index,
                                         int32_t index_end)
{
    struct record_run run = EMPTY_RUN;

    extend(&run, p, size, index, index_end, NULL);
    return run;
}

#if defined(__x86_64__)
/* This is not inlined, so that a batch of few records does not pay for its stack frame. */
__attribute__((noinline)) static struct record_run take_many(const uint8_t *p, size_t size,
                                                             int32_t index, int32_t index_end)
{
    /* If no record is ordinary, this function is called for each one and must fail fast. */
    struct record_run run = record_run_take_scalar(p, size, index, index + 1);

    if (run.count == 0)
        return run;
    if (run.size_bytes > AVX2_RECORD_BYTES_MAX)
        return record_run_take_scalar(p, size, index, index_end);
    record_run_extend_avx2(&run, p, size, index, index_end);
    extend(&run, p, size, index, index_end, NULL);
    return run;
}
#endif

/* For a batch of one record, a further call would be a twentieth of the validation. */
__attribute__((flatten)) struct record_run record_run_take(const uint8_t *p, size_t size,
                                                           int32_t index, int32_t index_end)
{
#if defined(__x86_64__)
    if ((int64_t)index_end - index >= AVX2_RECORDS_MIN && __builtin_cpu_supports("avx2"))
        return take_many(p, size, index, index_end);
#endif
    return record_run_take_scalar(p, size, index, index_end);
}

__attribute__((nonnull)) static void extend_filtered(struct record_run *run, const uint8_t *start,
                                                     size_t size, int32_t first, int32_t index_end,
                                                     const struct record_filter *filter)
{
    extend(run, start, size, first, index_end, filter);
}

struct record_run record_run_take_filtered(const uint8_t *p, size_t size, int32_t index,
                                           int32_t index_end, const struct record_filter *filter)
{
    struct record_run run = EMPTY_RUN;

#if defined(__x86_64__)
    if ((int64_t)index_end - index >= AVX2_RECORDS_MIN && __builtin_cpu_supports("avx2")) {
        extend_filtered(&run, p, size, index, index + 1, filter);
        if (run.count == 0)
            return run;
        if (run.size_bytes <= AVX2_RECORD_BYTES_MAX)
            record_run_extend_filtered_avx2(&run, p, size, index, index_end, filter);
    }
#endif
    extend_filtered(&run, p, size, index, index_end, filter);
    return run;
}
