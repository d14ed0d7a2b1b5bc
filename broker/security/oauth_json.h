/* broker/security/oauth_json.h -- reads the JSON of tokens, key sets and token responses.
 *
 * Jansson refuses a whole document for one value that it cannot represent. Kafka accepts such
 * documents, and a reader must ignore the members that it does not use (RFC 7519, 4). So these
 * values are replaced before Jansson sees them:
 *
 *  - Every number becomes a double. One that is too large becomes the largest double.
 *  - An array or an object that is nested more than OAUTH_JSON_DEPTH_MAX deep becomes null.
 *  - In a string, a zero character, half a surrogate pair, an unknown escape or an invalid byte
 *    becomes a mark with its code. Strings that differ in such a character stay different.
 *
 * A byte-order mark, and a comma before a closing bracket, are skipped.
 *
 * Thread: any.
 */
#ifndef FLUXMQ_BROKER_OAUTH_JSON_H
#define FLUXMQ_BROKER_OAUTH_JSON_H

#include <jansson.h>

#include "protocol/base/bytes.h"

#define OAUTH_JSON_DEPTH_MAX 32

/* `flags` are those of json_loadb(). Returns NULL if the text is not JSON. */
json_t *oauth_json_parse(struct str text, size_t flags);
/* Whether a string of the result is what the document said, so that it may name a user. */
bool oauth_json_is_intact(const char *string);

#endif
