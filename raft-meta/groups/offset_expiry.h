/* raft-meta/groups/offset_expiry.h -- which committed offsets nobody needs any more.
 *
 * As Kafka (KIP-211): those of an empty group `retention_ms` after it became empty; those of topics
 * that its members do not read, or of a group that nobody manages, so long after the last commit;
 * an old client may have asked for another time. And at once those of topics that are gone,
 * unless the topic can still be restored.
 *
 * With `keeps_positions`, the time alone removes no position in a topic that exists (GR7). Such
 * offsets are left to abandoned_offsets.h.
 *
 * Pure: the caller says what time it is, and takes care that no clock that is wrong says so [H40].
 */
#ifndef FLUXMQ_RAFT_META_OFFSET_EXPIRY_H
#define FLUXMQ_RAFT_META_OFFSET_EXPIRY_H

#include "raft-meta/groups/group.h"

struct expired_offsets {
    struct partition_set due; /* the caller's to clear */
    bool group_is_over;       /* nobody belongs to it, and it has no other offsets */
};

struct offset_retention {
    int64_t ms;
    bool keeps_positions;
};

/* `live`: the group's core; NULL: it has no members. */
void offsets_expire(const struct image *i, const struct group_image *stored,
                    const struct group *live, int64_t now_ms, struct offset_retention retention,
                    struct expired_offsets *out);

#endif
