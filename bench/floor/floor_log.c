#include "bench/floor/floor_log.h"

#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

#include "bench/load/raw_client.h"
#include "storage/os/disk_posix.h"

#define LOG_MAX       ((size_t)64 << 30)
#define ALLOCATE_STEP ((size_t)64 << 20)
#define DROP_STEP     ((size_t)64 << 20)
#define POPULATE_STEP ((size_t)256 << 10)
#define PWRITE_FROM   ((size_t)32 << 10)
#define FOLIO_BYTES   ((size_t)64 << 10)
#define INDEX_STEP    ((size_t)64 << 10)

static void close_file(struct iobuf *buf)
{
    munmap((void *)(uintptr_t)buf->ptr, LOG_MAX);
    close(((struct floor_file *)buf)->fd);
    free(buf);
}

int floor_log_fd_of(const struct iobuf *buf)
{
    return buf->release == close_file ? ((const struct floor_file *)buf)->fd : -1;
}

void floor_log_open(struct floor_log *log, const char *directory, bool is_synced)
{
    *log =
        (struct floor_log){.fd = open(directory, O_TMPFILE | O_RDWR, 0600), .is_synced = is_synced};
    if (log->fd < 0)
        fail("cannot create a file in %s: %s", directory, strerror(errno));
    log->has_large_folios = disk_posix_has_large_folios(log->fd);
    log->map = mmap(NULL, LOG_MAX, PROT_READ | PROT_WRITE, MAP_SHARED, log->fd, 0);
    if (log->map == MAP_FAILED)
        fail("cannot map a log: %s", strerror(errno));
    log->file = xmalloc(sizeof *log->file);
    *log->file = (struct floor_file){
        {.refs = 1, .len = LOG_MAX, .ptr = log->map, .release = close_file}, log->fd};
}

void floor_log_close(struct floor_log *log)
{
    iobuf_unref(&log->file->buf);
    free(log->index);
}

static void index_next_batch(struct floor_log *log)
{
    if (log->index_count > 0 && log->size < log->index[log->index_count - 1].position + INDEX_STEP)
        return;
    if (log->index_count == log->index_capacity) {
        log->index_capacity = log->index_capacity * 2 + 1024;
        log->index = xrealloc(log->index, log->index_capacity * sizeof *log->index);
    }
    log->index[log->index_count++] = (struct floor_entry){log->end_offset, log->size};
}

static void allocate_more(struct floor_log *log)
{
    size_t step = log->allocated < ALLOCATE_STEP ? log->allocated + POPULATE_STEP : ALLOCATE_STEP;

    if (log->allocated + step > LOG_MAX ||
        posix_fallocate(log->fd, (off_t)log->allocated, (off_t)step) != 0)
        fail("cannot extend a log beyond %zu bytes", log->allocated);
    log->allocated += step;
}

static void copy_into_map(struct floor_log *log, const uint8_t *bytes, size_t size)
{
    if (log->populated < log->size)
        log->populated = log->size - log->size % POPULATE_STEP;
    for (; log->populated < log->size + size; log->populated += POPULATE_STEP)
        madvise(log->map + log->populated, POPULATE_STEP, MADV_POPULATE_WRITE);
    memcpy(log->map + log->size, bytes, size);
}

static void drop_old_bytes(struct floor_log *log)
{
    if (log->retention_bytes == 0 || log->size < log->dropped + DROP_STEP + log->retention_bytes)
        return;
    if (fallocate(log->fd, FALLOC_FL_PUNCH_HOLE | FALLOC_FL_KEEP_SIZE, (off_t)log->dropped,
                  DROP_STEP) != 0)
        fail("cannot drop the start of a log: %s", strerror(errno));
    log->dropped += DROP_STEP;
}

/* As create_last_folio() in storage/os/disk_posix.c. */
static void create_last_folio(struct floor_log *log, size_t size)
{
    static const uint8_t zeros[FOLIO_BYTES];
    size_t from = (log->size + size) & ~(FOLIO_BYTES - 1);

    if (size <= 8 * FOLIO_BYTES && from >= log->size && from + FOLIO_BYTES <= log->allocated &&
        pwrite(log->fd, zeros, FOLIO_BYTES, (off_t)from) < 0)
        fail("cannot write to a log: %s", strerror(errno));
}

int64_t floor_log_append(struct floor_log *log, const struct record_batch *batch)
{
    size_t size = (size_t)batch->size_bytes;
    int64_t base_offset = log->end_offset;

    while (log->allocated < log->size + size)
        allocate_more(log);
    record_batch_patch((uint8_t *)(uintptr_t)batch->ptr, base_offset, 0);
    index_next_batch(log);
    if (size >= PWRITE_FROM)
        log->pwrite_until = log->size + size + POPULATE_STEP;
    if (size >= PWRITE_FROM && log->has_large_folios && !log->is_synced)
        create_last_folio(log, size);
    if (log->size >= log->pwrite_until && !log->is_synced)
        copy_into_map(log, batch->ptr, size);
    else if (pwrite(log->fd, batch->ptr, size, (off_t)log->size) != (ssize_t)size)
        fail("cannot write to a log: %s", strerror(errno));
    log->size += size;
    log->end_offset += batch->last_offset_delta + 1;
    log->is_dirty = true;
    drop_old_bytes(log);
    return base_offset;
}

void floor_log_sync(struct floor_log *log)
{
    if (log->is_synced && log->is_dirty && fdatasync(log->fd) != 0)
        fail("cannot sync a log: %s", strerror(errno));
    log->is_dirty = false;
}

/* The last index entry that is after neither member of `bound`. The log must not be empty. */
static size_t last_entry_within(const struct floor_log *log, struct floor_entry bound)
{
    size_t first = 0, after = log->index_count;

    while (after - first > 1) {
        size_t middle = (first + after) / 2;

        if (log->index[middle].offset <= bound.offset &&
            log->index[middle].position <= bound.position)
            first = middle;
        else
            after = middle;
    }
    return first;
}

struct floor_entry floor_log_find(const struct floor_log *log, int64_t offset)
{
    uint8_t head[12]; /* a batch's base offset, and the length of its rest */
    size_t position;

    if (offset >= log->end_offset || log->size == 0)
        return floor_log_end(log);
    position = log->index[last_entry_within(log, (struct floor_entry){offset, SIZE_MAX})].position;
    while (position < log->size &&
           pread(log->fd, head, sizeof head, (off_t)position) == sizeof head) {
        if ((int64_t)load_be64(head) >= offset || load_be32(head + 8) == 0)
            return (struct floor_entry){offset, position};
        position += sizeof head + load_be32(head + 8);
    }
    return floor_log_end(log);
}

struct floor_entry floor_log_read_end(const struct floor_log *log, struct floor_entry from,
                                      struct floor_entry limit, size_t bytes_max)
{
    size_t i;

    if (limit.position - from.position <= bytes_max)
        return limit;
    i = last_entry_within(log, (struct floor_entry){INT64_MAX, from.position + bytes_max});
    if (log->index[i].position <= from.position)
        i++;
    return i < log->index_count && log->index[i].position < limit.position ? log->index[i] : limit;
}
