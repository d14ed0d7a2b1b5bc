/* broker/commands/topic_contexts.h -- the schema context in which `produce` and `consume` look up a
 * topic's ids and subjects. It is that of --schema-context, or else that of the topic's config.
 *
 * Thread: one. The first call for a topic blocks while it asks the cluster.
 */
#ifndef FLUXMQ_BROKER_COMMANDS_TOPIC_CONTEXTS_H
#define FLUXMQ_BROKER_COMMANDS_TOPIC_CONTEXTS_H

#include "broker/cli/command.h"

#define TOPIC_CONTEXTS_FLAG                                                                        \
    {                                                                                              \
        "--schema-context", "NAME",                                                                \
            .help = "find schemas in this context, such as .staging or default (default: that of " \
                    "the topic's config)"                                                          \
    }

struct topic_contexts {
    struct admin *admin;
    struct str chosen; /* ":.name:", or null without the flag */
    json_t *known;     /* by topic; NULL before the first lookup */
};

/* Returns false after it has recorded that the flag's value is not valid. */
MUST_USE bool topic_contexts_init(struct topic_contexts *c, struct cli *cli);
void topic_contexts_deinit(struct topic_contexts *c);

/* Gives the topic after its context, as in ":.staging:orders". If no context is known, it gives the
 * bare topic. The text lasts until topic_contexts_deinit(). The admin client's failure stays.
 *
 * Errors: ERR_CLOSED if no node responds; ERR_AGAIN if a call is needed and `may_call` is false. */
MUST_USE enum err topic_contexts_qualify(struct topic_contexts *c, struct str topic, bool may_call,
                                         struct str *out, struct errmsg *why);

#endif
