/* raft-meta/libraft/raft_aio.h -- stands between libraft and the kernel's AIO calls.
 *
 * On x86-64, raft_aio.c defines syscall() for the whole process. Every call that is not one of AIO
 * goes to the kernel unchanged.
 *
 * Thread: any.
 */
#ifndef FLUXMQ_RAFT_AIO_H
#define FLUXMQ_RAFT_AIO_H

#include "protocol/base/err.h"

/* Returns ERR_IO if libraft has no way to write on this machine. */
MUST_USE enum err raft_aio_check(struct errmsg *why);

#endif
