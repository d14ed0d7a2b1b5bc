/* broker/commands/backup.c -- see cli_backup.h. */
#include "broker/commands/backup.h"

#include <errno.h>
#include <fcntl.h>
#include <libgen.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

static bool fail(const char *path, const char *problem, struct errmsg *why)
{
    errmsg_set(why, "%s: %s", path, problem);
    return false;
}

static bool decode_file(FILE *in, size_t size, struct backup *out, struct errmsg *problem)
{
    uint8_t *bytes = xmalloc(size + 1);
    bool ok = fread(bytes, 1, size, in) == size;

    if (!ok)
        errmsg_set(problem, "it cannot be read to its end");
    ok = ok && backup_decode(bytes, size, out, problem) == ERR_NONE;
    free(bytes);
    return ok;
}

bool cli_backup_read(const char *path, struct backup *out, struct errmsg *why)
{
    struct errmsg problem = {""};
    struct stat status;

    if (stat(path, &status) != 0)
        return fail(path, strerror(errno), why);
    if (!S_ISREG(status.st_mode))
        return fail(path, "this is not a regular file", why);
    if ((uint64_t)status.st_size > BACKUP_BYTES_MAX)
        return fail(path, "this file is too large to be a backup of the metadata", why);

    FILE *in = fopen(path, "rbe");

    if (in == NULL)
        return fail(path, strerror(errno), why);

    bool ok = decode_file(in, (size_t)status.st_size, out, &problem);

    (void)fclose(in);
    return ok || fail(path, problem.text, why);
}

static bool write_all(int fd, const uint8_t *bytes, size_t size)
{
    while (size > 0) {
        ssize_t written = write(fd, bytes, size);

        if (written < 0 && errno != EINTR)
            return false;
        bytes += MAX(written, 0);
        size -= (size_t)MAX(written, 0);
    }
    return true;
}

/* It changes `path`. */
static bool sync_parent(char *path)
{
    int fd = open(dirname(path), O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    bool ok = fd >= 0 && fsync(fd) == 0;

    if (fd >= 0)
        (void)close(fd);
    return ok;
}

bool cli_backup_write(const char *path, const uint8_t *bytes, size_t size, struct errmsg *why)
{
    char temporary[PATH_MAX];
    struct stat status;

    if (lstat(path, &status) == 0 && !S_ISREG(status.st_mode))
        return fail(path, "this exists and is not a regular file", why);
    if (snprintf(temporary, sizeof temporary, "%s.XXXXXX", path) >= (int)sizeof temporary)
        return fail(path, "the path is too long", why);

    int fd = mkstemp(temporary); /* with mode 0600 */

    if (fd < 0)
        return fail(path, strerror(errno), why);

    bool ok = write_all(fd, bytes, size) && fsync(fd) == 0 && rename(temporary, path) == 0;

    if (!ok) {
        (void)fail(path, strerror(errno), why);
        (void)unlink(temporary);
    }
    (void)close(fd);
    return ok && (sync_parent(temporary) || fail(path, strerror(errno), why));
}
