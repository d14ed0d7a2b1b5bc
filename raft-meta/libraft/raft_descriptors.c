/* raft-meta/libraft/raft_descriptors.c -- makes libraft wait for a file descriptor [H41].
 *
 * libraft takes every failure to open a file for a failed disk, which ends the node (G3). It gets
 * its descriptors through the three functions below, and the linker sends its calls here (--wrap in
 * CMakeLists.txt). If no descriptor is free, they wait for one. The quorum then sees a slow disk.
 *
 * The node keeps a reserve for the quorum (protocol/base/descriptors.h), so they wait only if the
 * whole system is out of files or the limit was lowered while the node runs.
 *
 * Thread: libuv's pool and the meta loop.
 */
#include <errno.h>
#include <stdbool.h>
#include <stdio.h>
#include <uv.h>

#include "raft-meta/libraft/raft_no_space.h"

#define PAUSE_MS           10
#define PAUSES_PER_WARNING 1000

/* The linker prescribes these names. */
/* NOLINTBEGIN(bugprone-reserved-identifier, cert-dcl37-c, cert-dcl51-cpp) */
int __real_uv_fs_open(uv_loop_t *loop, uv_fs_t *request, const char *path, int flags, int mode,
                      uv_fs_cb cb);
int __wrap_uv_fs_open(uv_loop_t *loop, uv_fs_t *request, const char *path, int flags, int mode,
                      uv_fs_cb cb);
int __real_uv_fs_scandir(uv_loop_t *loop, uv_fs_t *request, const char *path, int flags,
                         uv_fs_cb cb);
int __wrap_uv_fs_scandir(uv_loop_t *loop, uv_fs_t *request, const char *path, int flags,
                         uv_fs_cb cb);
int __real_eventfd(unsigned count, int flags);
int __wrap_eventfd(unsigned count, int flags);

/* The warning goes straight to standard error, because libraft's calls lead to no logger. */
static bool awaited(int code, unsigned *pauses)
{
    if (code != EMFILE && code != ENFILE)
        return false;
    if (++*pauses % PAUSES_PER_WARNING == 0)
        (void)fputs("fluxmq: the metadata log is waiting for a file descriptor. Raise the limit "
                    "(prlimit --nofile, LimitNOFILE=, fs.file-max)\n",
                    stderr);
    uv_sleep(PAUSE_MS);
    return true;
}

__attribute__((used)) int __wrap_uv_fs_open(uv_loop_t *loop, uv_fs_t *request, const char *path,
                                            int flags, int mode, uv_fs_cb cb)
{
    for (unsigned pauses = 0;; uv_fs_req_cleanup(request)) {
        int result = __real_uv_fs_open(loop, request, path, flags, mode, cb);

        if (!awaited(-result, &pauses) && !raft_no_space_awaited(-result, path, &pauses))
            return result;
    }
}

__attribute__((used)) int __wrap_uv_fs_scandir(uv_loop_t *loop, uv_fs_t *request, const char *path,
                                               int flags, uv_fs_cb cb)
{
    for (unsigned pauses = 0;; uv_fs_req_cleanup(request)) {
        int result = __real_uv_fs_scandir(loop, request, path, flags, cb);

        if (!awaited(-result, &pauses))
            return result;
    }
}

__attribute__((used)) int __wrap_eventfd(unsigned count, int flags)
{
    for (unsigned pauses = 0;;) {
        int fd = __real_eventfd(count, flags);

        if (fd >= 0 || !awaited(errno, &pauses))
            return fd;
    }
}
/* NOLINTEND(bugprone-reserved-identifier, cert-dcl37-c, cert-dcl51-cpp) */
