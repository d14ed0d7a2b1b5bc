/* broker/network/acceptor.h -- the client listeners of a node, and the clients that the quorum has
 * accepted on the controller listener.
 *
 * A thread of its own accepts each connection, and hands it to a worker (WP1 of conn_placement.h).
 * Open, start and close only post a message to it. Call each of them at most once, on the meta
 * thread.
 */
#ifndef FLUXMQ_BROKER_ACCEPTOR_H
#define FLUXMQ_BROKER_ACCEPTOR_H

#include "protocol/base/env.h"
#include "protocol/base/stream_layer.h"

struct acceptor;
struct listener_config;
struct node;
struct worker;

MUST_USE enum err acceptor_new(struct node *n, struct acceptor **out, struct errmsg *why);
/* Ends its thread. Call it after acceptor_close(), and before the workers are freed. */
void acceptor_stop(struct acceptor *p);
/* After the meta loop has ended. */
void acceptor_free(struct acceptor *p);

/* Binds the ports without accepting yet, and then posts `opened` to the meta loop. */
void acceptor_open(struct acceptor *p, struct message *opened);
/* After `opened` has run: why a port could not be bound, or NULL. */
const char *acceptor_error(const struct acceptor *p);
/* In the turn in which the node's quorum was made. */
void acceptor_take_controller_clients(struct acceptor *p, stream_detach_fn *detach);
/* Closes each new connection until acceptor_start(), so that clients try another node at once. */
void acceptor_turn_away(struct acceptor *p);
void acceptor_start(struct acceptor *p);
void acceptor_close(struct acceptor *p);

/* Returns a listener that has no room for another client, or NULL. The connection that asks is on
 * the listener `own`, and does not count. Call it on the thread of `w`. */
const struct listener_config *acceptor_full_listener(struct worker *w,
                                                     const struct listener_config *own);

#endif
