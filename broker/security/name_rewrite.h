/* broker/security/name_rewrite.h -- the substitution in a rule that maps a name to a user.
 *
 * Patterns and replacements are Java's, as far as RE2 can match them (java_pattern.h).
 *
 * Thread: any.
 */
#ifndef FLUXMQ_BROKER_SECURITY_NAME_REWRITE_H
#define FLUXMQ_BROKER_SECURITY_NAME_REWRITE_H

#include <locale.h>

#include "protocol/base/bytes.h"
#include "protocol/base/err.h"
#include "raft-meta/groups/regex.h"

#define PRINCIPAL_RULES_MAX      256
#define PRINCIPAL_NAME_BYTES_MAX 4096 /* of a name, and of what it is mapped to */

struct name_rewrite {
    struct regex *pattern; /* NULL: nothing is replaced */
    struct str replacement;
    bool replaces_all;
    bool keeps_missing_groups; /* a reference to one is text, as in Kafka's rules for TLS */
    char letter_case;          /* 'L', 'U' or 0 */
};

/* The caller frees *out, also after a failure. */
MUST_USE bool name_rewrite_compile(struct str pattern, struct regex **out, struct errmsg *why);
/* Whether the replacement fits the pattern. */
MUST_USE bool name_rewrite_check(const struct name_rewrite *rule, struct errmsg *why);
/* For the case of letters beyond ASCII. The caller frees it with freelocale(). */
locale_t name_rewrite_locale(void);
/* The caller frees the result, which is NULL if it would be too long. */
char *name_rewrite_apply(const struct name_rewrite *rule, locale_t locale, const char *text);

#endif
