/* broker/os/env_uv_ring.h -- struct stream_batch on io_uring, for io.uring.enable.
 *
 * Every operation has MSG_DONTWAIT, and a call collects all its completions before it returns. So
 * between two calls the kernel holds no buffer and no socket, and nothing has to be cancelled.
 */
#ifndef FLUXMQ_BROKER_ENV_UV_RING_H
#define FLUXMQ_BROKER_ENV_UV_RING_H

#include "protocol/base/stream_batch.h"

/* For the streams of env_uv. Fails if the kernel has no io_uring or does not permit it. */
MUST_USE enum err env_uv_ring_new(struct stream_batch **out, struct errmsg *why);
/* The same for any streams. `socket_of` returns -1 for a stream that is not a plain socket. */
MUST_USE enum err env_uv_ring_new_for(int (*socket_of)(const struct stream *s),
                                      struct stream_batch **out, struct errmsg *why);

#endif
