#include "broker/tls/tls_renewal.h"

#include <openssl/err.h>
#include <openssl/x509v3.h>

bool tls_is_trusted(const struct tls_context *c, const struct tls_context *judge,
                    const char **reason)
{
    X509_STORE_CTX *verification = X509_STORE_CTX_new();

    CHECK(verification != NULL &&
          X509_STORE_CTX_init(verification, SSL_CTX_get_cert_store(judge->ssl),
                              tls_context_certificate(c), c->chain) == 1);

    bool trusted = X509_verify_cert(verification) == 1;

    *reason = X509_verify_cert_error_string(X509_STORE_CTX_get_error(verification));
    X509_STORE_CTX_free(verification);
    ERR_clear_error();
    return trusted;
}

bool tls_has_same_subject(const struct tls_context *a, const struct tls_context *b)
{
    const X509 *x = tls_context_certificate(a), *y = tls_context_certificate(b);

    return x == NULL || y == NULL ||
           X509_NAME_cmp(X509_get_subject_name(x), X509_get_subject_name(y)) == 0;
}

static bool is_for_host(X509 *certificate, const char *host)
{
    int as_address = X509_check_ip_asc(certificate, host, 0);

    return as_address == -2 ? X509_check_host(certificate, host, 0, 0, NULL) == 1 : as_address == 1;
}

bool tls_is_for_host(const struct tls_context *c, const char *host)
{
    return is_for_host(tls_context_certificate(c), host);
}

static bool has_name(const GENERAL_NAMES *names, GENERAL_NAME *name)
{
    for (int i = 0; i < sk_GENERAL_NAME_num(names); i++)
        if (GENERAL_NAME_cmp(sk_GENERAL_NAME_value(names, i), name) == 0)
            return true;
    return false;
}

static bool has_all_names_of(const X509 *next, const X509 *current)
{
    GENERAL_NAMES *had = X509_get_ext_d2i(current, NID_subject_alt_name, NULL, NULL);
    GENERAL_NAMES *has = X509_get_ext_d2i(next, NID_subject_alt_name, NULL, NULL);
    bool all = true;

    for (int i = 0; i < sk_GENERAL_NAME_num(had); i++)
        all = all && has_name(has, sk_GENERAL_NAME_value(had, i));
    GENERAL_NAMES_free(had);
    GENERAL_NAMES_free(has);
    return all;
}

static bool check_certificate(const struct tls_renewal *r, X509 *current, X509 *next,
                              struct errmsg *why)
{
    if (X509_cmp_current_time(X509_get0_notAfter(next)) <= 0)
        errmsg_set(why, "the new certificate has expired");
    else if (X509_cmp_current_time(X509_get0_notBefore(next)) >= 0)
        errmsg_set(why, "the new certificate is not valid yet");
    else if (r->keeps_subject && !tls_has_same_subject(r->current, r->next))
        errmsg_set(why, "the new certificate has another distinguished name; to allow that, set "
                        "ssl.allow.dn.changes=true");
    else if (r->keeps_alternative_names && !has_all_names_of(next, current))
        errmsg_set(why, "the new certificate lacks a subject alternative name of the current one; "
                        "to allow that, set ssl.allow.san.changes=true");
    else if (r->host != NULL && is_for_host(current, r->host) && !is_for_host(next, r->host))
        errmsg_set(why, "the new certificate is not for the advertised host %.256s", r->host);
    else
        return true;
    return false;
}

bool tls_renewal_is_safe(const struct tls_renewal *r, struct errmsg *why)
{
    X509 *current = tls_context_certificate(r->current), *next = tls_context_certificate(r->next);
    const char *reason = NULL;

    if ((current == NULL) != (next == NULL) ||
        r->current->has_trust_store != r->next->has_trust_store) {
        errmsg_set(why, "a key store or trust store cannot be added or removed without a restart");
        return false;
    }
    if (current == NULL)
        return true;
    if (X509_cmp(current, next) != 0 && !check_certificate(r, current, next, why))
        return false;
    /* The other nodes most likely have the same trust store. */
    if (r->is_for_peers && tls_is_trusted(r->current, r->current, &reason) &&
        !tls_is_trusted(r->next, r->next, &reason)) {
        errmsg_set(
            why,
            "the trust store would not accept this node's own certificate (%s), so the other "
            "nodes would refuse it; add a new authority to all trust stores first, and "
            "remove the old one last",
            reason);
        return false;
    }
    return true;
}
