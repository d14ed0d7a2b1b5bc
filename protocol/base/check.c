#include "protocol/base/check.h"

#include <execinfo.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define BACKTRACE_FRAMES_MAX 64
/* Up to this size, glibc's malloc() uses a cache of the thread, whereas calloc() takes a lock. */
#define THREAD_CACHE_BYTES_MAX 1024

_Noreturn void check_failed(const char *file, int line, const char *what)
{
    void *frames[BACKTRACE_FRAMES_MAX];

    dprintf(fileno(stderr), "%s:%d: CHECK failed: %s\n", file, line, what);
    /* The _fd form allocates nothing, so it works when the heap is what is broken. */
    backtrace_symbols_fd(frames, backtrace(frames, BACKTRACE_FRAMES_MAX), fileno(stderr));
    abort();
}

void *xmalloc(size_t size)
{
    void *p = malloc(size > 0 ? size : 1);
    CHECK(p != NULL);
    return p;
}

void *xcalloc(size_t count, size_t size)
{
    size_t bytes;

    if (!__builtin_mul_overflow(count, size, &bytes) && bytes <= THREAD_CACHE_BYTES_MAX) {
        void *small = xmalloc(bytes);

        __asm__("" : "+r"(small), "+r"(bytes)); /* or the compiler would call calloc() again */
        return memset(small, 0, bytes);
    }

    void *p = calloc(count > 0 ? count : 1, size > 0 ? size : 1);
    CHECK(p != NULL);
    return p;
}

void *xrealloc(void *old, size_t size)
{
    void *p = realloc(old, size > 0 ? size : 1);
    CHECK(p != NULL);
    return p;
}

char *xstrdup(const char *s)
{
    size_t size = strlen(s) + 1;
    return memcpy(xmalloc(size), s, size);
}
