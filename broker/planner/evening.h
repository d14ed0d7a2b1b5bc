/* broker/planner/evening.h -- the passes that even out a working copy.
 *
 * A replica *weighs* its bytes, and a preferred leader weighs its traffic. A node's *level* is its
 * weight, for replicas divided by its capacity. docs/internals/planner.md explains these rules:
 *
 * EV1  Unless a partition is light, its move narrows the gap between the levels of the two nodes.
 *      Relief of a disk is the only exception.
 * EV2  A light partition moves only for the counts.
 * EV3  In the controller's plan, EV1 holds even if noise is part of the gap.
 *
 * Pure.
 */
#ifndef FLUXMQ_BROKER_PLANNER_EVENING_H
#define FLUXMQ_BROKER_PLANNER_EVENING_H

#include "broker/planner/balance.h"

/* Moves replicas off the nodes whose disks are about to fill. If that is not enough
 * within the racks, it spreads partitions over fewer racks. */
void evening_relieve(struct balance *b);
/* Moves replicas until the disks are about equally full, and then evens out the counts. */
void evening_replicas(struct balance *b);
/* Reorders replica lists to even out the preferred leaders' traffic, and then their counts. */
void evening_leaders(struct balance *b);

#endif
