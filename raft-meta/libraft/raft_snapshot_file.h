/* raft-meta/libraft/raft_snapshot_file.h -- a snapshot as a file that is written and read in steps.
 *
 * libraft treats a snapshot as one buffer. It would write that buffer with one sync, and hold a
 * copy in memory for each follower.
 *
 * Q36: No snapshot is whole in memory beside an image. The buffer that libraft passes around is a
 * *reference*, which holds only the path and the size of a file. A new snapshot is written under a
 * temporary name, and snapshot_put() of the disk layer renames it. load() and snapshot_get() return
 * references to the stored file. The files are the same as libraft would write.
 *
 * Thread: any. Functions that touch a file wait for the disk.
 */
#ifndef FLUXMQ_RAFT_META_RAFT_SNAPSHOT_FILE_H
#define FLUXMQ_RAFT_META_RAFT_SNAPSHOT_FILE_H

#include "protocol/base/env.h"
#include "raft-meta/fsm/snapshot.h"
#include "raft-meta/libraft/raft_io_guard.h"

/* raft_uv removes files whose names begin with "tmp-" when it starts. */
#define SNAPSHOT_FILE_TEMPORARY "tmp-snapshot-"
/* The most that is sent to the disk at once. The Raft log may wait for it: 17 ms at 125 MB/s. */
#define SNAPSHOT_FILE_STEP_BYTES ((size_t)2 << 20)

struct snapshot_reference {
    char magic[8];
    size_t size;
    char path[];
};

/* The buffer comes from raft_malloc(). */
struct raft_buffer snapshot_reference_new(const char *path, size_t size);
/* NULL if the buffer is no reference. Bytes from a peer or a file must never be passed here. */
const struct snapshot_reference *snapshot_reference_of(const struct raft_buffer *b);

struct snapshot_file {
    struct file *file;
    size_t size, written_back;
};

/* Appends, and waits for the write-back of each SNAPSHOT_FILE_STEP_BYTES. The caller opens the
 * file, syncs its end and closes it. */
MUST_USE enum err snapshot_file_append(struct snapshot_file *f, const uint8_t *bytes, size_t size,
                                       struct errmsg *why);
/* Writes and syncs a new file, and removes it after an error. If `*cancelled` becomes true, it
 * stops with ERR_CLOSED. */
MUST_USE enum err snapshot_file_write(struct env *env, const char *path,
                                      const struct snapshot_plan *plan,
                                      const _Atomic bool *cancelled, struct errmsg *why);
/* Reads exactly `size` bytes. Errors: ERR_IO, also if the file ends before them. */
MUST_USE enum err snapshot_file_read(struct file *f, size_t offset, uint8_t *out, size_t size,
                                     struct errmsg *why);
/* Errors: those of file_open(), ERR_IO, ERR_TOO_LARGE, and those of snapshot_decode(). */
MUST_USE enum err snapshot_file_decode(struct env *env, const char *path, struct image **out,
                                       struct errmsg *why);
/* The same without reading the records. */
MUST_USE enum err snapshot_file_check_hashes(struct env *env, const char *path, struct errmsg *why);

#endif
