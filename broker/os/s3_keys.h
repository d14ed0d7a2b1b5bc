/* broker/os/s3_keys.h -- the keys that sign a request, and the documents in which they arrive.
 *
 * This is a core. Thread: any.
 */
#ifndef FLUXMQ_BROKER_S3_KEYS_H
#define FLUXMQ_BROKER_S3_KEYS_H

#include "protocol/base/bytes.h"

#define S3_KEY_TEXT_SIZE   257
#define S3_TOKEN_TEXT_SIZE (16 << 10)

struct s3_keys {
    char access_key_id[S3_KEY_TEXT_SIZE];
    char secret[S3_KEY_TEXT_SIZE];
    char token[S3_TOKEN_TEXT_SIZE]; /* of the session; empty: none */
    int64_t expiry_ms;              /* since 1970; INT64_MAX: never */
};

/* Whether the text is printable ASCII, so that it cannot end a header. */
bool s3_keys_fits_header(const char *text);

/* Each returns NULL, or a constant that says what is wrong. `token` may be NULL. */
MUST_USE const char *s3_keys_set(struct s3_keys *k, const char *access_key_id, const char *secret,
                                 const char *token);
/* The response of a container's or an instance's credential service. */
MUST_USE const char *s3_keys_parse_json(struct s3_keys *k, struct str document);
/* The response of STS to AssumeRoleWithWebIdentity. */
MUST_USE const char *s3_keys_parse_xml(struct s3_keys *k, struct str document);
void s3_keys_wipe(struct s3_keys *k);

#endif
