/* raft-meta/fsm/fsm_reverse.h -- the state machine's part of `link reverse`.
 *
 * broker/links/link_reverse.h has the protocol and the invariants RV1 to RV5.
 */
#ifndef FLUXMQ_RAFT_META_FSM_REVERSE_H
#define FLUXMQ_RAFT_META_FSM_REVERSE_H

#include "raft-meta/fsm/fsm.h"

MetaOutcome *fsm_reverse_mirrors(struct fsm_step *s, const MetaReverseMirrors *c);

/* A set of topic ids. Free `v`. */
struct busy_topics {
    struct uuid *v;
    size_t count, capacity;
};
/* The frozen topics whose logs or group offsets a transaction can still change (RV2). */
struct busy_topics busy_topics_find(const struct image *i);
bool busy_topics_has(const struct busy_topics *b, const struct uuid *id);

/* RV11: why the bucket forbids truncating a partition to `offset`, or NULL. The text is a
 * clause. */
const char *fsm_reverse_tier_obstacle(const struct image *i, const struct uuid *topic_id,
                                      int32_t partition, int64_t offset);

#endif
