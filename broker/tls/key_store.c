#include "broker/tls/key_store.h"

#include <openssl/err.h>
#include <openssl/x509v3.h>

#define JKS_MAGIC        0xfeedfeedU
#define JCEKS_MAGIC      0xcecececeU
#define DER_SEQUENCE     0x30
#define CHAIN_LENGTH_MAX 16

void key_store_init(struct key_store *s)
{
    *s = (struct key_store){.certificates = sk_X509_new_null()};
    CHECK(s->certificates != NULL);
}

void key_store_deinit(struct key_store *s)
{
    EVP_PKEY_free(s->key);
    sk_X509_pop_free(s->certificates, X509_free);
}

enum err key_store_add(struct key_store *s, struct bytes content,
                       const struct key_store_access *access, struct errmsg *why)
{
    uint32_t magic = content.len >= 4 ? load_be32(content.ptr) : 0;
    enum err e = ERR_CONFIG;

    if (magic == JKS_MAGIC)
        e = key_store_add_jks(s, content, access, why);
    else if (magic == JCEKS_MAGIC)
        errmsg_set(why, "JCEKS is not supported; convert the store with: keytool -importkeystore "
                        "-srckeystore OLD -srcstoretype JCEKS -destkeystore NEW.p12 "
                        "-deststoretype PKCS12");
    else if (content.len > 0 && memmem(content.ptr, (size_t)content.len, "-----BEGIN ", 11) != NULL)
        e = key_store_add_pem(s, content, access, why);
    else if (magic >> 24 == DER_SEQUENCE)
        e = key_store_add_pkcs12(s, content, access, why);
    else
        errmsg_set(why, content.len > 0 ? "the content is not PEM, PKCS12 or JKS" : "it is empty");
    ERR_clear_error();
    return e;
}

/* After a renewal, a store may hold several certificates that fit. The newest one counts. */
static X509 *later(X509 *a, X509 *b)
{
    return a == NULL || ASN1_TIME_compare(X509_get0_notAfter(b), X509_get0_notAfter(a)) > 0 ? b : a;
}

static bool is_in(STACK_OF(X509) * chain, const X509 *certificate)
{
    for (int i = 0; i < sk_X509_num(chain); i++)
        if (X509_cmp(sk_X509_value(chain, i), certificate) == 0)
            return true;
    return false;
}

STACK_OF(X509) * key_store_chain(const struct key_store *s)
{
    STACK_OF(X509) *chain = sk_X509_new_null();
    X509 *next = NULL;

    CHECK(chain != NULL);
    for (int i = 0; s->key != NULL && i < sk_X509_num(s->certificates); i++)
        if (X509_check_private_key(sk_X509_value(s->certificates, i), s->key) == 1)
            next = later(next, sk_X509_value(s->certificates, i));
    while (next != NULL && sk_X509_num(chain) < CHAIN_LENGTH_MAX) {
        X509 *last = next;

        CHECK(sk_X509_push(chain, last) > 0);
        next = NULL;
        for (int i = 0; i < sk_X509_num(s->certificates); i++) {
            X509 *candidate = sk_X509_value(s->certificates, i);

            if (X509_check_issued(candidate, last) == X509_V_OK && !is_in(chain, candidate))
                next = later(next, candidate);
        }
    }
    ERR_clear_error();
    return chain;
}
