#include "broker/os/audit_file.h"

#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include <unistd.h>

/* With O_NONBLOCK, a FIFO without a reader is an error and does not hold the node up. */
static int open_for_append(const char *path)
{
    return open(path, O_WRONLY | O_APPEND | O_CREAT | O_CLOEXEC | O_NONBLOCK, 0600);
}

enum err audit_file_check(const struct audit_file *f, struct errmsg *why)
{
    if (f->path == NULL)
        return ERR_NONE;

    int fd = open_for_append(f->path);

    if (fd < 0) {
        errmsg_set(why, "audit.log: cannot write to %s: %s", f->path, strerror(errno));
        return ERR_CONFIG;
    }
    close(fd);
    return ERR_NONE;
}

/* Other threads write to standard error too, so each line gets a write of its own there. */
static size_t write_lines(int fd, const char *lines, size_t size, bool one_by_one)
{
    size_t done = 0;

    while (done < size) {
        const char *end = one_by_one ? memchr(lines + done, '\n', size - done) : NULL;
        ssize_t n =
            write(fd, lines + done, (end != NULL ? (size_t)(end + 1 - lines) : size) - done);

        if (n < 0 && errno == EINTR)
            continue;
        if (n <= 0)
            break;
        done += (size_t)n;
    }
    return done;
}

size_t audit_file_write(void *ctx, const char *lines, size_t size)
{
    struct audit_file *f = ctx;

    if (f->path == NULL)
        return write_lines(STDERR_FILENO, lines, size, true);

    int fd = open_for_append(f->path);
    size_t done = fd >= 0 ? write_lines(fd, lines, size, false) : 0;

    if (done < size && !f->is_failing)
        log_error(f->logger, "audit",
                  "cannot write to %s: %s; events are kept in memory, and only counted once that "
                  "is full",
                  f->path, strerror(errno));
    if (done == size && f->is_failing)
        log_info(f->logger, "audit", "%s can be written again", f->path);
    f->is_failing = done < size;
    if (fd >= 0)
        close(fd);
    return done;
}
