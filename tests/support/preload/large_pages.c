/* tests/support/preload/large_pages.c -- gives a process pages of 64 KiB, as RHEL 8 has on ARM.
 *
 * Mappings begin at such a page and cover whole ones. A call with any other address or offset fails
 * with EINVAL, and is noted (notes.h). The C library's own memory and /proc keep the real size.
 */
#ifndef _GNU_SOURCE
#define _GNU_SOURCE 1
#endif
#include <stdarg.h>
#include <stdbool.h>
#include <stdint.h>
#include <sys/mman.h>

#include "tests/support/preload/notes.h"

#define PAGE_BYTES       ((size_t)64 << 10)
#define REAL_PAGE_BYTES  ((size_t)REAL(getpagesize)())
#define PARTS_MAX        16 /* real pages in one page */
#define CACHESTAT        451
#define CACHESTAT_COUNTS 5

static size_t page_ceiling(size_t size)
{
    return (size + PAGE_BYTES - 1) / PAGE_BYTES * PAGE_BYTES;
}

static bool is_aligned(uint64_t at, const char *call)
{
    char event[64];

    if (at % PAGE_BYTES == 0) {
        note(call);
        return true;
    }
    (void)snprintf(event, sizeof event, "misaligned %s", call);
    note(event);
    errno = EINVAL;
    return false;
}

/* Returns address space that begins at a page, or MAP_FAILED. */
static char *reserve(size_t size)
{
    char *p = REAL(mmap)(NULL, size + PAGE_BYTES, PROT_NONE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);

    if (p == MAP_FAILED)
        return p;

    size_t lead = page_ceiling((uintptr_t)p) - (uintptr_t)p;

    if (lead > 0)
        (void)REAL(munmap)(p, lead);
    (void)REAL(munmap)(p + lead + size, PAGE_BYTES - lead);
    return p + lead;
}

static long count_pages(long fd, const uint64_t range[2], uint64_t *counts)
{
    uint64_t from = range[0] - range[0] % PAGE_BYTES;
    uint64_t whole[2] = {from, range[1] == 0 ? 0 : page_ceiling(range[0] + range[1]) - from};
    long result = REAL(syscall)(CACHESTAT, fd, whole, counts, 0L);

    for (int i = 0; result == 0 && i < CACHESTAT_COUNTS; i++)
        counts[i] = page_ceiling(counts[i] * REAL_PAGE_BYTES) / PAGE_BYTES;
    return result;
}

/* The C library gives its parameters reserved names. */
/* NOLINTBEGIN(readability-inconsistent-declaration-parameter-name) */
int getpagesize(void)
{
    return PAGE_BYTES;
}

long sysconf(int name)
{
    long value = REAL(sysconf)(name);

    if (name == _SC_PHYS_PAGES || name == _SC_AVPHYS_PAGES)
        return value / (long)(PAGE_BYTES / REAL_PAGE_BYTES);
    return name == _SC_PAGESIZE ? (long)PAGE_BYTES : value;
}

void *mmap(void *at, size_t size, int protection, int flags, int fd, off_t offset)
{
    if (!is_aligned((uint64_t)offset, offset > 0 ? "mmap within a file" : "mmap"))
        return MAP_FAILED;
    size = page_ceiling(size);
    if ((flags & MAP_FIXED) != 0)
        return is_aligned((uintptr_t)at, "mmap")
                   ? REAL(mmap)(at, size, protection, flags, fd, offset)
                   : MAP_FAILED;
    at = reserve(size);
    if (at == MAP_FAILED)
        return at;

    void *p = REAL(mmap)(at, size, protection, flags | MAP_FIXED, fd, offset);

    if (p == MAP_FAILED)
        (void)REAL(munmap)(at, size);
    return p;
}

int munmap(void *p, size_t size)
{
    return is_aligned((uintptr_t)p, "munmap") ? REAL(munmap)(p, page_ceiling(size)) : -1;
}

int mprotect(void *p, size_t size, int how)
{
    return is_aligned((uintptr_t)p, "mprotect") ? REAL(mprotect)(p, page_ceiling(size), how) : -1;
}

int msync(void *p, size_t size, int how)
{
    return is_aligned((uintptr_t)p, "msync") ? REAL(msync)(p, page_ceiling(size), how) : -1;
}

int madvise(void *p, size_t size, int advice)
{
    return is_aligned((uintptr_t)p, advice == MADV_DONTNEED ? "MADV_DONTNEED" : "madvise")
               ? REAL(madvise)(p, page_ceiling(size), advice)
               : -1;
}

/* A page is resident if a part of it is. */
int mincore(void *p, size_t size, unsigned char *out)
{
    if (!is_aligned((uintptr_t)p, "mincore"))
        return -1;
    for (size_t page = 0; page < page_ceiling(size) / PAGE_BYTES; page++) {
        unsigned char parts[PARTS_MAX] = {0};

        if (REAL(mincore)((char *)p + page * PAGE_BYTES, PAGE_BYTES, parts) != 0)
            return -1;
        out[page] = 0;
        for (int i = 0; i < PARTS_MAX; i++)
            out[page] |= parts[i];
    }
    return 0;
}

long syscall(long number, ...)
{
    long a[6];
    va_list args;

    va_start(args, number);
    for (int i = 0; i < 6; i++)
        a[i] = va_arg(args, long);
    va_end(args);
    if (number == CACHESTAT) /* NOLINTNEXTLINE(performance-no-int-to-ptr): they are pointers */
        return count_pages(a[0], (const uint64_t *)a[1], (uint64_t *)a[2]);
    return REAL(syscall)(number, a[0], a[1], a[2], a[3], a[4], a[5]);
}
/* NOLINTEND(readability-inconsistent-declaration-parameter-name) */
