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
#include "raft-meta/image/txn_table.h"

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
    {"fluxmq.version", 1, 22},
};
#define SUPPORTED_FEATURE_COUNT ((int32_t)ARRAY_COUNT(supported_features))

/* A registration names the node's software in a feature of its own: this prefix and the version,
 * with only level 0. Every release stores a registration's features without looking at the names,
 * so the versions are known during a rolling upgrade, before any level is raised. */
#define SOFTWARE_PREFIX "fluxmq.software="

/* Kafka's features whose behaviour comes with a level of `fluxmq.version`. From that level on they
 * are reported as finalized at `max`, and only transaction.version can be lowered. They are neither
 * stored nor registered as features, so nodes that do not report them can stay in the cluster. */
struct implied_feature {
    const char *name;
    int16_t since_level, max;
};

static const struct implied_feature implied_features[] = {
    {"eligible.leader.replicas.version", FIRST_LEVEL, 1},
    {"group.version", GROUPS_LEVEL, 1},
    {"share.version", SHARE_GROUPS_LEVEL, 2},
    {"streams.version", STREAMS_GROUPS_LEVEL, 1},
    {TRANSACTION_VERSION, TRANSACTIONS_LEVEL, TRANSACTION_VERSION_MAX},
};
#define IMPLIED_FEATURE_COUNT ((int32_t)ARRAY_COUNT(implied_features))

/* Whether the state machine takes updates of the feature. */
static inline bool implied_is_adjustable(const struct image *image, const struct implied_feature *f)
{
    return f->since_level == TRANSACTIONS_LEVEL &&
           image_feature(image, "fluxmq.version") >= TRANSACTIONS_LEVEL;
}

static inline int16_t implied_level(const struct image *image, const struct implied_feature *f)
{
    if (implied_is_adjustable(image, f))
        return txn_table_version(image_txns(image));
    return image_feature(image, "fluxmq.version") >= f->since_level ? f->max : 0;
}

#endif
