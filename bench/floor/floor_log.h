/* bench/floor/floor_log.h -- the floor's partition: one preallocated file, which has no name.
 *
 * A batch below 32 KB is copied into a mapping whose pages were populated just before. A larger
 * batch is written with pwrite(), and so is every batch of a synced log. These were the cheapest
 * ways that we found. An I/O error ends the program.
 */
#ifndef FLUXMQ_BENCH_FLOOR_LOG_H
#define FLUXMQ_BENCH_FLOOR_LOG_H

#include "protocol/records/record_batch.h"

struct floor_entry {
    int64_t offset;
    size_t position;
};

struct floor_log {
    int fd;
    bool is_synced, is_dirty;
    uint8_t *map;
    size_t size, populated, allocated;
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
/* Whole batches from `offset` on: about `bytes_max` of them, and at least one if there is one.
 * Returns their size, and their position in the file in *position. */
size_t floor_log_range(const struct floor_log *log, int64_t offset, size_t bytes_max,
                       size_t *position);

#endif
