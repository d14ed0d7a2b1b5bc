/* broker/links/links.h -- the parts of a node that run cluster links.
 *
 * docs/internals/cluster-link.md has the design and the invariants. A cluster without
 * links pays for no thread, timer or connection.
 *
 * Thread: the meta thread. The pointers to the parts do not change, so any thread may read them.
 */
#ifndef FLUXMQ_BROKER_LINKS_H
#define FLUXMQ_BROKER_LINKS_H

#include "broker/context/node_context.h"

struct link_rounds;
struct link_schemas;
struct mirror_fetchers;
struct mirror_sealer;

struct links {
    struct node *node;
    struct mirror_fetchers *fetchers;
    struct link_rounds *rounds;
    struct link_schemas *schemas;
    struct mirror_sealer *sealer;

    struct message part_over; /* links_end() ends one part after the other */
    int parts_ended;
    struct message *over;
};

/* Call it on the main thread, when the workers exist. */
struct links *links_new(struct node *n);
/* The node has registered, and its logs are open. */
void links_start(struct links *l);
/* Call it for each delta, also before links_start() and after links_end(). */
void links_on_delta(struct links *l, const struct image_delta *delta);
/* Posts `over` to the meta thread when no part uses a replica, the pool or the quorum any more. The
 * node has no client then, and proposals end within LAST_WAIT_MS. It may come without a start. */
void links_end(struct links *l, struct message *over);
/* Call it when the loops have ended. NULL is allowed. */
void links_free(struct links *l);

#endif
