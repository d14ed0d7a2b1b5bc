/* broker/client/tier_calls.h -- sends the calls of `fluxmq tier`, and gathers their pages
 * (broker/handlers/cluster/tier_admin.h).
 *
 * Thread:    one. Calls block.
 * Ownership: all results live in `a->arena`.
 */
#ifndef FLUXMQ_BROKER_CLIENT_TIER_CALLS_H
#define FLUXMQ_BROKER_CLIENT_TIER_CALLS_H

#include "broker/client/admin.h"

#define TIER_CALLS_ITEMS_MAX 1000

/* A call with the schema's defaults, which any node takes. */
struct peer_tier_call tier_calls_new(const char *action);
/* Fills the request that carries a call. Returns false if the arena is used up. */
MUST_USE bool tier_calls_request(struct arena *arena, const struct peer_tier_call *call,
                                 struct describe_cluster_request *out);

/* Sends the call to its `node_id`, or to any node. If the node refuses it, this fails with the
 * node's words, and `out` has the response. If no response came, `out->node_id` is -1. */
MUST_USE bool tier_calls_ask(struct admin *a, const struct peer_tier_call *call,
                             struct peer_tier_result *out);

/* The rows of several responses. Begin with zeros. */
struct tier_rows {
    struct peer_tier_result_peer_tier_partition *partitions;
    struct peer_tier_result_peer_tier_folder *folders;
    int32_t partition_count, folder_count;
    int64_t hidden_count;
    struct peer_tier_result last; /* response */
    int32_t partition_capacity, folder_capacity;
};

/* Repeats the call until its last page. */
MUST_USE bool tier_calls_ask_pages(struct admin *a, struct peer_tier_call call,
                                   struct tier_rows *out);
/* Repeats the call until the nodes have served all of its items, of which it may have any number.
 */
MUST_USE bool tier_calls_ask_items(struct admin *a, struct peer_tier_call call,
                                   struct tier_rows *out);
/* The partitions of these tiered topics, or of all if `topics` is empty, from any node's image. */
MUST_USE bool tier_calls_status(struct admin *a, struct str_array topics, struct tier_rows *out);

/* Sorts the partitions by topic and number. */
void tier_rows_sort(struct tier_rows *rows);
/* In sorted rows. Returns NULL if there is none. */
struct peer_tier_result_peer_tier_partition *tier_rows_find(const struct tier_rows *rows,
                                                            struct str topic, int32_t partition);

#endif
