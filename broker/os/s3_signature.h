/* broker/os/s3_signature.h -- AWS's Signature Version 4 for S3, in the Authorization header.
 *
 * This is a core. Thread: any.
 */
#ifndef FLUXMQ_BROKER_S3_SIGNATURE_H
#define FLUXMQ_BROKER_S3_SIGNATURE_H

#include "broker/os/s3_keys.h"
#include "protocol/base/buffer.h"

#define S3_SIGNATURE_HEX_SIZE   65
#define S3_SIGNATURE_FIELDS_MAX 8
#define S3_SIGNATURE_UNSIGNED   "UNSIGNED-PAYLOAD"

/* A field without a name or a value is left out. */
struct s3_field {
    const char *name, *value;
};

struct s3_message {
    const char *method;
    const char *host; /* the value of the Host header */
    const char *path; /* not encoded; S3 does not normalize it */
    /* In any order, and not encoded. The names need no encoding. */
    struct s3_field query[S3_SIGNATURE_FIELDS_MAX];
    /* In any order. The names are in lower case, and the values have no spare blanks. */
    struct s3_field headers[S3_SIGNATURE_FIELDS_MAX];
    const char *payload_hash; /* from s3_signature_hash(), or S3_SIGNATURE_UNSIGNED */
};

/* Adds the request line and the headers, all of which are signed, but not the empty line. */
void s3_signature_write(struct buffer *out, const struct s3_message *m, const struct s3_keys *keys,
                        const char *region, int64_t unix_ms, char signature[S3_SIGNATURE_HEX_SIZE]);
/* The SHA-256 of the bytes. */
void s3_signature_hash(const void *bytes, size_t size, char out[S3_SIGNATURE_HEX_SIZE]);
/* Adds the text with percent-encoding for all but the unreserved characters and those of `kept`. */
void s3_signature_encode(struct buffer *out, const char *text, const char *kept);

#endif
