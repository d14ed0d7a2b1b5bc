/* raft-meta/fsm/link_positions.h -- the positions of all kinds of group, as a link sees them (Y22).
 *
 * The position of a consumer group is its committed offset. From LINKED_SHARES_LEVEL on, the
 * position of a share group is the base offset of its share partition, in the same form. So one set
 * of rules serves both (Y7, Y8, Y14, Y15).
 *
 * Thread: any, but only the state machine changes a position.
 */
#ifndef FLUXMQ_RAFT_META_FSM_LINK_POSITIONS_H
#define FLUXMQ_RAFT_META_FSM_LINK_POSITIONS_H

#include "raft-meta/fsm/fsm.h"
#include "raft-meta/image/group_table.h"

bool link_copies_shares(const struct image *i);

/* These two work as group_image_offset() and group_image_offset_next() do. */
bool link_position(const struct image *i, const struct group_image *g,
                   const struct topic_partition *place, struct committed_offset *out);
bool link_position_next(const struct image *i, const struct group_image *g,
                        struct topic_partition *at, struct committed_offset *out);

/* Y8: whether it is a share group with members here. A link then replaces none of its positions,
 * because the quorum learns of their progress only later. `g` may be NULL. */
bool link_group_is_busy(const struct group_image *g);
bool link_group_has_had_members(const struct group_image *g);
/* Y22: whether that link may set the configs of the group. */
bool link_owns_share_group(const struct image *i, struct str link, struct str group);
/* Y22: whether a link may give configs to a group that has not started. */
bool link_may_add_group_configs(const struct image *i, struct str group);

/* ---- for the state machine alone ---- */

/* Changes a position of `g`, or adds one. Returns the group, which a change may have replaced. */
const struct group_image *link_position_put(struct fsm_step *s, const struct group_image *g,
                                            const struct topic_partition *place,
                                            const struct committed_offset *o);
/* Call it after each change of a group. If a member has joined a share group, the group's positions
 * stop being copies (Y8). */
void link_positions_follow_members(struct fsm_step *s, struct str group);

#endif
