/* broker/security/kerberos_rules.h -- sasl.kerberos.principal.to.local.rules: from a Kerberos
 * principal to a user.
 *
 *     rules = rule { "," rule }
 *     rule  = "DEFAULT" | "RULE:[" count ":" format "]" [ "(" filter ")" ]
 *             [ "s/" pattern "/" replacement "/" [ "g" ] ] [ "/" ] [ "L" | "U" ]
 *
 * As in Kafka, a delimiter cannot be escaped, and the first rule that applies decides.
 *
 * Thread: the rules never change, so any thread may apply them.
 */
#ifndef FLUXMQ_BROKER_SECURITY_KERBEROS_RULES_H
#define FLUXMQ_BROKER_SECURITY_KERBEROS_RULES_H

#include "broker/security/name_rewrite.h"

struct kerberos_rules;

/* Returns ERR_CONFIG if a rule is invalid. */
MUST_USE enum err kerberos_rules_new(struct str text, struct kerberos_rules **out,
                                     struct errmsg *why);
void kerberos_rules_free(struct kerberos_rules *r); /* `r` may be NULL */
/* Returns the user of NAME@REALM or NAME/HOST@REALM, which the caller frees. Returns NULL if no
 * rule applies, or if the result is empty, too long, or has '/' or '@'. */
char *kerberos_rules_apply(const struct kerberos_rules *r, const char *default_realm,
                           struct str principal);

#endif
