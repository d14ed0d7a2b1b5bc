/* protocol/base/base64.h -- base64 (RFC 4648).
 *
 * Thread: any; no state and no I/O.
 */
#ifndef FLUXMQ_PROTOCOL_BASE_BASE64_H
#define FLUXMQ_PROTOCOL_BASE_BASE64_H

#include "protocol/base/arena.h"

/* The size of the text for `bytes` bytes, with its padding and its terminator. */
#define BASE64_TEXT_SIZE(bytes) (((size_t)(bytes) + 2) / 3 * 4 + 1)

/* `out` must hold BASE64_TEXT_SIZE(b.len) bytes. Returns the text in it. */
struct str base64_write(struct bytes b, char *out);

/* Both return the null string if the arena's budget is used up. */
struct str base64_encode(struct arena *a, struct bytes b);
struct str base64url_encode(struct arena *a, struct bytes b);
/* Both fail for a character outside the alphabet, and take the text with or without padding. The
 * second reads RFC 7515's alphabet, which has "-" and "_". Like Kafka, it also takes "+" and "/",
 * and skips blanks and line breaks. */
MUST_USE bool base64_decode(struct arena *a, struct str text, struct bytes *out);
MUST_USE bool base64url_decode(struct arena *a, struct str text, struct bytes *out);

#endif
