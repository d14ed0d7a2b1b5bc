/* raft-meta/fsm/factor_growth.h -- which topics get more replicas when brokers join.
 *
 * A topic that is created without a replication factor gets one replica for each broker. If its
 * application has started before the other brokers, that leaves it on one disk. So the topic
 * remembers in `grows_to` that its factor was automatic, and healing adds the missing replicas.
 *
 * Invariants, from GROWING_FACTOR_LEVEL on
 *  FG1  A growth adds one replica, and removes and reorders none. It ends at GROWTH_FACTOR_MAX.
 *  FG2  No factor grows that a client or an operator has chosen.
 *
 * Pure.
 */
#ifndef FLUXMQ_RAFT_META_FACTOR_GROWTH_H
#define FLUXMQ_RAFT_META_FACTOR_GROWTH_H

#include "meta_command.pb-c.h"
#include "raft-meta/image/image.h"

#define GROWTH_FACTOR_MAX 3
/* These two values of `grows_to` ask for no replica. Only the first lets an internal topic of an
 * earlier release grow. */
#define GROWTH_UNMARKED 0
#define GROWTH_ENDED    1

/* The `grows_to` of a new topic of the command, which gets `factor` replicas. */
uint8_t factor_growth_of_new_topic(const struct image *i, const MetaCreateTopics *c,
                                   const MetaCreateTopics__Topic *t, int32_t factor);
/* FG2. An operator has changed the topic's replication factor. */
void factor_growth_end(struct image *i, const struct uuid *topic_id);
/* The factor that the topic may grow to, or 0. If it is unmarked, it must also be internal. */
int32_t factor_growth_limit(const struct image *i, const struct topic_image *t);
/* FG1 and FG2. Returns why the item is refused, or NULL. */
const char *factor_growth_refuses(const struct image *i, const struct topic_image *t,
                                  const MetaAlterReassignments__Item *in);

#endif
