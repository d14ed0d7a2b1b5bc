/* broker/schemas/json_schema_pattern.h -- the regular expressions of one JSON schema, run by RE2.
 *
 * Thread: one adds patterns, and afterwards any number may search. Ownership: the set owns them.
 */
#ifndef FLUXMQ_BROKER_JSON_SCHEMA_PATTERN_H
#define FLUXMQ_BROKER_JSON_SCHEMA_PATTERN_H

#include "protocol/base/bytes.h"
#include "protocol/base/err.h"

#define JSON_PATTERN_BYTES_MAX 4096
/* For all patterns of a schema, with the caches that RE2 fills as it searches. */
#define JSON_PATTERNS_MEMORY_MAX ((size_t)32 << 20)

struct json_pattern;
struct json_patterns;

struct json_patterns *json_patterns_new(void);
void json_patterns_free(struct json_patterns *set);
/* The most memory that the set can come to hold. */
size_t json_patterns_bytes(const struct json_patterns *set);

/* Errors: ERR_MALFORMED if no dialect would accept the text, and otherwise ERR_UNSUPPORTED_VERSION.
 * `reason` is then a constant that continues the sentence "The pattern ...". */
MUST_USE enum err json_patterns_add(struct json_patterns *set, struct str text,
                                    const struct json_pattern **out, const char **reason);

/* About how many instructions a search runs for each byte, at worst. */
int32_t json_pattern_size(const struct json_pattern *p);
/* Returns whether the pattern matches anywhere in the text. */
bool json_pattern_is_found(const struct json_pattern *p, struct str text);

#endif
