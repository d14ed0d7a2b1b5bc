/* bench/floor/floor_log.h -- the floor's partition: one preallocated file, which has no name.
 *
 * A batch below 32 KB is copied into a mapping whose pages were populated just before. A larger
 * batch is written with pwrite(), and so are the batches just after it and every batch of a synced
 * log. These were the cheapest ways that we found. An I/O error ends the program.
 */
#ifndef FLUXMQ_BENCH_FLOOR_LOG_H
#define FLUXMQ_BENCH_FLOOR_LOG_H

#include "protocol/base/iobuf.h"
#include "protocol/records/record_batch.h"

/* The start of a batch, or the end of the log. */
struct floor_entry {
    int64_t offset;
    size_t position;
};

/* The file and its mapping. They stay open as long as a response has a slice of them. */
struct floor_file {
    struct iobuf buf;
    int fd;
};

struct floor_log {
    int fd;
    struct floor_file *file;
    bool is_synced, is_dirty, has_large_folios;
    uint8_t *map;
    size_t size, populated, allocated, pwrite_until;
    size_t retention_bytes, dropped; /* If the first is not 0, older bytes become a hole. */
    int64_t end_offset;
    struct floor_entry *index; /* the first batch of every 64 KB */
    size_t index_count, index_capacity;
};

void floor_log_open(struct floor_log *log, const char *directory, bool is_synced);
void floor_log_close(struct floor_log *log);
/* Assigns the batch's offsets in place and appends it. Returns its base offset. */
int64_t floor_log_append(struct floor_log *log, const struct record_batch *batch);
/* Calls fdatasync() if this is a synced log with new batches. */
void floor_log_sync(struct floor_log *log);
/* The first batch from `offset` on, or the end of the log. */
struct floor_entry floor_log_find(const struct floor_log *log, int64_t offset);
/* Where a read from `from` ends: after about `bytes_max` of whole batches and at least one batch,
 * but not after `limit`. */
struct floor_entry floor_log_read_end(const struct floor_log *log, struct floor_entry from,
                                      struct floor_entry limit, size_t bytes_max);
/* Returns the descriptor if this buffer is a log's file, and otherwise -1. */
int floor_log_fd_of(const struct iobuf *buf);

static inline struct floor_entry floor_log_end(const struct floor_log *log)
{
    return (struct floor_entry){log->end_offset, log->size};
}

#endif
