/* raft-meta/image/deleted_topics.h -- the ids of the topics that were deleted last.
 *
 * An image lacks a topic if it was deleted, or if a recovery has forgotten it. Only in the first
 * case may a node delete the records that it still has of that topic.
 *
 * Thread: as the image.
 */
#ifndef FLUXMQ_RAFT_META_DELETED_TOPICS_H
#define FLUXMQ_RAFT_META_DELETED_TOPICS_H

#include "raft-meta/image/pmap.h"

#define DELETED_TOPICS_MAX 4096

struct deleted_topics {
    struct pmap by_id, by_age;
    uint64_t added; /* orders `by_age`, and is not stored */
};

struct deleted_topics deleted_topics_share(const struct deleted_topics *d);
void deleted_topics_drop(struct deleted_topics *d);
bool deleted_topics_has(const struct deleted_topics *d, const struct uuid *id);
int32_t deleted_topics_count(const struct deleted_topics *d);
/* Rank 0 is the oldest. `rank` must be below the count. */
const struct uuid *deleted_topics_at(const struct deleted_topics *d, int32_t rank);
/* If the set is full, the oldest id goes. An id that is there already keeps its place. */
void deleted_topics_add(struct deleted_topics *d, const struct uuid *id);

#endif
