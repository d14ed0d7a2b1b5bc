/* broker/tls/key_store.h -- the keys and certificates in a PEM text, or in a PKCS12, JKS
 * or JCEKS store.
 *
 * The content decides the format, so a wrong ssl.keystore.type does no harm.
 *
 * Thread: any. Nothing here does I/O. No message contains a password or a part of a key.
 */
#ifndef FLUXMQ_BROKER_TLS_KEY_STORE_H
#define FLUXMQ_BROKER_TLS_KEY_STORE_H

#include <openssl/provider.h>
#include <openssl/x509.h>

#include "protocol/base/bytes.h"
#include "protocol/base/err.h"

#define KEY_STORE_KEYS_MAX 16

struct key_store {
    EVP_PKEY *keys[KEY_STORE_KEYS_MAX]; /* the private keys, in the order of the store */
    int key_count, unreadable_count;
    /* In a key store, those that were stored with the first key, or with any key if the format does
     * not tell. In a trust store, the trusted ones. */
    STACK_OF(X509) * certificates;
    /* In a key store, the other entries. In a trust store, the issuers of its keys, which Java does
     * not trust. */
    STACK_OF(X509) * others;
};

struct key_store_access {
    const char *store_password; /* NULL: the integrity of the store is not checked */
    const char *key_password;   /* NULL: the store's password */
    bool skip_keys;             /* the store is used as a trust store */
};

void key_store_init(struct key_store *s);
void key_store_deinit(struct key_store *s);
/* Adds what `content` holds to `s`. Returns ERR_CONFIG if it cannot be read. */
MUST_USE enum err key_store_add(struct key_store *s, struct bytes content,
                                const struct key_store_access *access, struct errmsg *why);
/* The key's certificate, followed by its issuers. The certificates are borrowed, and the caller
 * frees the stack. It is empty if no certificate belongs to the key. Other entries of the store are
 * used only where the key's own certificates have no issuer. */
STACK_OF(X509) * key_store_chain(const struct key_store *s, const EVP_PKEY *key);
/* The first of the keys that best fit X509_PURPOSE_SSL_SERVER or X509_PURPOSE_SSL_CLIENT. It is
 * borrowed, and NULL if the store has no key. */
EVP_PKEY *key_store_choose(const struct key_store *s, int purpose);

/* The readers of the three formats, for key_store_add() and the fuzz target. */
MUST_USE enum err key_store_add_pem(struct key_store *s, struct bytes content,
                                    const struct key_store_access *access, struct errmsg *why);
MUST_USE enum err key_store_add_jks(struct key_store *s, struct bytes content,
                                    const struct key_store_access *access, struct errmsg *why);
MUST_USE enum err key_store_add_pkcs12(struct key_store *s, struct bytes content,
                                       const struct key_store_access *access, struct errmsg *why);

/* For those readers. */

bool key_store_wants_key(const struct key_store *s, const struct key_store_access *access);
/* Takes a wanted key, or NULL for one that could not be read. Returns false if the first key could
 * not be read. A later one may belong to another program, with a password of its own. */
MUST_USE bool key_store_take_key(struct key_store *s, EVP_PKEY *key);
/* Returns NULL, with `why`, if the key cannot be decrypted. `password` may be NULL. */
EVP_PKEY *key_store_decrypt(const X509_SIG *encrypted, const char *password, struct errmsg *why);
/* OpenSSL has DES, RC2 and RC4 only in this provider, and Java reads keys and stores that use them.
 * Returns NULL if the machine lacks it. The caller unloads it. */
OSSL_PROVIDER *key_store_load_legacy(void);
/* For a caller that has loaded that provider, and whose OpenSSL has still failed. Returns an object
 * of that type, or NULL. */
void *key_store_decrypt_rc2(const X509_ALGOR *algorithm, const ASN1_OCTET_STRING *encrypted,
                            const char *password, const ASN1_ITEM *type);

#endif
