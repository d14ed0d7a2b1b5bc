/* disk_model.h -- a model of one disk and its page cache, for all regular files of one process.
 *
 * disk_calls.c reports the process's system calls to the model, and the model makes them wait.
 * tests/support/harness/disk_model.py builds both into a library for LD_PRELOAD, and describes what
 * is modelled. The model holds no data, only the state of each page.
 *
 * Thread: any; one lock guards the model, and no function sleeps while it holds the lock.
 * Units:  offsets and sizes are bytes. A range is [from, to). */
#pragma once

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/stat.h>

#pragma GCC visibility push(hidden)

#define DISK_FILE_END UINT64_MAX

/* Maps the file with the settings and counters. Call it before any other function. */
bool disk_open(const char *control_path);

/* Whether syncs must also reach the real disk. */
bool disk_passes_syncs(void);

void disk_on_write(const struct stat *file, uint64_t from, uint64_t to);
void disk_on_truncate(const struct stat *file, uint64_t size);
void disk_on_delete(const struct stat *file);

/* Only shared mappings are reported. */
void disk_on_map(const struct stat *file, void *address, size_t size, uint64_t offset,
                 bool writable);
void disk_on_populate(void *address, size_t size);
void disk_on_unmap(void *address);

/* As sync_file_range(), with its flags. */
void disk_write_back(const struct stat *file, uint64_t from, uint64_t to, unsigned flags);

/* Each returns when the pages are durable. With `file` NULL, disk_sync() syncs all files. */
void disk_sync(const struct stat *file, uint64_t from, uint64_t to);
void disk_sync_mapped(void *address, size_t size);

bool disk_is_cached(const struct stat *file, uint64_t from, uint64_t to);

/* Returns when the range is in the cache. */
void disk_read(const struct stat *file, uint64_t from, uint64_t to);

#pragma GCC visibility pop
