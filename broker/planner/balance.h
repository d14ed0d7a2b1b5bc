/* broker/planner/balance.h -- a working copy of all replica lists, with the sums of each node.
 *
 * A slot is one position in one partition's replica list. Nodes are indexes into the layout's
 * nodes. These rules hold after every step:
 *
 *   - No node is twice in a partition, and no partition's replication factor changes.
 *   - Only open slots change their node, and only open partitions change their first replica.
 *   - A partition is spread less evenly over the racks only for lack of space.
 *   - The same layout always gives the same result.
 *
 * Pure. Ownership: borrows the layout.
 */
#ifndef FLUXMQ_BROKER_PLANNER_BALANCE_H
#define FLUXMQ_BROKER_PLANNER_BALANCE_H

#include "broker/planner/headroom.h"
#include "broker/planner/plan.h"

struct balance_slot {
    int32_t partition, node;
    bool open;     /* evening_replicas() may give it to another node */
    bool may_lead; /* evening_leaders() may make it the first */
};

struct balance_tally {
    int32_t *of_node;
    int32_t *of_topic; /* by balance_topic_cell() */
    /* By node: the sum of balance_weight(), and of the squares of how far each weight swings. */
    int64_t *weight;
    double *swing_squares;
    bool is_weighed; /* the mean broker weighs at least `floor` */
    int64_t floor, light_max, heavy_min;
};

struct balance_kin {
    int32_t next; /* the partitions of a topic form a ring */
    int32_t row;  /* of the topic in `of_topic`; -1: it has none */
};

/* The first change of a partition. */
struct balance_change {
    int64_t number; /* counted from 1; 0: there was none */
    enum move_reason reason;
};

struct balance {
    const struct layout *layout;
    struct balance_slot *slots;
    int32_t *first;            /* partition p has the slots first[p] to first[p + 1] - 1 */
    bool *open_leader;         /* by partition */
    bool *receives;            /* by node: it may be given replicas or preferred leaders */
    int32_t *rack;             /* by node */
    double *capacity;          /* by node; it is positive */
    struct headroom *headroom; /* by node */
    struct balance_kin *kin;   /* by partition */
    int32_t topic_rows;
    struct balance_tally replicas, leaders;

    /* The plan is the controller's. A change then closes its partition, so that the first steps of
     * the plan are also its first decisions. */
    bool is_unattended;
    struct runway runway;           /* the shortest that a running broker had (HR3) */
    enum move_reason reason;        /* of the next changes */
    struct balance_change *changes; /* by partition */
    int64_t change_count;
};

/* Nothing is open at first. The brokers that are up and not in maintenance receive, and every slot
 * may lead. */
void balance_init(struct balance *b, const struct layout *l);
void balance_deinit(struct balance *b);

static inline bool balance_takes_replicas(const struct balance *b, int32_t node)
{
    return b->receives[node] && !b->layout->nodes[node].cordoned;
}

static inline size_t balance_topic_cell(const struct balance *b, int32_t row, int32_t node)
{
    return (size_t)node * (size_t)b->topic_rows + (size_t)row;
}

/* In both, `t` is one of the two tallies. A replica weighs its bytes, and a leader its traffic. */
int64_t balance_weight(const struct balance *b, const struct balance_tally *t, int32_t partition);
/* How many replicas or leaders of the partition's topic the node has. */
int32_t balance_topic_count(const struct balance *b, const struct balance_tally *t,
                            int32_t partition, int32_t node);
/* Returns -1 if the partition has no slot there. */
int32_t balance_slot_on(const struct balance *b, int32_t partition, int32_t node);
/* How many other replicas of the slot's partition are in the rack of `node`. */
int32_t balance_neighbours(const struct balance *b, int32_t slot, int32_t node);
/* The size of the largest replica that the node may get for the present reason. `p` gives its
 * rates, and is NULL for an idle replica of a partition that has its min ISR. */
int64_t balance_room(const struct balance *b, const struct layout_partition *p, int32_t node);
bool balance_fits(const struct balance *b, int32_t partition, int32_t node);
/* PH5: whether the move would leave the slot's partition only on nodes that are on probation. */
bool balance_risks_sole_copy(const struct balance *b, int32_t slot, int32_t node);

/* The node that the slot should go to if it must leave its node. Of the nodes that have space, it
 * is the emptiest one in the rack that has the fewest replicas of the partition. A command may get
 * a node without space, so that its plan says what is missing. -1: no node can take it. */
int32_t balance_best_node(const struct balance *b, int32_t slot);
/* The same choice for a further replica of the partition. The replica gets no slot, but it counts
 * in the node's sums from now on. */
int32_t balance_place_further(struct balance *b, int32_t partition);
void balance_assign(struct balance *b, int32_t slot, int32_t node);
/* Moves a slot within its partition. The others keep their order. */
void balance_reorder(struct balance *b, int32_t from_slot, int32_t to_slot);

/* Spreads each partition over the racks as evenly as the receiving nodes and their space allow. */
void balance_racks(struct balance *b);

#endif
