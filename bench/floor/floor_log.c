#include "bench/floor/floor_log.h"

#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

#include "bench/load/raw_client.h"

#define LOG_MAX       ((size_t)64 << 30)
#define ALLOCATE_STEP ((size_t)64 << 20)
#define DROP_STEP     ((size_t)64 << 20)
#define POPULATE_STEP ((size_t)256 << 10)
#define PWRITE_FROM   ((size_t)32 << 10)
#define INDEX_STEP    ((size_t)64 << 10)

void floor_log_open(struct floor_log *log, const char *directory, bool is_synced)
{
    *log =
        (struct floor_log){.fd = open(directory, O_TMPFILE | O_RDWR, 0600), .is_synced = is_synced};
    if (log->fd < 0)
        fail("cannot create a file in %s: %s", directory, strerror(errno));
    log->map = mmap(NULL, LOG_MAX, PROT_READ | PROT_WRITE, MAP_SHARED, log->fd, 0);
    if (log->map == MAP_FAILED)
        fail("cannot map a log: %s", strerror(errno));
}

void floor_log_close(struct floor_log *log)
{
    munmap(log->map, LOG_MAX);
    close(log->fd);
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

int64_t floor_log_append(struct floor_log *log, const struct record_batch *batch)
{
    size_t size = (size_t)batch->size_bytes;
    int64_t base_offset = log->end_offset;

    while (log->allocated < log->size + size)
        allocate_more(log);
    record_batch_patch((uint8_t *)(uintptr_t)batch->ptr, base_offset, 0);
    index_next_batch(log);
    if (size < PWRITE_FROM && !log->is_synced)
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

/* A reader asks for a batch between two entries only after it has reached the end of the log. */
static size_t position_of(const struct floor_log *log, struct floor_entry from, int64_t offset)
{
    uint8_t head[12]; /* a batch's base offset, and the length of its rest */

    while (from.offset < offset &&
           pread(log->fd, head, sizeof head, (off_t)from.position) == sizeof head &&
           load_be32(head + 8) > 0 && (int64_t)load_be64(head) < offset)
        from.position += sizeof head + load_be32(head + 8);
    return from.position;
}

size_t floor_log_range(const struct floor_log *log, int64_t offset, size_t bytes_max,
                       size_t *position)
{
    size_t first = 0, after = log->index_count, end;

    *position = 0;
    if (offset >= log->end_offset)
        return 0;
    while (after - first > 1) {
        size_t middle = (first + after) / 2;

        if (log->index[middle].offset <= offset)
            first = middle;
        else
            after = middle;
    }
    *position = position_of(log, log->index[first], offset);
    for (end = first + 1; end + 1 < log->index_count; end++)
        if (log->index[end + 1].position - *position > bytes_max)
            break;
    return (end < log->index_count ? log->index[end].position : log->size) - *position;
}
