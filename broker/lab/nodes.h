/* broker/lab/nodes.h -- the lab's nodes: their ports, their configuration and their processes.
 *
 * Thread: the main thread.
 */
#ifndef FLUXMQ_BROKER_LAB_NODES_H
#define FLUXMQ_BROKER_LAB_NODES_H

#include "broker/client/admin.h"
#include "broker/lab/process.h"
#include "broker/lab/relay.h"

struct lab_node {
    int32_t id;
    struct process process;
    struct relay_node route;
    int direct_port, console_port; /* these bypass the relay */
    int notices;                   /* the socket on which it reports that it is ready */
    const char *dir, *config, *log;
    /* The fault that lasts on this node, if `fault_number` is not 0. */
    enum fault_kind fault;
    int32_t fault_number;
    int64_t heal_ms;
};

/* Zero it, and set the first three fields. */
struct lab_nodes {
    int32_t n;
    const char *const *overrides; /* KEY=VALUE; it ends with NULL */
    struct relay *relay;          /* NULL if the user has configured the nodes */
    struct lab_node v[LAB_NODES_MAX];
    char program[PATH_MAX];
    int held[LAB_NODES_MAX * (2 * LANES + 3)], held_count; /* descriptors */
};

/* Refuses the keys that could lead a node out of its lab. */
MUST_USE bool nodes_check_override(const char *text, struct errmsg *why);
/* Without a relay, `configs` has a file for each node. Paths live in `a->arena`. */
MUST_USE bool nodes_init(struct lab_nodes *all, struct admin *a, const char *dir,
                         const char *const *configs);
/* Ends the nodes. Those with the user's configuration are stopped in order, as their data stay. */
void nodes_deinit(struct lab_nodes *all);

MUST_USE bool nodes_start(struct lab_nodes *all, struct lab_node *n, struct errmsg *why);
/* Notices that the node is ready or has ended. Returns true once if it has ended. */
bool nodes_poll(struct lab_nodes *all, struct lab_node *n);
void nodes_cut(struct lab_nodes *all, struct lab_node *n, bool from_nodes, bool from_clients);
/* The end of the node's log. */
void nodes_last_words(const struct lab_node *n, struct errmsg *out);
/* Points a client at the nodes that are ready and have no fault, past the relay. */
void nodes_connect(const struct lab_nodes *all, struct admin *a);

#endif
