/* broker/os/s3_key_source.h -- fetches temporary keys from STS, or from the credential service of a
 * container or an instance. It follows no redirect and repeats no request.
 *
 * Thread: one at a time, which may block.
 */
#ifndef FLUXMQ_BROKER_S3_KEY_SOURCE_H
#define FLUXMQ_BROKER_S3_KEY_SOURCE_H

#include "broker/os/s3_credentials.h"

struct s3_key_source;

/* Returns NULL, or a constant that says which setting is wrong. */
MUST_USE const char *s3_key_source_new(const struct s3_credentials_settings *settings,
                                       struct s3_key_source **out);
void s3_key_source_free(struct s3_key_source *s); /* `s` may be NULL */
/* Returns S3_OK, S3_NO_CREDENTIALS or S3_CANCELLED. */
MUST_USE enum s3_status s3_key_source_fetch(struct s3_key_source *s, struct http_limit *limit,
                                            struct s3_keys *out, struct s3_failure *f);

#endif
