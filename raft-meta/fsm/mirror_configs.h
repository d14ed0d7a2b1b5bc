/* raft-meta/fsm/mirror_configs.h -- the topic configs that only the link sets on a mirror (Y10).
 *
 * Thread: any.
 */
#ifndef FLUXMQ_RAFT_META_MIRROR_CONFIGS_H
#define FLUXMQ_RAFT_META_MIRROR_CONFIGS_H

#include "raft-meta/fsm/command.h"
#include "raft-meta/image/image.h"

#define MIRROR_CONFIG_COUNT 13

/* The state machine decides by this list, so a change of it needs a feature level. */
extern const char *const mirror_config_keys[MIRROR_CONFIG_COUNT];

/* False if a client's request would change such a config of a mirror that is not promoted. */
MUST_USE bool mirror_configs_admit(const struct image *i, const MetaSetConfigs__Resource *r,
                                   struct errmsg *why);

#endif
