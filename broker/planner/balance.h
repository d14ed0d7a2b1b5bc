/* broker/planner/balance.h -- a working copy of all replica lists, and the steps that even it out.
 *
 * A slot is one position in one partition's replica list. Nodes are indexes into the layout's
 * nodes. These rules hold after every step:
 *
 *   - No node is twice in a partition, and no partition's replication factor changes.
 *   - Only open slots change their node, and only open partitions change their first replica.
 *   - Evening out never spreads a partition less evenly over the racks.
 *   - The same layout always gives the same result.
 *
 * Pure. Ownership: borrows the layout.
 */
#ifndef FLUXMQ_BROKER_PLANNER_BALANCE_H
#define FLUXMQ_BROKER_PLANNER_BALANCE_H

#include "broker/planner/layout.h"

struct balance_slot {
    int32_t partition, node;
    bool open;     /* balance_replicas() may give it to another node */
    bool may_lead; /* balance_leaders() may make it the first */
};

struct balance_tally {
    int32_t *of_node;
    int32_t *of_topic; /* [topic * node_count + node] */
};

struct balance {
    const struct layout *layout;
    struct balance_slot *slots;
    int32_t *first;    /* partition p has the slots first[p] to first[p + 1] - 1 */
    bool *open_leader; /* by partition */
    bool *receives;    /* by node: it may be given replicas or preferred leaders */
    int32_t *rack;     /* by node */
    struct balance_tally replicas, leaders;
};

/* Nothing is open at first. The brokers that are up and not in maintenance receive, and every slot
 * may lead. */
void balance_init(struct balance *b, const struct layout *l);
void balance_deinit(struct balance *b);

/* The node that the slot should go to if it must leave its node: in the rack that has the fewest
 * replicas of the partition, the node with the fewest replicas. -1: no node can take it. */
int32_t balance_best_node(const struct balance *b, int32_t slot);
void balance_assign(struct balance *b, int32_t slot, int32_t node);
/* Moves a slot within its partition. The others keep their order. */
void balance_reorder(struct balance *b, int32_t from_slot, int32_t to_slot);

/* Spreads each partition over the racks as evenly as the receiving nodes allow. */
void balance_racks(struct balance *b);
/* Moves replicas until no move narrows the gap between two nodes. */
void balance_replicas(struct balance *b);
/* Reorders replica lists until the preferred leaders are as even as they can be. */
void balance_leaders(struct balance *b);

#endif
