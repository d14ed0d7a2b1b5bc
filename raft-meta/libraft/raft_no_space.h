/* raft-meta/libraft/raft_no_space.h -- makes libraft wait for disk space [H8].
 *
 * libraft takes every failed write for a failed disk, which ends the node (G3). raft_space.h keeps
 * it away from a full disk, but cannot see a quota. So the linker sends libraft's calls to
 * raft_no_space.c (--wrap in CMakeLists.txt). A call that gets EDQUOT or ENOSPC deletes the
 * ballast, and is repeated until it succeeds. The quorum sees a slow disk meanwhile.
 *
 * Invariant: a sync is repeated only if the file has no unsynced bytes, or if they were written
 * again. The kernel may have dropped them.
 *
 * Thread: libuv's pool and the meta loop.
 */
#ifndef FLUXMQ_RAFT_META_RAFT_NO_SPACE_H
#define FLUXMQ_RAFT_META_RAFT_NO_SPACE_H

#include <stdbool.h>

/* The pause of a write that lacks space. It deletes the ballast only after several of them, because
 * the log directory first stops its appends and releases its own reserve (SP6). */
#define RAFT_SPACE_PAUSE_MS           10
#define RAFT_SPACE_PAUSES_PER_RELEASE 20

/* If the error number is a lack of space and the file is libraft's, these pause and return true,
 * and the caller tries again. *pauses begins at 0. */
bool raft_no_space_awaited(int code, const char *path, unsigned *pauses);
bool raft_no_space_awaited_fd(int code, int fd, unsigned *pauses);

#endif
