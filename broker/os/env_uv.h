/* broker/os/env_uv.h -- the real env: libuv loops on threads of their own, sockets, a pool, the
 * clock.
 *
 * Files come from storage/os/disk_posix.c. One per process.
 */
#ifndef FLUXMQ_BROKER_ENV_UV_H
#define FLUXMQ_BROKER_ENV_UV_H

#include "protocol/base/env.h"

struct uv_loop_s;

/* Each class of jobs gets up to `pool_threads` threads, and more if it mostly waits for the disk
 * (env_uv_pool.h). */
MUST_USE enum err env_uv_new(int pool_threads, struct env **out, struct errmsg *why);
/* All loops must have been stopped; jobs still queued are run first. */
void env_uv_free(struct env *env);

/* For raft_disk_uv, which brings libuv requests of its own. */
struct uv_loop_s *env_uv_loop(struct loop *loop);
/* For how long the calling thread has waited for a core. It is 0 if the kernel does not say. */
uint64_t env_uv_thread_delay_ns(void);
/* The stream_detach_fn of protocol/base/stream_layer.h. */
struct stream *env_uv_stream_detach(struct stream *stream);
/* -1 if the stream is not a plain socket, as with TLS. */
int env_uv_socket_of(const struct stream *s);
/* If so, its stream will report STREAM_WRITABLE or STREAM_HANGUP when that changes. */
bool env_uv_socket_is_full(int socket);

#endif
