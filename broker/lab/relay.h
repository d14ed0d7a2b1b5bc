/* broker/lab/relay.h -- carries every connection to a node: those of clients frame by frame through
 * wire.h, and those of other nodes and of the registry's clients as bytes.
 *
 * LB5: each direction of a connection holds one frame. Frames above RELAY_SMALL_BYTES wait for
 * their share of RELAY_BYTES_MAX, of which requests and responses have one each.
 *
 * Thread: it runs its own. Only one other thread may call these functions.
 */
#ifndef FLUXMQ_BROKER_LAB_RELAY_H
#define FLUXMQ_BROKER_LAB_RELAY_H

#include "broker/lab/wire.h"

#define RELAY_CONNECTIONS_MAX 1000 /* of clients; further ones are closed */
#define RELAY_SMALL_BYTES     ((size_t)32 << 10)
#define RELAY_BYTES_MAX       ((size_t)100 << 20)

enum relay_lane { LANE_CLIENT, LANE_BROKER, LANE_CONTROLLER, LANE_REGISTRY, LANES };

struct relay_node {
    int advertised[LANES], bound[LANES]; /* the relay's ports, and the node's */
    int pid;                             /* 0: it is down, and its ports refuse connections */
    bool is_ready;
    bool is_cut_from_nodes, is_cut_from_clients; /* bytes wait, as when packets are lost */
};

struct relay;

/* It borrows `wire`. NULL means that errno has the cause. */
struct relay *relay_new(struct wire *wire);
void relay_free(struct relay *r);
/* The advertised registry port of any node leads to a node that is healthy. */
MUST_USE bool relay_set_node(struct relay *r, int32_t id, const struct relay_node *node);
/* Closes the connections of an instance and of unknown clients, and drops their frames. */
void relay_drop_clients(struct relay *r, int32_t instance);

struct wire *relay_lock(struct relay *r);
void relay_unlock(struct relay *r);

#endif
