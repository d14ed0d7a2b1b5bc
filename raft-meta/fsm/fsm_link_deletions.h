/* raft-meta/fsm/fsm_link_deletions.h -- how the state machine keeps a link from undoing a deletion
 * (Y16 to Y18). Below SAFE_LINKS_LEVEL, nothing is stored.
 */
#ifndef FLUXMQ_RAFT_META_FSM_LINK_DELETIONS_H
#define FLUXMQ_RAFT_META_FSM_LINK_DELETIONS_H

#include "raft-meta/fsm/fsm.h"
#include "raft-meta/image/link_table.h"

/* Call these before the topic or the ACL is removed. The image must have lent the ACL. */
void fsm_link_on_topic_deletion(struct fsm_step *s, const struct topic_image *t);
void fsm_link_on_acl_deletion(struct fsm_step *s, const struct acl *a);
/* The link must exist. */
void fsm_link_set_taken_over(struct fsm_step *s, struct str link, bool is_taken_over);
MetaOutcome *fsm_recopy_topics(struct fsm_step *s, const MetaRecopyTopics *c);

#endif
