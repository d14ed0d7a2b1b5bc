/* raft-meta/transport/relay.h -- a stream whose socket another thread reads and writes.
 *
 * A *relay* stands in for a socket on the loop that uses it, its *home*. It behaves like any other
 * stream, but it only exchanges queues with the socket's loop. So the system calls and TLS leave
 * the home loop, and the code that uses the stream needs no lock.
 *
 * Invariants: bytes keep their order, also while the socket moves. About RELAY_BYTES_MAX wait in
 * each direction. Like a socket with unread input, a relay that is closed may lose its output.
 *
 * Thread: the home loop's.
 */
#ifndef FLUXMQ_RAFT_META_RELAY_H
#define FLUXMQ_RAFT_META_RELAY_H

#include "protocol/base/env.h"
#include "protocol/base/logger.h"
#include "protocol/base/stream_layer.h"

#define RELAY_BYTES_MAX ((size_t)256 << 10)

/* The relays of one home loop, and their thread, which starts when it is first needed. */
struct relays;

/* `layer` is that of the sockets, or NULL. */
struct relays *relays_new(struct loop *home, struct logger *logger, struct stream_layer *layer,
                          stream_detach_fn *detach);
/* Whether a relay is open, or its socket is still being closed. */
bool relays_are_busy(const struct relays *all);
/* They must not be busy. */
void relays_free(struct relays *all);

/* `s` is a relay, or an accepted stream on the home loop whose handshake is over. Its socket moves
 * to the relays' thread, or back. Returns the stream that takes the place of `s`, with the same
 * callback; a new one wants no events. If the socket cannot move, it goes on where it is. */
MUST_USE struct stream *relay_move(struct relays *all, struct stream *s, bool away);

#endif
