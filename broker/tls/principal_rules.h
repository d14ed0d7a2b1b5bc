/* broker/tls/principal_rules.h -- ssl.principal.mapping.rules: from a distinguished name to a user.
 *
 * The rules are separated by commas. Each is DEFAULT, or RULE:pattern/replacement/ with an optional
 * L or U. The first rule whose pattern matches the whole name decides. Patterns are Java's, as far
 * as RE2 can match them (java_pattern.h), so they lack lookaround and backreferences.
 *
 * Thread: the rules never change, so any thread may apply them.
 */
#ifndef FLUXMQ_BROKER_TLS_PRINCIPAL_RULES_H
#define FLUXMQ_BROKER_TLS_PRINCIPAL_RULES_H

#include "broker/security/name_rewrite.h"

struct principal_rules;

/* Returns ERR_CONFIG if a rule is invalid. */
MUST_USE enum err principal_rules_new(struct str text, struct principal_rules **out,
                                      struct errmsg *why);
void principal_rules_free(struct principal_rules *r); /* `r` may be NULL */
/* Returns the user's name, which the caller frees. Returns NULL if no rule matches, or if a name is
 * too long. */
char *principal_rules_apply(const struct principal_rules *r, const char *distinguished_name);

#endif
