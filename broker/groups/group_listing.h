/* broker/groups/group_listing.h -- an answer that lists the subscriptions of all members of a
 * group.
 *
 * Members share their topic lists, but the answer repeats the list for each member, and may have
 * hundreds of megabytes. Making it in one turn would stall the worker until the controller fences
 * the node. So the worker copies only the pieces, and the pool joins and encodes them.
 *
 * Thread: the group's owner adds; the request's worker sends. Memory: the request's arena.
 */
#ifndef FLUXMQ_BROKER_GROUP_LISTING_H
#define FLUXMQ_BROKER_GROUP_LISTING_H

#include "raft-meta/groups/group_texts.h"

struct listed_metadata;

/* Begins as zeroes. */
struct group_listing {
    bool large;
    struct listed_metadata *pieces; /* the newest first */
};

/* `*to` holds the metadata by the time the answer is encoded. False: the budget is used up. */
MUST_USE bool group_listing_add(struct group_listing *l, struct arena *a,
                                const struct classic_protocol *p, struct bytes *to);
/* Joins the pieces. It may run on the pool. False: the budget is used up. */
MUST_USE bool group_listing_finish(struct group_listing *l, struct arena *a);

#endif
