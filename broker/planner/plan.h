/* broker/planner/plan.h -- what `node decommission`, `node maintenance` and `cluster rebalance`
 * will do, and what stands in their way.
 *
 * Only plan_assign() and plan_grow() change a replication factor. The cluster drops a replica only
 * after its successor is in sync, so no other move shrinks an ISR. A running reassignment counts as
 * done, which makes a plan that follows an interrupted one continue it.
 *
 * A node in maintenance counts as stopped in every check, and gets no replicas and no leaders.
 *
 * Pure. Ownership: a plan borrows its layout.
 */
#ifndef FLUXMQ_BROKER_PLANNER_PLAN_H
#define FLUXMQ_BROKER_PLANNER_PLAN_H

#include "broker/planner/layout.h"
#include "protocol/base/move_reason.h"

enum plan_action {
    PLAN_MOVE,    /* a reassignment that copies data */
    PLAN_WAIT,    /* such a reassignment is running already */
    PLAN_REORDER, /* the same replicas in another order */
    PLAN_ELECT,   /* the replicas stay, and the preferred one becomes the leader */
};

struct plan_step {
    enum plan_action action;
    enum move_reason reason; /* of a move or reordering by plan_heal() or plan_rebalance() */
    const struct layout_partition *partition;
    struct int32_array replicas;
    bool elects; /* afterwards the first replica must lead */
};

enum plan_problem {
    /* These refuse the plan. */
    PLAN_TOO_FEW_NODES,  /* fewer nodes would be left than the partition has replicas */
    PLAN_NO_LEADER,      /* the partition cannot be copied */
    PLAN_REPLICA_DOWN,   /* the partition's replica on `node` would never get in sync */
    PLAN_NODE_DOWN,      /* `node` must run for this command */
    PLAN_IN_MAINTENANCE, /* `node` would get a replica of the partition, or come to lead it */
    PLAN_NO_SPACE,       /* `node` lacks the disk space for its new replicas */
    PLAN_LAST_VOTER,     /* no voter would be left */
    PLAN_NO_MAJORITY,    /* the voters that go on running would be no majority */
    PLAN_ONLY_REPLICA,   /* the partition is offline while the node is stopped */
    PLAN_UNDER_MIN_ISR,  /* the partition refuses acks=all while the node is stopped */
    /* These are warnings. */
    PLAN_FEWER_RACKS,    /* the partition ends up in fewer racks */
    PLAN_FRAGILE_QUORUM, /* fewer than three voters are left */
    PLAN_DISK_FILLS,     /* the disks of `node` are about to fill, and plan_heal() cannot help */
    PLAN_NARROW,         /* after plan_heal(), the partition could still use the rack of `node` */
    PLAN_PROBLEMS,
};

/* How often a problem occurs, and its first case. */
struct plan_finding {
    int32_t count;
    int32_t node;
    const struct layout_partition *partition;
};

struct plan_node {
    int32_t replicas_before, replicas_after, leaders_before, leaders_after;
    int64_t bytes_in, bytes_out;
    int64_t bytes_before, bytes_after;     /* of its replicas */
    int64_t traffic_before, traffic_after; /* of its leaders, in bytes per second */
};

struct plan {
    const struct layout *layout;
    struct plan_step *steps;
    int32_t step_count;
    struct plan_node *nodes; /* as in the layout; the leaders are the preferred ones */
    struct plan_finding findings[PLAN_PROBLEMS];
    int32_t moves;   /* steps that copy data, including those that are running */
    int32_t copies;  /* the replicas that they add */
    int64_t bytes;   /* that they copy */
    int64_t seconds; /* that the busiest node needs at its throttle; -1: nothing is throttled */
};

/* Moves every replica off these nodes, and no other replica. */
void plan_drain(struct plan *out, const struct layout *l, struct int32_array nodes);
/* The same, and checks that the nodes can leave the quorum. */
void plan_decommission(struct plan *out, const struct layout *l, struct int32_array nodes);
/* Only finds a place for each of their replicas, to show whether the other disks have space. The
 * plan has no steps, its findings name no partition, and of `nodes` only `bytes_in` is valid. */
void plan_replace(struct plan *out, const struct layout *l, struct int32_array nodes);
/* Gives each partition the replicas that `targets` has at its index, unless that list is empty.
 * Their nodes must be in the layout. */
void plan_assign(struct plan *out, const struct layout *l, const struct int32_array *targets);
/* Spreads partitions over racks, and evens out the disks, the traffic and the counts. */
void plan_rebalance(struct plan *out, const struct layout *l, bool leaders_only);
/* Takes the leaders off the node, and checks that the cluster can do without it. */
void plan_maintenance(struct plan *out, const struct layout *l, int32_t node);
/* Gives the node its share of the preferred leaders again. */
void plan_end_maintenance(struct plan *out, const struct layout *l, int32_t node);
/* The controller's plan. Its steps are PLAN_MOVE or PLAN_REORDER, with the most urgent first:
 * replacements, those with the fewest copies leading, then relief, racks and the rest. Any
 * subset of them is safe. Run the first few and plan again, which ends in a plan without steps.
 *
 * It replaces gone and lost replicas, and relieves disks. If every broker with replicas is up,
 * every running broker has reported its space, and no node is in maintenance, it also spreads over
 * the racks and evens out. It reorders leaders only if it has no replica to move.
 *
 * PH1  It leaves alone pinned topics, frozen and moving partitions, and nodes in maintenance.
 * PH2  It gives nothing to a node that is demoted, cordoned or avoided, or has unknown space.
 * PH3  It keeps the replication factor. Except in a replacement, all replicas that stay are
 *      in sync.
 * PH4  It keeps SA1 and SA2, and HR1 to HR4.
 * PH5  Except in a replacement, no move leaves a partition only on nodes that are on probation.
 *
 * The findings refuse nothing. PLAN_TOO_FEW_NODES, PLAN_NO_SPACE and PLAN_NO_LEADER name a
 * partition whose replica on `node` cannot be replaced. With PLAN_REPLICA_DOWN, the replacement
 * waits because `node` leads and has not reported its load. */
void plan_heal(struct plan *out, const struct layout *l);
/* The controller's plan for the partitions that are below their topic's `wanted_factor`, and whose
 * replicas are all in sync. Each gets one more replica, and those with the fewest come first. It
 * keeps PH1, PH2 and PH4, and has no findings. */
void plan_grow(struct plan *out, const struct layout *l);
void plan_deinit(struct plan *p);

static inline bool plan_problem_refuses(enum plan_problem problem)
{
    return problem < PLAN_FEWER_RACKS;
}
bool plan_is_refused(const struct plan *p);

/* Whether the step's partition has to be copied to this node. */
bool plan_step_copies_to(const struct plan_step *s, int32_t node);

#endif
