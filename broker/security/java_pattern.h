/* broker/security/java_pattern.h -- rewrites a pattern of java.util.regex in the syntax of RE2.
 *
 * Kafka reads ssl.principal.mapping.rules with Java's patterns. RE2 refuses most of what it lacks,
 * but it reads a class within a class and `&&` as plain characters, which gives another principal.
 *
 * Thread: any; nothing here has state.
 */
#ifndef FLUXMQ_BROKER_SECURITY_JAVA_PATTERN_H
#define FLUXMQ_BROKER_SECURITY_JAVA_PATTERN_H

#include "protocol/base/bytes.h"

/* Returns the pattern for RE2, which the caller frees, and sets *size. The groups keep their
 * numbers. Syntax that only RE2 knows is kept, and so is syntax that RE2 will refuse. Returns NULL
 * if a class has `&&` or a negated class within it. */
char *java_pattern_for_re2(struct str pattern, size_t *size);

#endif
