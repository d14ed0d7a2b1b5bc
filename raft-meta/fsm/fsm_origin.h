/* raft-meta/fsm/fsm_origin.h -- creates a topic whose logs are salvage entries of another one.
 *
 * Its partitions begin as after a recovery of the metadata: without a leader, an ISR or an ELR.
 * Each replica takes its entry and reports the log's end, and the longest log is elected (KP3).
 *
 * Thread: as fsm.h.
 */
#ifndef FLUXMQ_RAFT_META_FSM_ORIGIN_H
#define FLUXMQ_RAFT_META_FSM_ORIGIN_H

#include "raft-meta/fsm/fsm.h"

/* Returns false, and fills `item`, if the topic's `origin` is refused. */
bool fsm_origin_admits_topic(const struct fsm_step *s, const MetaCreateTopics__Topic *t,
                             MetaItemOutcome *item);
/* A drain cordons a broker but leaves its entries, which may be the last copies of the topic. */
bool fsm_origin_ignores_cordons(const struct fsm_step *s, const MetaCreateTopics__Topic *t);
/* The admitted topic is in the image, with its partitions. */
void fsm_origin_on_topic(struct fsm_step *s, const MetaCreateTopics__Topic *t,
                         const struct uuid *id);
/* Whether the lists have `count` possible values each. */
bool origin_is_valid(const MetaOrigin *m, size_t count);

#endif
