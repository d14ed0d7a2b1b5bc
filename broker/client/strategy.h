/* broker/client/strategy.h -- the assignment strategies of a classic group, which its leader runs.
 *
 * AS1  A partition goes to at most one member, and that member subscribes to its topic.
 * AS2  With cooperative-sticky, a partition that a member still owns goes to no other member. If it
 *      must move, it stays unassigned, and its owner gives it up and joins again (KIP-429). In all
 *      other cases, every partition with a subscriber is assigned.
 *
 * All but range use the coordinator's uniform assignor. The members of a sticky group report their
 * partitions in a private format, which is not read, so more partitions may move than necessary.
 *
 * Thread:    one; no I/O.
 * Ownership: assignments live in `a->arena`, and borrow the names of the list.
 */
#ifndef FLUXMQ_BROKER_CLIENT_STRATEGY_H
#define FLUXMQ_BROKER_CLIENT_STRATEGY_H

#include "broker/client/partitions.h"

enum strategy { STRATEGY_RANGE, STRATEGY_ROUNDROBIN, STRATEGY_STICKY, STRATEGY_COOPERATIVE };
#define STRATEGY_COUNT 4

struct strategy_member {
    struct str id, instance_id;
    struct consumer_protocol_subscription subscription;
    struct consumer_protocol_assignment assignment; /* the result */
};

struct str strategy_name(enum strategy strategy);
/* The list must be sorted, and have all partitions of its topics. */
void strategy_assign(struct admin *a, enum strategy strategy, const struct partition_list *l,
                     struct strategy_member *members, int32_t count);

#endif
