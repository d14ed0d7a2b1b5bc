/* raft-meta/fsm/unclean_hold.h -- keeps an older state machine from electing the first replica
 * that returns after a recovery (Q43).
 *
 * Below COMPARED_LOGS_LEVEL, the state machine elects at once if unclean.leader.election.enable is
 * stored as "true", and that decision cannot change. So a recovery stores "TRUE" instead. No client
 * can store that spelling. The state machine of every release reads it as false, and everything
 * else reads it as true. The controller thus holds these elections itself, after its wait. When
 * the partitions have had a leader, it stores "true" again.
 *
 * Thread: any. It does no I/O.
 */
#ifndef FLUXMQ_RAFT_META_UNCLEAN_HOLD_H
#define FLUXMQ_RAFT_META_UNCLEAN_HOLD_H

#include "meta_command.pb-c.h"
#include "raft-meta/image/image.h"

#define UNCLEAN_RELEASES_MAX 1000 /* in one command */

/* `recovered` is being edited, and has the configs of `base`. */
void unclean_hold_begin(const struct image *base, struct image *recovered);
/* Whether the value that applies to the topic is on hold. */
bool unclean_is_held(const struct image *i, struct str topic);
/* A command that ends the holds that are no longer needed, or NULL. Sets `*any` to whether the
 * image has a hold. The caller frees the command. */
MetaCommand *unclean_hold_release(const struct image *i, bool *any);
/* Takes the values that a client has changed meanwhile out of such a command. */
void unclean_hold_recheck(const struct image *i, MetaSetConfigs *release);

#endif
