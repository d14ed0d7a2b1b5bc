/* broker/client/salvage_calls.h -- asks brokers to list, read and drop their salvage entries.
 *
 * Thread: one. Calls block.
 */
#ifndef FLUXMQ_BROKER_CLIENT_SALVAGE_CALLS_H
#define FLUXMQ_BROKER_CLIENT_SALVAGE_CALLS_H

#include "broker/client/admin.h"
#include "broker/client/salvage_list.h"
#include "storage/salvage/salvage_reader.h"

/* Fills the request that carries a call. Returns false if the arena is used up. */
MUST_USE bool salvage_calls_request(struct arena *arena, const struct peer_salvage_call *call,
                                    struct describe_cluster_request *out);

/* Adds the entries of these brokers, or of all if `nodes` is empty. For each broker whose entries
 * stay unknown, it adds {"node", "why"} to the array `unknown`. It fails if the cluster cannot be
 * asked at all. */
MUST_USE bool salvage_calls_list(struct admin *a, struct int32_array nodes,
                                 struct salvage_list *out, json_t *unknown);
/* As salvage_read(). It leaves nothing in `a->arena`. */
MUST_USE bool salvage_calls_read(struct admin *a, const struct salvage_item *item,
                                 struct salvage_cursor at, struct salvage_page *out);
/* It also succeeds if the entry has already gone. */
MUST_USE bool salvage_calls_drop(struct admin *a, const struct salvage_item *item);

#endif
