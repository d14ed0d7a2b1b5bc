/* broker/tls/tls_settings.h -- the values of the ssl.* keys, with the content of the files they
 * name.
 *
 * Thread: any, but tls_settings_read_files() waits for the disk.
 */
#ifndef FLUXMQ_BROKER_TLS_SETTINGS_H
#define FLUXMQ_BROKER_TLS_SETTINGS_H

#include "protocol/base/bytes.h"
#include "protocol/base/err.h"

#define TLS_FILE_BYTES_MAX    ((size_t)4 << 20)
#define TLS_FINGERPRINT_BYTES 32

enum tls_key {
    /* These name files. */
    TLS_KEYSTORE_LOCATION,
    TLS_CERTIFICATE_LOCATION,
    TLS_KEY_LOCATION,
    TLS_TRUSTSTORE_LOCATION,
    TLS_FILE_KEYS,
    TLS_KEYSTORE_TYPE = TLS_FILE_KEYS,
    TLS_KEYSTORE_PASSWORD,
    TLS_KEY_PASSWORD,
    TLS_KEYSTORE_KEY,
    TLS_KEYSTORE_CERTIFICATE_CHAIN,
    TLS_TRUSTSTORE_TYPE,
    TLS_TRUSTSTORE_PASSWORD,
    TLS_TRUSTSTORE_CERTIFICATES,
    TLS_ENABLED_PROTOCOLS,
    TLS_CIPHER_SUITES,
    TLS_CLIENT_AUTH,
    TLS_ENDPOINT_IDENTIFICATION,
    TLS_PRINCIPAL_MAPPING_RULES,
    TLS_KEYS,
};

struct tls_settings {
    char *values[TLS_KEYS]; /* NULL: not set, or empty */
    struct bytes files[TLS_FILE_KEYS];
};

const char *tls_key_name(enum tls_key key); /* "ssl.keystore.location" */

/* `value_of` returns the value of a key, with its default. The values are copied. */
void tls_settings_init(struct tls_settings *s, struct str (*value_of)(void *ctx, const char *key),
                       void *ctx);
void tls_settings_deinit(struct tls_settings *s);
/* Returns ERR_CONFIG if a file cannot be read. */
MUST_USE enum err tls_settings_read_files(struct tls_settings *s, struct errmsg *why);
/* A digest that changes with any value and any file. */
void tls_settings_fingerprint(const struct tls_settings *s, uint8_t out[TLS_FINGERPRINT_BYTES]);

#endif
