/* The copy of batches into a newly mapped and populated step of a segment, as in
 * storage/os/disk_posix.c. Batches of 32 KB or more are written by pwrite and never come here. */
#include <fcntl.h>
#include <immintrin.h>
#include <stdio.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

#include "bench/micro/vector/forms.h"

#define STEP_BYTES      ((size_t)16 << 20)
#define BATCH_BYTES_MAX 16411
#define VECTOR          sizeof(__m256i)
/* Partitions are at different places in their pages, or they would share cache sets. */
#define PARTITION_SHIFT_MAX 4096
#define CACHE_LINE          64

struct input {
    int fd;
    uint8_t *step;
    size_t size;
    size_t partitions; /* take turns, each in its own part of the step */
    bool read_back;    /* as a follower or a consumer at the end of the log does */
    uint8_t batch[BATCH_BYTES_MAX], response[BATCH_BYTES_MAX];
};

static void map_new_step(void *input)
{
    struct input *in = input;

    if (in->step != NULL)
        munmap(in->step, STEP_BYTES);
    CHECK(ftruncate(in->fd, 0) == 0 && posix_fallocate(in->fd, 0, (off_t)STEP_BYTES) == 0);
    in->step = mmap(NULL, STEP_BYTES, PROT_READ | PROT_WRITE, MAP_SHARED, in->fd, 0);
    CHECK(in->step != MAP_FAILED);
    (void)madvise(in->step, STEP_BYTES, MADV_POPULATE_WRITE);
}

static void copy_by_libc(uint8_t *to, const uint8_t *from, size_t size)
{
    memcpy(to, from, size);
}

AVX2 static inline void move_vector(uint8_t *to, const uint8_t *from)
{
    _mm256_storeu_si256((void *)to, _mm256_loadu_si256((const void *)from));
}

/* Both vector forms need two cache lines or more. */
AVX2 static void copy_by_avx2(uint8_t *to, const uint8_t *from, size_t size)
{
    move_vector(to, from);
    for (size_t i = -(uintptr_t)to % VECTOR; i + 2 * VECTOR <= size; i += 2 * VECTOR) {
        move_vector(to + i, from + i);
        move_vector(to + i + VECTOR, from + i + VECTOR);
    }
    move_vector(to + size - 2 * VECTOR, from + size - 2 * VECTOR);
    move_vector(to + size - VECTOR, from + size - VECTOR);
}

AVX2 static void copy_by_streaming(uint8_t *to, const uint8_t *from, size_t size)
{
    size_t head = -(uintptr_t)to % CACHE_LINE, tail = (size - head) % CACHE_LINE;

    memcpy(to, from, head);
    for (size_t i = head; i < size - tail; i += VECTOR)
        _mm256_stream_si256((void *)(to + i), _mm256_loadu_si256((const void *)(from + i)));
    memcpy(to + size - tail, from + size - tail, tail);
    _mm_sfence(); /* Other threads must see the batch before they see the new log end offset. */
}

static uint64_t fill_step(struct input *in, void (*copy)(uint8_t *, const uint8_t *, size_t))
{
    size_t share = STEP_BYTES / in->partitions, at = 0;

    for (; at + in->size <= share - PARTITION_SHIFT_MAX; at += in->size) {
        for (size_t i = 0; i < in->partitions; i++) {
            uint8_t *to = in->step + i * share + i * 331 % PARTITION_SHIFT_MAX + at;

            copy(to, in->batch, in->size);
            atomic_thread_fence(memory_order_seq_cst); /* An append ends with an unlock. */
            if (in->read_back)
                memcpy(in->response, to, in->size);
        }
    }
    CHECK(memcmp(in->step + at - in->size, in->batch, in->size) == 0);
    return at;
}

static uint64_t by_libc(void *input)
{
    return fill_step(input, copy_by_libc);
}

static uint64_t by_avx2(void *input)
{
    return fill_step(input, copy_by_avx2);
}

static uint64_t by_streaming(void *input)
{
    return fill_step(input, copy_by_streaming);
}

void bench_copy(void)
{
    static const size_t sizes[] = {170, 1070, BATCH_BYTES_MAX};
    struct input in = {.fd = scratch_descriptor()};
    const struct comparison c = {
        .input = &in,
        .prepare = map_new_step,
        .units = (double)STEP_BYTES / 1000,
        .forms = {{"*memcpy", by_libc}, {"AVX2", by_avx2}, {"non-temporal", by_streaming}},
    };
    uint64_t random = 1;

    for (size_t i = 0; i < sizeof in.batch; i++)
        in.batch[i] = (uint8_t)next_random(&random);
    printf("The copy into the map, in ns per KB\n");
    for (size_t i = 0; i < 3 * ARRAY_COUNT(sizes); i++) {
        in.size = sizes[i / 3];
        in.partitions = i % 3 == 0 ? 1 : 32;
        in.read_back = i % 3 == 2;
        compare(&c, "%zu B to %zu partition%s%s", in.size, in.partitions,
                in.partitions > 1 ? "s" : "", in.read_back ? ", read back" : "");
    }
    munmap(in.step, STEP_BYTES);
    close(in.fd);
}
