/* Recovery's two loops over a segment in the page cache: the scan that checks each batch's CRC, and
 * the test that the preallocated rest holds only zeros. */
#include <immintrin.h>
#include <stdio.h>
#include <stdlib.h>

#include "bench/micro/vector/forms.h"
#include "protocol/records/crc32c.h"
#include "storage/format/segment.h"

#define FILE_BYTES ((uint64_t)32 << 20)

struct input {
    struct file *file;
    uint8_t *buffer; /* BATCH_READER_LARGE */
};

/* Each form's digest is the number of bytes that it found in order. */
static uint64_t only_read(void *input)
{
    struct input *in = input;
    uint64_t at = 0;

    for (size_t n = 1; n > 0; at += n)
        CHECK(file_read(in->file, at, in->buffer, BATCH_READER_LARGE, &n) == ERR_NONE);
    return at;
}

static uint64_t scan_by_reader(void *input)
{
    struct input *in = input;
    struct batch_reader r;
    struct record_batch b;
    struct errmsg why;

    batch_reader_init(&r, in->file, 0, file_size(in->file), in->buffer, BATCH_READER_LARGE);
    while (batch_reader_next(&r, true, &b, &why) == ERR_NONE)
        continue;
    return r.position;
}

/* The same scan with one named path of the CRC, or with the fastest one if the CPU lacks that. */
static uint64_t scan_by_path(struct input *in, const char *name)
{
    uint32_t (*crc)(uint32_t, const void *, size_t) = crc32c;
    uint64_t at = 0;

    for (int i = 0; i < CRC32C_PATH_COUNT; i++) {
        if (crc32c_path(i).supported && strcmp(crc32c_path(i).name, name) == 0)
            crc = crc32c_path(i).fn;
    }
    while (at < file_size(in->file)) {
        struct record_batch_iterator it = {in->buffer, 0};
        struct record_batch b;

        CHECK(file_read(in->file, at, in->buffer, BATCH_READER_LARGE, &it.left) == ERR_NONE);
        for (; record_batch_next(&it, &b) == ERR_NONE; at += (uint64_t)b.size_bytes) {
            CHECK(crc(0, b.ptr + RECORD_BATCH_CRC_START,
                      (size_t)b.size_bytes - RECORD_BATCH_CRC_START) == b.crc);
        }
    }
    return at;
}

static uint64_t scan_by_table(void *input)
{
    return scan_by_path(input, "slice-by-8");
}

static uint64_t scan_by_sse42(void *input)
{
    return scan_by_path(input, "sse4.2");
}

static uint64_t scan_by_avx2(void *input)
{
    return scan_by_path(input, "vpclmulqdq-256");
}

static uint64_t scan_by_avx512(void *input)
{
    return scan_by_path(input, "vpclmulqdq-512");
}

static uint64_t zeros_by_memcmp(void *input)
{
    struct input *in = input;
    bool zero;

    CHECK(file_rest_is_zero(in->file, 0, file_size(in->file), &zero) == ERR_NONE);
    return zero ? file_size(in->file) : 0;
}

AVX2 static uint64_t zeros_by_avx2(void *input)
{
    struct input *in = input;
    uint64_t at = 0;

    for (size_t n = 1; n > 0; at += n) {
        const __m256i *p = (const void *)in->buffer;
        __m256i a = _mm256_setzero_si256(), b = a;

        CHECK(file_read(in->file, at, in->buffer, BATCH_READER_LARGE, &n) == ERR_NONE);
        CHECK(n % (2 * sizeof *p) == 0);
        for (size_t i = 0; i < n / sizeof *p; i += 2) {
            a = _mm256_or_si256(a, _mm256_loadu_si256(p + i));
            b = _mm256_or_si256(b, _mm256_loadu_si256(p + i + 1));
        }
        if (!_mm256_testz_si256(a, a) || !_mm256_testz_si256(b, b))
            return 0;
    }
    return at;
}

/* Writes the first `size` bytes of the buffer again and again, until the file is full. */
static void fill_file(struct env *env, struct input *in, size_t size)
{
    struct errmsg why;

    in->file = scratch_file(env);
    for (uint64_t at = 0; at < FILE_BYTES; at += size)
        CHECK(file_write(in->file, at, in->buffer, size, &why) == ERR_NONE);
}

static void compare_scans(struct env *env, struct input *in, int records)
{
    static const uint8_t value[100];
    struct record_batch_builder b;
    struct iobuf *batch;
    size_t size = 0;

    record_batch_builder_init(&b, 0);
    for (int i = 0; i < records; i++)
        record_batch_builder_add(&b, NOW_MS, BYTES_NULL, (struct bytes){value, 100}, NULL, 0);
    CHECK(record_batch_builder_finish(&b, &batch) == ERR_NONE);
    record_batch_builder_deinit(&b);
    for (; size + batch->len <= BATCH_READER_LARGE; size += batch->len)
        memcpy(in->buffer + size, batch->ptr, batch->len);
    fill_file(env, in, size);
    compare(&(struct comparison){.input = in,
                                 .units = (double)file_size(in->file) / 1000,
                                 .forms = {{"read alone", only_read},
                                           {"table", scan_by_table},
                                           {"SSE4.2", scan_by_sse42},
                                           {"AVX2", scan_by_avx2},
                                           {"AVX-512", scan_by_avx512},
                                           {"*batch_reader", scan_by_reader}}},
            "batches of %zu B", batch->len);
    file_unref(in->file);
    iobuf_unref(batch);
}

void bench_recovery(struct env *env)
{
    struct input in = {.buffer = xmalloc(BATCH_READER_LARGE)};

    printf(
        "Recovery's scan, as a bare loop with each path of the CRC and as it is, in ns per KB\n");
    compare_scans(env, &in, 1);
    compare_scans(env, &in, 150);
    printf("Recovery's test for zeros, in ns per KB\n");
    memset(in.buffer, 0, BATCH_READER_LARGE);
    fill_file(env, &in, BATCH_READER_LARGE);
    compare(&(struct comparison){.input = &in,
                                 .units = (double)FILE_BYTES / 1000,
                                 .forms = {{"read alone", only_read},
                                           {"*memcmp", zeros_by_memcmp},
                                           {"AVX2", zeros_by_avx2}}},
            "32 MB of zeros");
    file_unref(in.file);
    free(in.buffer);
}
