/* storage/os/disk_posix.h -- files on a POSIX system, behind env.h's disk_ops.
 *
 * Two ways in: a write below 32 KB into a mapped step is one memcpy; everything else
 * is a pwrite (the page cache is one, readers see both). A file is extended by fallocate, so that a
 * full disk is an errno; where a mapped page cannot be written all the same, the SIGBUS is caught
 * and a pwrite says why. A step of DISK_STEP_UNMAPPED_BYTES or less belongs to a file that is
 * written slowly. Unless its writes are tiny, it is preallocated behind the file's size and not
 * mapped. Neither is a step that follows large writes, or the first step of a file.
 *
 * Two ways out: what lies in a mapped step is handed out as memory that keeps the step mapped; all
 * else as a range of the file for sendfile. Pages that are only on disk are not dereferenced
 * without a handler for SIGBUS.
 */
#ifndef FLUXMQ_STORAGE_DISK_POSIX_H
#define FLUXMQ_STORAGE_DISK_POSIX_H

#include <sys/types.h>

#include "protocol/base/env.h"

#define DISK_STEP_UNMAPPED_BYTES (64u << 10)

extern const struct disk_ops disk_posix_ops;

/* As memcpy(), for memory that may be a view of a file. Returns false if the disk has failed. */
MUST_USE bool disk_posix_copy(void *to, const void *from, size_t size);
/* As sendfile(), but it does not wait for a blocked write to the file (disk_gate.h). */
ssize_t disk_posix_send(struct file *f, int socket, uint64_t offset, size_t size);
/* Whether a write to the file creates folios that are as large as its length and alignment allow.
 */
bool disk_posix_has_large_folios(int fd);

#endif
