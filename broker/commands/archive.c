#include "broker/commands/archive.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>
#include <zlib.h>

#define BLOCK 512

/* POSIX ustar. Numbers are octal text. */
struct header {
    char name[100], mode[8], owner[8], group[8], size[12], time[12], checksum[8], type;
    char link[100], magic[6], version[2], rest[247];
};
_Static_assert(sizeof(struct header) == BLOCK, "a header is one block");

struct cli_archive {
    const char *path;
    FILE *stream; /* it appends to `tar` */
    char *tar;
    size_t size;
    int64_t unix_seconds;
    int error; /* errno of the first failure */
};

static int create_file(const char *path, struct errmsg *why)
{
    int fd = open(path, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600);

    if (fd < 0)
        errmsg_set(why, "cannot create %.200s: %s", path, strerror(errno));
    return fd;
}

/* The archive stays in memory until it is complete, so that Ctrl-C leaves no file behind. */
struct cli_archive *cli_archive_create(const char *path, int64_t unix_ms, struct errmsg *why)
{
    int fd = create_file(path, why);

    if (fd < 0)
        return NULL;
    (void)close(fd);
    (void)unlink(path);

    struct cli_archive *a = xmalloc(sizeof *a);

    *a = (struct cli_archive){.path = path, .unix_seconds = unix_ms / 1000};
    a->stream = open_memstream(&a->tar, &a->size);
    CHECK(a->stream != NULL);
    return a;
}

static void put(struct cli_archive *a, const void *data, size_t size)
{
    if (size > 0 && fwrite(data, 1, size, a->stream) != size)
        a->error = ENOMEM;
}

static void put_zeros(struct cli_archive *a, size_t size)
{
    static const char zeros[2 * BLOCK];

    put(a, zeros, size);
}

/* Fills all of the field but its last byte, which stays zero. */
static void set_octal(char *field, size_t size, uint64_t value)
{
    for (size_t i = size - 1; i > 0; i--, value /= 8)
        field[i - 1] = (char)('0' + value % 8);
}

void cli_archive_add(struct cli_archive *a, const char *name, const void *data, size_t size)
{
    struct header h = {.mode = "0000600",
                       .owner = "0000000",
                       .group = "0000000",
                       .type = '0',
                       .magic = "ustar",
                       .version = {'0', '0'}};
    uint64_t sum = ' ' * sizeof h.checksum;

    CHECK(strlen(name) <= CLI_ARCHIVE_NAME_MAX);
    (void)snprintf(h.name, sizeof h.name, "%s", name);
    set_octal(h.size, sizeof h.size, size);
    set_octal(h.time, sizeof h.time, (uint64_t)a->unix_seconds);
    for (size_t i = 0; i < sizeof h; i++)
        sum += ((const uint8_t *)&h)[i];
    set_octal(h.checksum, sizeof h.checksum, sum);
    put(a, &h, sizeof h);
    put(a, data, size);
    put_zeros(a, (BLOCK - size % BLOCK) % BLOCK);
}

static bool write_file(struct cli_archive *a, struct errmsg *why)
{
    int fd = create_file(a->path, why);

    if (fd < 0)
        return false;

    gzFile file = gzdopen(fd, "wb");

    CHECK(file != NULL);
    if (a->error == 0 && gzfwrite(a->tar, 1, a->size, file) != a->size)
        a->error = errno != 0 ? errno : EIO;
    if (gzclose(file) != Z_OK && a->error == 0)
        a->error = errno != 0 ? errno : EIO;
    if (a->error != 0) {
        errmsg_set(why, "cannot write %.200s: %s", a->path, strerror(a->error));
        (void)unlink(a->path);
    }
    return a->error == 0;
}

bool cli_archive_finish(struct cli_archive *a, struct errmsg *why)
{
    put_zeros(a, 2 * BLOCK);
    if (fclose(a->stream) != 0)
        a->error = ENOMEM;

    bool ok = write_file(a, why);

    free(a->tar);
    free(a);
    return ok;
}
