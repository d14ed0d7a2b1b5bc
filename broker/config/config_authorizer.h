/* broker/config/config_authorizer.h -- the keys of the authorizer and the audit log.
 *
 * Thread: any.
 */
#ifndef FLUXMQ_BROKER_CONFIG_AUTHORIZER_H
#define FLUXMQ_BROKER_CONFIG_AUTHORIZER_H

#include "broker/config/config.h"

#define CONFIG_STANDARD_AUTHORIZER "org.apache.kafka.metadata.authorizer.StandardAuthorizer"

bool config_has_authorizer(const struct config *c);
bool config_allows_if_no_acl(const struct config *c);
/* Whether a listener of this node gives its clients Group: principals. */
bool config_has_groups_claim(const struct config *c);
/* Takes the next principal from the front of `list`, which is the rest of a value of super.users.
 * Returns false at its end. */
bool config_next_super_user(struct str *list, struct str *principal);
/* Whether super.users has the principal User:`user`. */
bool config_is_super_user(const struct config *c, const char *user);
/* For config_load(): checks the keys together, and warns of what has no effect. */
MUST_USE enum err config_check_authorizer(const struct config *c, struct errmsg *why);

#endif
