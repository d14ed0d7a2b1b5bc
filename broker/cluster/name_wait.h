/* broker/cluster/name_wait.h -- with advertised.host.addresses, a node that starts waits until
 * other machines can reach it by its name.
 *
 * A node with a new address could fetch and join every ISR at once, because it makes those
 * connections itself. It would then get leaderships that no follower or client can use.
 *
 * The node looks up its own name, which shows that the name is published. Other machines have other
 * caches, so it also lets advertised.host.cache.ms pass.
 *
 * Invariants: No node waits for another node. If a partition needs this node, the node joins
 *             within advertised.host.cache.ms, also without a name server. It votes meanwhile.
 * Thread:     the meta thread.
 */
#ifndef FLUXMQ_BROKER_NAME_WAIT_H
#define FLUXMQ_BROKER_NAME_WAIT_H

#include "broker/context/node_context.h"

/* It must outlive the meta loop. */
struct name_wait {
    struct node *node;
    uint64_t started_ns;             /* of the process */
    void (*may_join)(struct node *); /* once */
    struct loop_timer timer;
    struct lookup lookup;
    char name[258];
    bool is_running, is_looking_up, is_resolved, is_new, has_joined;
    uint64_t warn_ns;
};

/* Call it when the process starts, because recovering the logs counts towards the wait. */
void name_wait_init(struct name_wait *w, struct node *n, void (*may_join)(struct node *));
/* Call it when the image is loaded. It sets the node's `awaits_name` until the wait is over, which
 * can be after may_join(). If there is nothing to wait for, may_join() runs inside the call. */
void name_wait_begin(struct name_wait *w);
void name_wait_end(struct name_wait *w);

#endif
