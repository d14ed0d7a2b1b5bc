/* tests/sim/tuned.c -- what only `./dev sim --tuned` has: a heap for one thread and one seed.
 *
 * A seed lives for a tenth of a second. Allocators that are made for threads and for months spend a
 * fifth of that, most of it on page faults. This one cuts blocks from huge pages, keeps what is
 * freed in a list for each size, and gives nothing back. It finds no misuse: other builds do.
 */
#include <stdbool.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>

#include "protocol/base/check.h"

#ifdef SIM_TUNED

#define HEAP_BYTES  ((size_t)8 << 30)
#define SPAN_BYTES  ((size_t)16 << 10) /* blocks of one size take whole spans */
#define GRAIN       16u
#define FINE_SIZES  16u /* each multiple of GRAIN; from there on four to each power of two */
#define SIZES_COUNT 128

struct size {
    void **free;
    uint8_t *next, *end; /* never used, and so zeros */
};

static struct {
    uint8_t *base;
    size_t used;
    struct size sizes[SIZES_COUNT];
    uint8_t size_of_span[HEAP_BYTES / SPAN_BYTES];
} heap;

static unsigned size_for(size_t bytes)
{
    if (bytes <= FINE_SIZES * GRAIN)
        return bytes > 0 ? (unsigned)(bytes - 1) / GRAIN : 0;
    CHECK(bytes < HEAP_BYTES);

    unsigned power = 63 - (unsigned)__builtin_clzl(bytes - 1);

    return FINE_SIZES + (power - 8) * 4 + (unsigned)((bytes - 1) >> (power - 2)) % 4;
}

static size_t bytes_of(unsigned size)
{
    if (size < FINE_SIZES)
        return (size + 1) * GRAIN;
    return (size_t)(5 + size % 4) << (6 + (size - FINE_SIZES) / 4);
}

static unsigned size_at(const void *p)
{
    return heap.size_of_span[(size_t)((const uint8_t *)p - heap.base) / SPAN_BYTES];
}

static void add_spans(unsigned size)
{
    size_t bytes = bytes_of(size) * (bytes_of(size) < 2 * SPAN_BYTES ? 4 : 1);
    size_t count = (bytes + SPAN_BYTES - 1) / SPAN_BYTES;

    if (heap.base == NULL) {
        heap.base = mmap(NULL, HEAP_BYTES, PROT_READ | PROT_WRITE,
                         MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE, -1, 0);
        CHECK(heap.base != MAP_FAILED);
        (void)madvise(heap.base, HEAP_BYTES, MADV_HUGEPAGE);
    }
    CHECK(heap.used + count * SPAN_BYTES <= HEAP_BYTES);
    memset(heap.size_of_span + heap.used / SPAN_BYTES, (int)size, count);
    heap.sizes[size].next = heap.base + heap.used;
    heap.used += count * SPAN_BYTES;
    heap.sizes[size].end = heap.base + heap.used;
}

static void *take(size_t bytes, bool zeros)
{
    unsigned size = size_for(bytes);
    struct size *s = &heap.sizes[size];
    void *p = s->free;

    if (p != NULL) {
        s->free = *s->free;
        return zeros ? memset(p, 0, bytes) : p;
    }
    if ((size_t)(s->end - s->next) < bytes_of(size))
        add_spans(size);
    p = s->next;
    s->next += bytes_of(size);
    return p;
}

/* Never inlined: the compiler must go on believing that memory has no type and no past. */
#define OPAQUE __attribute__((noipa))

OPAQUE void *malloc(size_t bytes)
{
    return take(bytes, false);
}

OPAQUE void *calloc(size_t count, size_t bytes)
{
    return __builtin_mul_overflow(count, bytes, &bytes) ? NULL : take(bytes, true);
}

OPAQUE void free(void *p)
{
    if (p == NULL)
        return;

    struct size *s = &heap.sizes[size_at(p)];

    *(void **)p = s->free;
    s->free = p;
}

OPAQUE void *realloc(void *p, size_t bytes)
{
    if (p == NULL)
        return take(bytes, false);
    if (bytes <= bytes_of(size_at(p)))
        return p;

    void *larger = memcpy(take(bytes, false), p, bytes_of(size_at(p)));

    free(p);
    return larger;
}

/* A size is a multiple of each power of two that what was asked for is a multiple of. */
OPAQUE void *aligned_alloc(size_t alignment, size_t bytes)
{
    void *p = take((bytes / alignment + 1) * alignment, false);

    CHECK((uintptr_t)p % alignment == 0);
    return p;
}

int posix_memalign(void **out, size_t alignment, size_t bytes)
{
    *out = aligned_alloc(alignment, bytes);
    return 0;
}

#endif
