/* tests/support/preload/notes.h -- lets a preloaded library tell its test what has happened. */
#ifndef FLUXMQ_TESTS_PRELOAD_NOTES_H
#define FLUXMQ_TESTS_PRELOAD_NOTES_H

#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#define REAL(name) ((__typeof__(&(name)))dlsym(RTLD_NEXT, #name))

/* Creates a file named `event` in the directory PRELOAD_NOTES. It leaves errno unchanged. */
static inline void note(const char *event)
{
    const char *directory = getenv("PRELOAD_NOTES");
    char path[PATH_MAX];
    int saved = errno;

    if (directory == NULL)
        return;
    (void)snprintf(path, sizeof path, "%s/%s", directory, event);

    int fd = open(path, O_WRONLY | O_CREAT | O_CLOEXEC, 0644);

    if (fd >= 0)
        (void)close(fd);
    errno = saved;
}

#endif
