#include "broker/tls/key_store.h"

#include <openssl/err.h>
#include <openssl/pkcs12.h>
#include <openssl/x509v3.h>

#include "broker/tls/certificate.h"

#define JKS_MAGIC        0xfeedfeedU
#define JCEKS_MAGIC      0xcecececeU
#define DER_SEQUENCE     0x30
#define CHAIN_LENGTH_MAX 16
/* What the security level of a context demands. */
#define SECURITY_BITS_MIN 112

void key_store_init(struct key_store *s)
{
    *s = (struct key_store){.certificates = sk_X509_new_null(), .others = sk_X509_new_null()};
    CHECK(s->certificates != NULL && s->others != NULL);
}

void key_store_deinit(struct key_store *s)
{
    for (int i = 0; i < s->key_count; i++)
        EVP_PKEY_free(s->keys[i]);
    sk_X509_pop_free(s->certificates, X509_free);
    sk_X509_pop_free(s->others, X509_free);
}

enum err key_store_add(struct key_store *s, struct bytes content,
                       const struct key_store_access *access, struct errmsg *why)
{
    uint32_t magic = content.len >= 4 ? load_be32(content.ptr) : 0;
    enum err e = ERR_CONFIG;

    if (magic == JKS_MAGIC || magic == JCEKS_MAGIC)
        e = key_store_add_jks(s, content, access, why);
    else if (content.len > 0 && memmem(content.ptr, (size_t)content.len, "-BEGIN", 6) != NULL)
        e = key_store_add_pem(s, content, access, why);
    else if (magic >> 24 == DER_SEQUENCE)
        e = key_store_add_pkcs12(s, content, access, why);
    else
        errmsg_set(why, content.len > 0 ? "the content is not PEM, PKCS12 or JKS" : "it is empty");
    ERR_clear_error();
    return e;
}

bool key_store_wants_key(const struct key_store *s, const struct key_store_access *access)
{
    return !access->skip_keys && s->key_count + s->unreadable_count < KEY_STORE_KEYS_MAX;
}

bool key_store_take_key(struct key_store *s, EVP_PKEY *key)
{
    CHECK(s->key_count < KEY_STORE_KEYS_MAX);
    if (key != NULL)
        s->keys[s->key_count++] = key;
    else
        s->unreadable_count++;
    return s->key_count > 0;
}

/* ---- encrypted keys ---- */

OSSL_PROVIDER *key_store_load_legacy(void)
{
    OSSL_PROVIDER *legacy = OSSL_PROVIDER_try_load(NULL, "legacy", 1);

    /* The static OpenSSL looks only in Debian's directory. This one is Red Hat's and SUSE's. */
    return legacy != NULL ? legacy
                          : OSSL_PROVIDER_try_load(NULL, "/usr/lib64/ossl-modules/legacy.so", 1);
}

static bool lacks_algorithm(void)
{
    bool lacks = false;

    for (unsigned long e = ERR_get_error(); e != 0; e = ERR_get_error())
        lacks |=
            ERR_GET_LIB(e) == ERR_LIB_EVP && (ERR_GET_REASON(e) == EVP_R_UNKNOWN_PBE_ALGORITHM ||
                                              ERR_GET_REASON(e) == EVP_R_UNSUPPORTED_CIPHER ||
                                              ERR_GET_REASON(e) == ERR_R_UNSUPPORTED);
    return lacks;
}

EVP_PKEY *key_store_decrypt(const X509_SIG *encrypted, const char *password, struct errmsg *why)
{
    int length = password != NULL ? (int)strlen(password) : 0;
    PKCS8_PRIV_KEY_INFO *info = PKCS8_decrypt(encrypted, password, length);
    OSSL_PROVIDER *legacy = info == NULL ? key_store_load_legacy() : NULL;

    if (legacy != NULL) {
        const X509_ALGOR *algorithm;
        const ASN1_OCTET_STRING *data;

        ERR_clear_error();
        info = PKCS8_decrypt(encrypted, password, length);
        X509_SIG_get0(encrypted, &algorithm, &data);
        if (info == NULL)
            info = key_store_decrypt_rc2(algorithm, data, password,
                                         ASN1_ITEM_rptr(PKCS8_PRIV_KEY_INFO));
        (void)OSSL_PROVIDER_unload(legacy);
    }

    EVP_PKEY *key = info != NULL ? EVP_PKCS82PKEY(info) : NULL;

    if (info != NULL && key == NULL)
        errmsg_set(why, "the private key is damaged, or OpenSSL does not know its algorithm");
    else if (key == NULL && lacks_algorithm())
        errmsg_set(why, "this machine's OpenSSL lacks the scheme that encrypts the private key; "
                        "install its legacy provider, or encrypt the key with AES");
    else if (key == NULL)
        errmsg_set(why, "cannot decrypt the private key; check ssl.key.password");
    PKCS8_PRIV_KEY_INFO_free(info);
    return key;
}

/* ---- the chain ---- */

/* A certificate that is valid now comes first. A cross-signed one comes before the root with the
 * same key, because it also leads to the older root. After a renewal, the newest one counts. */
static bool is_better(X509 *a, X509 *b)
{
    if (b == NULL)
        return true;
    if (certificate_is_valid_now(a) != certificate_is_valid_now(b))
        return certificate_is_valid_now(a);
    if (certificate_is_root(a) != certificate_is_root(b))
        return certificate_is_root(b);
    return X509_issuer_name_cmp(a, b) == 0 && certificate_expires_s(a) > certificate_expires_s(b);
}

static X509 *find_next(const EVP_PKEY *key, const STACK_OF(X509) * among,
                       const STACK_OF(X509) * chain)
{
    X509 *last = sk_X509_value(chain, sk_X509_num(chain) - 1), *best = NULL;

    for (int i = 0; i < sk_X509_num(among); i++) {
        X509 *c = sk_X509_value(among, i);
        bool fits = last == NULL
                        ? X509_check_private_key(c, key) == 1
                        : !certificate_is_in(c, chain) && certificate_is_issued_by(last, c);

        if (fits && is_better(c, best))
            best = c;
    }
    return best;
}

STACK_OF(X509) * key_store_chain(const struct key_store *s, const EVP_PKEY *key)
{
    STACK_OF(X509) *chain = sk_X509_new_null();

    CHECK(chain != NULL);
    while (key != NULL && sk_X509_num(chain) < CHAIN_LENGTH_MAX) {
        X509 *next = find_next(key, s->certificates, chain);

        if (next == NULL)
            next = find_next(key, s->others, chain);
        if (next == NULL)
            break;
        CHECK(sk_X509_push(chain, next) > 0);
        if (certificate_is_root(next))
            break;
    }
    ERR_clear_error();
    return chain;
}

/* ---- the choice among keys ---- */

enum fitness { UNFIT, NOT_VALID_NOW, FIT };

/* A store may hold leftovers, such as a weak old key or the key of its authority. */
static bool may_replace_first_key(const STACK_OF(X509) * chain)
{
    for (int i = 0; i < sk_X509_num(chain); i++) {
        X509 *c = sk_X509_value(chain, i);
        int signature_bits = 0;

        (void)X509_get_signature_info(c, NULL, NULL, &signature_bits, NULL);
        if (EVP_PKEY_get_security_bits(X509_get0_pubkey(c)) < SECURITY_BITS_MIN ||
            (signature_bits < SECURITY_BITS_MIN && !certificate_is_root(c)))
            return false;
    }
    return X509_check_ca(sk_X509_value(chain, 0)) == 0;
}

static enum fitness fitness_of(const struct key_store *s, int index, int purpose)
{
    STACK_OF(X509) *chain = key_store_chain(s, s->keys[index]);
    X509 *own = sk_X509_value(chain, 0);
    bool has_purpose = own != NULL && (index == 0 || may_replace_first_key(chain)) &&
                       certificate_chain_has_purpose(chain, purpose);

    sk_X509_free(chain);
    if (!has_purpose)
        return UNFIT;
    return certificate_is_valid_now(own) ? FIT : NOT_VALID_NOW;
}

EVP_PKEY *key_store_choose(const struct key_store *s, int purpose)
{
    int best = 0;

    for (int i = 1; i < s->key_count; i++)
        if (fitness_of(s, i, purpose) > fitness_of(s, best, purpose))
            best = i;
    return s->keys[best];
}
