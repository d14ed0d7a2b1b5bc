/* broker/client/subscription.h -- the topics that a consumer reads, by name or by pattern.
 *
 * A pattern has the syntax of RE2, and must match a whole name. It matches no internal topic.
 *
 * Thread:    one. Calls block.
 * Ownership: results live in `a->arena`.
 */
#ifndef FLUXMQ_BROKER_CLIENT_SUBSCRIPTION_H
#define FLUXMQ_BROKER_CLIENT_SUBSCRIPTION_H

#include "broker/client/partitions.h"
#include "raft-meta/groups/regex.h"

struct subscription {
    struct str_array topics; /* each must exist */
    struct str partitions;   /* of those topics, as in "0,2"; null: all */
    struct regex *pattern;   /* may be NULL */
};

/* Adds the partitions that the subscription has now to an empty list, and sorts it. */
MUST_USE bool subscription_list(struct admin *a, const struct subscription *s,
                                struct partition_list *out);
/* The topics of a sorted list, each once. */
struct str_array subscription_topics(struct admin *a, const struct partition_list *l);

#endif
