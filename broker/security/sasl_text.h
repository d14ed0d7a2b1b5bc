/* broker/security/sasl_text.h -- the pieces of text that SASL's messages are made of. */
#ifndef FLUXMQ_BROKER_SASL_TEXT_H
#define FLUXMQ_BROKER_SASL_TEXT_H

#include "protocol/base/arena.h"

static inline struct str sasl_text_of(struct bytes b)
{
    return b.len > 0 ? (struct str){(const char *)b.ptr, b.len} : STR_EMPTY;
}

static inline struct bytes sasl_bytes_of(struct str s)
{
    return s.len > 0 ? (struct bytes){(const uint8_t *)s.ptr, s.len}
                     : (struct bytes){(const uint8_t *)"", 0};
}

/* Takes the text before the next separator, or all that is left. After the last field, `rest` is
 * the null string, and so is every further field. */
struct str sasl_take_field(struct str *rest, char separator);
/* Takes "n,," or "n,a=NAME," (RFC 5801). `authorization_id` is empty if there is none. */
MUST_USE bool sasl_take_gs2_header(struct str *rest, struct arena *a, struct str *authorization_id);
/* A saslname has ',' and '=' as "=2C" and "=3D". Both return the null string on failure. */
struct str sasl_unescape_name(struct arena *a, struct str name);
struct str sasl_escape_name(struct arena *a, struct str name);

/* Whether the text is not empty, and has only visible ASCII characters. */
bool sasl_is_visible(struct str text);

#endif
