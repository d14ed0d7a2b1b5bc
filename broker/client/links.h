/* broker/client/links.h -- changes cluster links, and merges what the nodes know of them.
 *
 * Every node knows the image, each leader knows the lag of its partitions, and the coordinator of
 * a link knows the results of its rounds. So a description asks all brokers. What a silent broker
 * would have added stays unknown. broker/handlers/cluster/link_admin.h has the other side.
 *
 * Thread:    one. The functions that take a `struct admin` block.
 * Ownership: results live in the arena.
 */
#ifndef FLUXMQ_BROKER_CLIENT_LINKS_H
#define FLUXMQ_BROKER_CLIENT_LINKS_H

#include "broker/client/admin.h"
#include "raft-meta/image/link_table.h"

struct links_view {
    struct peer_link_result all; /* the newest image, with what the other nodes add */
    int64_t oldest_index;        /* of the images of the nodes that responded */
    struct int32_array silent;   /* live brokers that gave no result */
};

/* A call that changes no setting. `link` may be the empty string. */
struct peer_link_call links_call(const char *action, struct str link);

/* ---- without I/O ---- */

/* Returns false if the arena is used up. */
MUST_USE bool links_wrap(const struct peer_link_call *call, struct arena *a,
                         struct describe_cluster_request *out);
/* Returns false if the response has no result, as from Apache Kafka or an older fluxmq. */
MUST_USE bool links_unwrap(const struct describe_cluster_response *r, struct arena *a,
                           struct peer_link_result *out);
/* Adds a node's description to a view, which starts zeroed. It may change `result`. */
void links_merge(struct links_view *view, struct peer_link_result *result);

/* These return NULL if there is no such thing. */
struct peer_link_result_peer_link *links_find(const struct peer_link_result *r, struct str name);
struct peer_link_result_peer_mirror *links_find_mirror(const struct peer_link_result_peer_link *l,
                                                       struct str topic);

/* ---- with a cluster ---- */

/* Sends a call to any node, and to the next one if that node dies or has no quorum. A refusal is a
 * failure, with `a->error_code`. If a change was sent twice, its first copy may have taken effect,
 * and `*was_resent` says so. That pointer may be NULL. */
MUST_USE bool links_ask(struct admin *a, const struct peer_link_call *call,
                        struct peer_link_result *out, bool *was_resent);
/* Asks any node once for the mirrors that the principal may describe. The result has no links if
 * the cluster has none or cannot tell. */
struct peer_link_result links_ask_mirrors(struct admin *a);
/* Sends `list` or `describe` to all live brokers. It fails only if none gives a result. */
MUST_USE bool links_ask_all(struct admin *a, const struct peer_link_call *call,
                            struct links_view *out);
/* The same for a call that names a link. If that link does not exist, the failure names the nearest
 * one. It also fails if one of the call's topics is no mirror of the link. */
struct peer_link_result_peer_link *links_describe(struct admin *a,
                                                  const struct peer_link_call *call,
                                                  struct links_view *out);

#endif
