/* broker/context/features.h -- the features that this software knows, and at which levels.
 *
 * They appear only when their behaviour is there [H43]: clients change theirs on them.
 */
#ifndef FLUXMQ_BROKER_FEATURES_H
#define FLUXMQ_BROKER_FEATURES_H

#include "protocol/base/bytes.h"
#include "protocol/base/check.h"
#include "raft-meta/image/image.h"
#include "raft-meta/fsm/feature_levels.h"

struct supported_feature {
    const char *name;
    int16_t min, max;
};

/* `fluxmq.version` gates commands and snapshots of newer software
 * (docs/internals/metadata-quorum.md). A new cluster finalizes each at its greatest level; an older
 * one stays at its own until it is upgraded (kafka-features), which needs that every registered
 * node knows the new one.
 * raft-meta/fsm/feature_levels.h says what each level turns on.
 */
static const struct supported_feature supported_features[] = {
    {"fluxmq.version", 1, 10},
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
    {"eligible.leader.replicas.version", FIRST_LEVEL},
    {"group.version", GROUPS_LEVEL},
};
#define IMPLIED_FEATURE_COUNT ((int32_t)ARRAY_COUNT(implied_features))

static inline int16_t implied_level(const struct image *image, const struct implied_feature *f)
{
    return image_feature(image, "fluxmq.version") >= f->since_level ? 1 : 0;
}

#endif
