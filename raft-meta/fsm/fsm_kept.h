/* raft-meta/fsm/fsm_kept.h -- keeps deleted topics for a restore, lets them expire, and purges.
 *
 * Thread: as fsm.h.
 */
#ifndef FLUXMQ_RAFT_META_FSM_KEPT_H
#define FLUXMQ_RAFT_META_FSM_KEPT_H

#include "raft-meta/fsm/fsm.h"
#include "raft-meta/image/kept_table.h"

/* Why the topic would not be kept if it were deleted now, or NULL. */
const char *fsm_kept_obstacle(const struct image *i, const struct topic_image *t);

bool fsm_kept_stores_lineage(const struct image *i);

/* Y6: the first writable epoch of a partition that was once a mirror, or 0. */
int32_t fsm_kept_writable_epoch(const struct image *i, const struct uuid *id, int32_t partition);

/* DeleteTopics calls the first two before it changes anything of the topic, and the third last. */
bool fsm_kept_admits_deletion(const struct fsm_step *s, const struct topic_image *t,
                              const MetaDeleteTopics *c, MetaItemOutcome *item);
void fsm_kept_on_topic_deletion(struct fsm_step *s, const struct topic_image *t,
                                const MetaDeleteTopics *c);
void fsm_kept_after_topic_deletion(struct fsm_step *s, const struct uuid *id,
                                   const MetaDeleteTopics *c);
/* KP2 and KP7: forgets the topics that are beyond the limits. DeleteTopics calls it once, at its
 * end. Below level 21 it does nothing, because each deletion has made its own space. */
void fsm_kept_apply_limits(struct image *i);
MetaOutcome *fsm_measure_kept(struct fsm_step *s, const MetaMeasureKept *c);
/* The topic's records are now in the topic `id`, from these offsets on. It invalidates `t`. */
void fsm_kept_note_restore(struct image *i, const struct kept_topic *t, const struct uuid *id,
                           const int64_t *start_offsets);
/* What the topic is known to have had, once the command has been applied. */
enum kept_contents fsm_kept_contents_after(const struct kept_topic *t, const MetaMeasureKept *c);
MetaOutcome *fsm_forget_kept(struct fsm_step *s, const MetaForgetKept *c);
/* Whether the node's replica was in the ISR or the ELR at the deletion, or was the only one. */
bool kept_topic_was_in_sync(const struct kept_topic *t, int32_t partition, int32_t node);
/* KP4: whether the node's replica of this deleted topic may still have purged records, because it
 * was not in sync at the deletion. Such a replica is never restored. */
bool fsm_kept_missed_purge(const struct image *i, const struct uuid *id, int32_t partition,
                           int32_t node);

/* The command that forgets what has expired at this cluster time, or NULL. The caller frees it. */
MetaCommand *fsm_kept_expiry(const struct image *i, int64_t now_ms);

/* The last leader of a deleted partition, or -1 if no replica is known to have all its records. */
int32_t kept_state_former_leader(const MetaKeptState__Partition *was);
/* Its state must be valid. */
void fsm_kept_put_topic(struct image *i, struct kept_topic t);
/* Returns NULL if the state is not valid, which only a damaged snapshot can cause. Free it with
 * meta_kept_state__free_unpacked(). */
MetaKeptState *kept_state_unpack(const struct kept_topic *t);

#endif
