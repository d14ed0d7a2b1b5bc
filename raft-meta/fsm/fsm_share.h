/* raft-meta/fsm/fsm_share.h -- the commands of share partitions (proto/meta_share.proto).
 *
 * A share partition exists only while its topic and its share group do.
 */
#ifndef FLUXMQ_RAFT_META_FSM_SHARE_H
#define FLUXMQ_RAFT_META_FSM_SHARE_H

#include "raft-meta/fsm/fsm.h"

/* An item of CreateShares with this leader epoch holds a start offset from a lost state topic. Any
 * node may propose it. It creates the group too, and may take an existing entry back. */
#define SHARE_IMPORT_EPOCH (-1)

/* `node` has proposed the command. */
MetaOutcome *fsm_create_shares(struct fsm_step *s, int32_t node, const MetaShareBases *c);
MetaOutcome *fsm_advance_shares(struct fsm_step *s, int32_t node, const MetaShareBases *c);
MetaOutcome *fsm_alter_shares(struct fsm_step *s, const MetaAlterShares *c);
/* SH13: the share group starts at the first record of a topic that this step has created. */
void fsm_share_start_topic(struct fsm_step *s, struct str group, const struct topic_image *t);

/* The group must not exist, or have no kind yet. */
void fsm_put_empty_share_group(struct fsm_step *s, struct str group);
bool fsm_is_share_group(const struct image *i, struct str group);
/* A group that holds only the first parts of a decision has no kind yet, so both are false. */
bool fsm_is_non_share_group(const struct image *i, struct str group);
/* Whether the change would turn a share group into another kind of group, or the reverse. The
 * coordinator cannot rule that out, because AlterShares and links create groups without it. */
bool fsm_change_mixes_kinds(const struct image *i, const MetaGroupChange *c);

#endif
