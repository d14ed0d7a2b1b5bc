/* broker/links/round_shares.h -- the configs of the source's share groups (Y22). This is a core.
 *
 * Thread: one at a time.
 */
#ifndef FLUXMQ_BROKER_LINKS_ROUND_SHARES_H
#define FLUXMQ_BROKER_LINKS_ROUND_SHARES_H

#include "broker/config/config.h"
#include "broker/links/round_report.h"
#include "protocol/wire/api.h"
#include "raft-meta/fsm/command.h"

/* The group configs that a link copies. */
struct str_array round_share_keys(struct arena *a);

struct round_share_input {
    const struct config *config;
    const struct image *image;
    const struct describe_configs_response_describe_configs_result *source;
    bool only_adds; /* The group has not started, so a key that is set here stays. */
};

/* Returns the change that gives the group the source's configs, or NULL if there is none. It lies
 * in `a`. If something is not copied, the report names the group. */
MetaSetConfigs__Resource *round_share_plan_configs(const struct round_share_input *in,
                                                   struct arena *a, struct round_report *report);

#endif
