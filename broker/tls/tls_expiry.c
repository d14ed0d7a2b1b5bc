#include "broker/tls/tls_expiry.h"

#include <stdlib.h>

#include "broker/tls/certificate.h"
#include "broker/tls/distinguished_name.h"

#define DAY_S 86400
/* For each store, so that an old bundle of authorities does not flood the log. */
#define WARNINGS_MAX 10

static int64_t earlier(int64_t a_s, int64_t b_s)
{
    return a_s == 0 || b_s == 0 ? MAX(a_s, b_s) : MIN(a_s, b_s);
}

static bool counts_in_chain(const struct tls_context *c, int index)
{
    return index == 0 || X509_self_signed(sk_X509_value(c->chain, index), 0) != 1;
}

static bool counts_in_trust(const struct tls_context *c, int index)
{
    const X509 *old = sk_X509_value(c->trusted, index);

    for (int i = 0; i < sk_X509_num(c->trusted); i++) {
        const X509 *other = sk_X509_value(c->trusted, i);

        if (i != index && X509_subject_name_cmp(old, other) == 0 &&
            ASN1_STRING_cmp(X509_get0_pubkey_bitstr(old), X509_get0_pubkey_bitstr(other)) == 0 &&
            certificate_expires_s(other) > certificate_expires_s(old))
            return false;
    }
    return true;
}

static int64_t first_in_chain_s(const struct tls_context *c)
{
    int64_t first_s = 0;

    for (int i = 0; i < sk_X509_num(c->chain); i++)
        if (counts_in_chain(c, i))
            first_s = earlier(first_s, certificate_expires_s(sk_X509_value(c->chain, i)));
    return first_s;
}

int64_t tls_expiry_of_chain_s(const struct tls_context *c)
{
    return earlier(first_in_chain_s(c), c->dialer != NULL ? first_in_chain_s(c->dialer) : 0);
}

static int64_t first_trusted_after_s(const struct tls_context *c, int64_t after_s)
{
    int64_t first_s = 0;

    for (int i = 0; i < sk_X509_num(c->trusted); i++) {
        int64_t end_s = certificate_expires_s(sk_X509_value(c->trusted, i));

        if (end_s > after_s && (first_s == 0 || end_s < first_s) && counts_in_trust(c, i))
            first_s = end_s;
    }
    return first_s;
}

int64_t tls_expiry_of_trust_s(const struct tls_context *c)
{
    return first_trusted_after_s(c, 0);
}

int64_t tls_expiry_next_s(const struct tls_context *c, int64_t now_s)
{
    int64_t trust_s = first_trusted_after_s(c, now_s);

    return earlier(tls_expiry_of_chain_s(c), trust_s != 0 ? trust_s : tls_expiry_of_trust_s(c));
}

struct warnings {
    const char *listener;
    struct logger *logger;
    int64_t now_s, again_s;
};

static void warn_of(struct warnings *w, const X509 *certificate, bool is_trusted)
{
    char *subject = distinguished_name(X509_get_subject_name(certificate));
    const char *place = is_trusted ? "in the trust store of" : "of";
    int64_t left_s = certificate_expires_s(certificate) - w->now_s;

    if (left_s <= 0)
        log_error(w->logger, "tls", "the certificate \"%.256s\" %s listener %s has expired; %s",
                  subject, place, w->listener,
                  is_trusted ? "peers that depend on it are refused, so renew or remove it"
                             : "replace its file");
    else
        log_warn(w->logger, "tls",
                 "the certificate \"%.256s\" %s listener %s expires in %.1f days; %s", subject,
                 place, w->listener, (double)left_s / DAY_S,
                 is_trusted ? "renew or remove it" : "replace its file");
    free(subject);
}

/* Those that are about to expire come first, so that long expired ones cannot hide them. */
static void warn_of_store(struct warnings *w, const struct tls_context *c, bool is_trust_store)
{
    const STACK_OF(X509) *all = is_trust_store ? c->trusted : c->chain;
    int count = 0;

    for (int expired = 0; expired <= 1; expired++) {
        for (int i = 0; i < sk_X509_num(all); i++) {
            int64_t end_s = certificate_expires_s(sk_X509_value(all, i));

            if ((end_s <= w->now_s) != expired || end_s - w->now_s > TLS_EXPIRY_WARNING_S ||
                !(is_trust_store ? counts_in_trust(c, i) : counts_in_chain(c, i)))
                continue;
            if (!expired)
                w->again_s = MIN(w->again_s, end_s);
            if (count++ < WARNINGS_MAX)
                warn_of(w, sk_X509_value(all, i), is_trust_store);
        }
    }
    if (count > WARNINGS_MAX)
        log_warn(w->logger, "tls",
                 "%d more certificates of listener %s have expired or expire soon",
                 count - WARNINGS_MAX, w->listener);
}

int64_t tls_expiry_warn(const struct tls_context *c, const char *listener, int64_t now_s,
                        struct logger *logger)
{
    struct warnings w = {listener, logger, now_s, now_s + DAY_S};

    warn_of_store(&w, c, false);
    if (c->dialer != NULL)
        warn_of_store(&w, c->dialer, false);
    warn_of_store(&w, c, true);
    return w.again_s;
}
