/* raft-meta/fsm/fsm_link.h -- the state machine's commands for cluster links.
 *
 * proto/meta_link.proto describes the commands, and raft-meta/image/link_table.h the state.
 */
#ifndef FLUXMQ_RAFT_META_FSM_LINK_H
#define FLUXMQ_RAFT_META_FSM_LINK_H

#include "raft-meta/fsm/fsm.h"
#include "raft-meta/image/link_table.h"

/* A floor above this would leave a disaster recovery no room for its jump. */
#define LINK_PRODUCER_ID_FLOOR_MAX ((int64_t)1 << 52)
#define PROMOTION_TIMEOUT_MS_MAX   ((int64_t)7 * 24 * 3600 * 1000)

/* ---- fsm_link.c: links, and the link's part in the commands for topics ---- */

/* The refusal of a command that has a fence, or NULL if the fence holds. */
MetaOutcome *fsm_check_link_fence(const struct fsm_step *s, const MetaCommand *c);
MetaOutcome *fsm_put_link(struct fsm_step *s, const MetaPutLink *c);
MetaOutcome *fsm_delete_link(struct fsm_step *s, const MetaDeleteLink *c);
MetaOutcome *fsm_link_round(struct fsm_step *s, const MetaLinkRound *c);
MetaOutcome *outcome_of_unknown_link(struct str name);

/* The texts are borrowed from the message, which may be NULL. */
struct link_settings link_settings_from_proto(const MetaLinkSettings *m);
/* What is wrong with the settings, or NULL. */
const char *link_settings_problem(const struct link_settings *settings);

/* The topic's mirror if the command has a fence and its link may still change that mirror. */
const struct mirror_image *fsm_running_mirror(const struct fsm_step *s, const struct uuid *topic);
/* These refuse the item, and return false, if a link forbids it. */
bool fsm_link_admits_topic(const struct fsm_step *s, const MetaCreateTopics__Topic *t,
                           MetaItemOutcome *item);
bool fsm_link_admits_growth(const struct fsm_step *s, const struct topic_image *t,
                            MetaItemOutcome *item);
bool fsm_link_admits_configs(const struct fsm_step *s, const MetaSetConfigs__Resource *r,
                             MetaItemOutcome *item);
/* If the command has a fence, it makes the new topic a mirror. */
void fsm_link_on_topic(struct fsm_step *s, const MetaCreateTopics__Topic *t, const struct uuid *id);

/* ---- fsm_mirror.c: the states of mirrors ---- */

MetaOutcome *fsm_move_mirrors(struct fsm_step *s, const MetaMoveMirrors *c);
MetaOutcome *fsm_mirror_reports(struct fsm_step *s, int32_t node, const MetaMirrorReports *c);
/* Stores the mirror, and puts its topic into the delta. */
void fsm_store_mirror(struct fsm_step *s, const struct mirror_image *m);
/* Fences what the partition's leader has in flight. Returns the first epoch after that. A partition
 * without a leader keeps its epoch, because its next election raises it. */
int32_t fsm_raise_leader_epoch(struct fsm_step *s, const struct uuid *topic, int32_t partition);
/* After a disaster recovery, the image may have forgotten a promotion. So this stops the mirrors,
 * and makes their leaders compare their last batch with the source's before they go on (Y2). */
void fsm_stop_recovered_mirrors(struct fsm_step *s);

/* ---- fsm_link_offsets.c: the groups' offsets of mirrors (Y8) ---- */

MetaOutcome *fsm_link_offsets(struct fsm_step *s, const MetaLinkOffsets *c);
/* Calls `change` for each group's position in these topics, and stores the position if that returns
 * true. The ids must be sorted by their bytes. */
void fsm_change_offsets(struct fsm_step *s, const struct uuid *topics, size_t count,
                        bool (*change)(const struct fsm_step *s, const struct topic_partition *p,
                                       struct committed_offset *o));

#endif
