/* raft-meta/image/tier_delta.h -- recognizes a delta that only moves offsets of tiered storage.
 *
 * Such a delta comes with every upload, so it must not make a node visit all of its partitions.
 *
 * Thread: any.
 */
#ifndef FLUXMQ_RAFT_META_TIER_DELTA_H
#define FLUXMQ_RAFT_META_TIER_DELTA_H

#include "raft-meta/image/image.h"

/* Whether each of the delta's topics stays tiered in the same folder, and keeps its partitions,
 * their replicas, leaders and ISRs, and its state as a mirror. It is true if there are no topics.
 */
bool tier_delta_only_advances(const struct image_delta *d);

#endif
