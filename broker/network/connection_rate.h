/* broker/network/connection_rate.h -- limits on how fast connections are made (KIP-612).
 *
 * Above max.connection.creation.rate, the listeners stop accepting for a while. Above the
 * connection_creation_rate of its address, a connection is closed after a delay, which keeps the
 * client from trying again at once.
 *
 * Thread: the acceptor's.
 */
#ifndef FLUXMQ_BROKER_CONNECTION_RATE_H
#define FLUXMQ_BROKER_CONNECTION_RATE_H

#include "protocol/base/env.h"

/* While this many refused connections wait to be closed, further ones are closed at once. */
#define CONNECTION_RATE_DELAYED_MAX 256

struct image;
struct node;

struct delayed_connection {
    struct stream *stream;
    uint64_t close_ns;
};

struct connection_rate {
    struct node *node;
    struct loop_timer timer;
    struct delayed_connection delayed[CONNECTION_RATE_DELAYED_MAX]; /* a ring, the oldest first */
    int delayed_first, delayed_count;
};

void connection_rate_init(struct connection_rate *c, struct node *n, struct loop *loop);
void connection_rate_deinit(struct connection_rate *c);
/* Charges a connection to the node's limit. Returns for how long no other should be accepted. */
uint64_t connection_rate_charge_node(struct connection_rate *c, const struct image *i);
/* The same for the limit of one listener, which only that listener has to wait for. */
uint64_t connection_rate_charge_listener(struct connection_rate *c, const struct image *i,
                                         const char *listener);
/* Charges a connection to its address. If it returns false, it has taken over the stream. */
MUST_USE bool connection_rate_admit(struct connection_rate *c, const struct image *i,
                                    struct stream *s);

#endif
