/* protocol/base/reserve_file.h -- files that only take disk space.
 *
 * disk_space() does not show every limit: a user's quota is found only by allocating. So under a
 * quota, space can be kept only in a file, and measured only with one.
 *
 * Thread: any, but one at a time for a path. All functions are [pool].
 */
#ifndef FLUXMQ_BASE_RESERVE_FILE_H
#define FLUXMQ_BASE_RESERVE_FILE_H

#include "protocol/base/env.h"

#define FILE_RESERVE "fluxmq.ballast" /* of a log directory */

/* A flag of file_open(): where fallocate reserves nothing, file_ready() writes the bytes. */
#define FILE_RESERVING 256U

/* Creates or extends the file. After an error, it may hold a part of the space. */
MUST_USE enum err reserve_file_fill(struct env *env, const char *path, uint64_t bytes);
/* Returns whether there was a file that is gone now. */
bool reserve_file_remove(struct env *env, const char *path);
/* Returns how many bytes can be allocated and synced, up to `bytes_max`. It tries that with a
 * temporary file at `path`. An error other than a lack of space counts as no limit. */
uint64_t reserve_file_probe(struct env *env, const char *path, uint64_t bytes_max);

#endif
