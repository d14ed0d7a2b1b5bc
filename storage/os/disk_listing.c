#include "storage/os/disk_listing.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

struct listing {
    struct dir_scan *scan;
    int fd;
    struct dir_entry **entries; /* each is followed by its name */
    size_t count, capacity;
};

/* ThreadSanitizer sees open() but not openat(); see tests/support/tsan.supp. */
static int open_in(int dir_fd, const char *name, int flags)
{
    return dir_fd == AT_FDCWD ? open(name, flags) : openat(dir_fd, name, flags);
}

/* A new access time would have to be written to the disk. Only the owner may leave it out. */
static int open_to_read(int dir_fd, const char *name, int flags)
{
    flags |= O_RDONLY | O_CLOEXEC | O_NONBLOCK;

    int fd = open_in(dir_fd, name, flags | O_NOATIME);

    return fd < 0 && (errno == EPERM || errno == EINTR) ? open_in(dir_fd, name, flags) : fd;
}

static int64_t ms_of(struct timespec t)
{
    return (int64_t)t.tv_sec * 1000 + t.tv_nsec / 1000000;
}

static struct dir_entry entry_of(const struct stat *st, bool is_link)
{
    return (struct dir_entry){
        .is_dir = S_ISDIR(st->st_mode),
        .is_link = is_link,
        .size_bytes = S_ISDIR(st->st_mode) ? 0 : (uint64_t)st->st_size,
        .modified_unix_ms = ms_of(st->st_mtim),
        .changed_unix_ms = ms_of(st->st_ctim),
        .device = st->st_dev,
        .inode = st->st_ino,
    };
}

/* An entry that cannot be examined stays in the list as a file that holds something, and opening it
 * reports the cause. Returns false if the entry was removed meanwhile. */
static bool examine(int dir_fd, const char *name, struct dir_entry *out)
{
    struct stat st;
    bool known = fstatat(dir_fd, name, &st, AT_SYMLINK_NOFOLLOW) == 0;

    if (!known && errno == ENOENT)
        return false;

    bool is_link = known && S_ISLNK(st.st_mode);

    if (is_link)
        known = fstatat(dir_fd, name, &st, 0) == 0;
    if (!known)
        st = (struct stat){.st_size = 1};
    *out = entry_of(&st, is_link);
    return true;
}

/* Returns true if it has filled `st`. */
static bool read_content(const struct listing *l, struct stat *st)
{
    uint8_t content[DIR_SCAN_CONTENT_BYTES_MAX + 1];
    int fd = open_to_read(l->fd, l->scan->content_name, 0);

    if (fd < 0)
        return false;

    bool known = fstat(fd, st) == 0;

    if (known && S_ISREG(st->st_mode) && st->st_size <= DIR_SCAN_CONTENT_BYTES_MAX &&
        pread(fd, content, (size_t)st->st_size, 0) == st->st_size) {
        content[st->st_size] = 0;
        l->scan->on_content(l->scan->ctx, content, (size_t)st->st_size);
    }
    (void)close(fd);
    return known;
}

/* Returns false if the entry is left out. Links are always examined, and so is every entry on a
 * file system that gives DT_UNKNOWN. */
static bool describe(const struct listing *l, const char *name, uint8_t type, struct dir_entry *out)
{
    const struct dir_scan *s = l->scan;
    struct stat st;

    if (strcmp(name, ".") == 0 || strcmp(name, "..") == 0)
        return false;
    if (s->content_name != NULL && strcmp(name, s->content_name) == 0 && read_content(l, &st) &&
        type == DT_REG) {
        *out = entry_of(&st, false);
        return true;
    }

    enum dir_interest interest = s->interest != NULL ? s->interest(name) : DIR_DETAILS;

    if (interest == DIR_NAME && (type == DT_REG || type == DT_DIR)) {
        *out = (struct dir_entry){.is_dir = type == DT_DIR};
        return true;
    }
    return interest != DIR_SKIP && examine(l->fd, name, out);
}

static void add_entry(struct listing *l, const char *name, const struct dir_entry *e)
{
    size_t size = strlen(name) + 1;
    struct dir_entry *copy = xmalloc(sizeof *copy + size);

    *copy = *e;
    copy->name = memcpy(copy + 1, name, size);
    if (l->count == l->capacity) {
        l->capacity = MAX(l->capacity * 2, (size_t)16);
        l->entries = xrealloc(l->entries, l->capacity * sizeof(struct dir_entry *));
    }
    l->entries[l->count++] = copy;
}

static int read_entries(struct listing *l)
{
    struct dirent64 buffer[64];
    struct dir_entry e;
    ssize_t size;

    while ((size = getdents64(l->fd, buffer, sizeof buffer)) > 0) {
        for (ssize_t at = 0; at < size;) {
            const struct dirent64 *d = (const void *)((const char *)buffer + at);

            if (l->count > LIST_ENTRIES_MAX)
                return E2BIG;
            if (describe(l, d->d_name, d->d_type, &e))
                add_entry(l, d->d_name, &e);
            at += d->d_reclen;
        }
    }
    return size == 0 || errno == ENOENT ? 0 : errno; /* as for readdir(), a removed one is empty */
}

static int by_name(const void *a, const void *b)
{
    return strcmp((*(struct dir_entry *const *)a)->name, (*(struct dir_entry *const *)b)->name);
}

int disk_listing_scan(const char *path, struct dir_scan *scan)
{
    struct listing l = {.scan = scan, .fd = -1};
    struct stat st = {0};

    if (scan->on_entry != NULL && (l.fd = open_to_read(AT_FDCWD, path, O_DIRECTORY)) < 0)
        return errno;

    int code = (l.fd >= 0 ? fstat(l.fd, &st) : stat(path, &st)) == 0 ? 0 : errno;

    scan->changed_unix_ms = ms_of(st.st_ctim);
    scan->device = st.st_dev;
    if (scan->on_entry == NULL)
        return code;
    if (code == 0)
        code = read_entries(&l);
    (void)close(l.fd);
    if (l.count > 1)
        qsort(l.entries, l.count, sizeof(struct dir_entry *), by_name);
    for (size_t i = 0; code == 0 && i < l.count; i++)
        scan->on_entry(scan->ctx, l.entries[i]);
    for (size_t i = 0; i < l.count; i++)
        free(l.entries[i]);
    free(l.entries);
    return code;
}
