/* broker/planner/factor.h -- chooses the replicas of a topic whose replication factor changes.
 *
 * New replicas go to the racks that have the fewest replicas of the partition, and there to the
 * emptiest brokers. No replica that exists is moved. If replicas must go, those
 * that are down, in maintenance or out of sync go first, then those that share a rack, and then
 * those on the fullest brokers. Otherwise the preferred leader stays.
 *
 * Pure.
 */
#ifndef FLUXMQ_BROKER_PLANNER_FACTOR_H
#define FLUXMQ_BROKER_PLANNER_FACTOR_H

#include "broker/planner/plan.h"

/* `topic` is an index into the layout's topics. Returns false, and an empty plan, if too few
 * brokers can take a replica. */
MUST_USE bool factor_plan(struct plan *out, const struct layout *l, int32_t topic, int32_t factor);

#endif
