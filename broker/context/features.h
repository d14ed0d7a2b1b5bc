/* broker/context/features.h -- the features that this software knows, and at which levels.
 *
 * They appear only when their behaviour is there [H43]: clients change theirs on them.
 */
#ifndef FLUXMQ_BROKER_FEATURES_H
#define FLUXMQ_BROKER_FEATURES_H

#include "protocol/base/bytes.h"
#include "protocol/base/check.h"

struct supported_feature {
    const char *name;
    int16_t min, max;
};

/* `fluxmq.version` gates commands and snapshots of newer software (DESIGN section 7). A new cluster
 * finalizes each at its greatest level; an older one stays at its own until it is upgraded
 * (kafka-features), which needs that every registered node knows the new one.
 *
 *   1  all but what follows
 *   2  voters in the image, that come and go at run time; reassignment; replicas that tell how far
 *      they go when no leader is left
 *   3  groups: their coordinators, what those decide, committed offsets
 *   4  an unclean election takes the longest log that it knows of; a node that comes back without
 *      one of its directories has lost the replicas that may have been there: older nodes would
 *      decide differently
 *   5  a reassignment drops no replica that may hold what others lack, and ends when all of its
 *      target is in sync; an unclean election by hand lets an empty log lead on a disk that has
 *      replaced another; an unclean leader is known as one also where it was the only replica
 *   6  a cancelled reassignment leaves what was acknowledged on as many replicas as the min ISR; a
 *      new min ISR that the ISR does not reach leaves the ELR as it is
 *   7  the changes that docs/upgrades.md lists under this level
 */
static const struct supported_feature supported_features[] = {
    {"fluxmq.version", 1, 7},
};
#define SUPPORTED_FEATURE_COUNT ((int32_t)ARRAY_COUNT(supported_features))

/* Kafka's features whose behaviour comes with a level of `fluxmq.version`. From that level on they
 * are reported as finalized at 1, and they cannot be turned off. They are neither stored nor
 * registered, so nodes that do not report them can stay in the cluster. */
struct implied_feature {
    const char *name;
    int16_t since_level;
};

static const struct implied_feature implied_features[] = {
    {"eligible.leader.replicas.version", 1},
    {"group.version", 3},
};
#define IMPLIED_FEATURE_COUNT ((int32_t)ARRAY_COUNT(implied_features))

#endif
