#include "broker/tls/tls_renewal.h"

#include <openssl/err.h>
#include <openssl/x509v3.h>
#include <stdlib.h>

#include "broker/config/config_tls.h"
#include "broker/tls/certificate.h"
#include "broker/tls/distinguished_name.h"
#include "broker/tls/principal_rules.h"

#define HANDSHAKE_ROUNDS_MAX 32

bool tls_is_trusted(const struct tls_context *c, const struct tls_context *judge,
                    const char **reason)
{
    X509_STORE_CTX *verification = X509_STORE_CTX_new();

    CHECK(verification != NULL &&
          X509_STORE_CTX_init(verification, SSL_CTX_get_cert_store(judge->ssl),
                              tls_context_certificate(c), c->chain) == 1);
    X509_VERIFY_PARAM_set_auth_level(X509_STORE_CTX_get0_param(verification),
                                     SSL_CTX_get_security_level(judge->ssl));

    bool trusted = X509_verify_cert(verification) == 1;

    *reason = X509_verify_cert_error_string(X509_STORE_CTX_get_error(verification));
    X509_STORE_CTX_free(verification);
    ERR_clear_error();
    return trusted;
}

bool tls_trusts_all_of(const struct tls_context *a, const struct tls_context *b)
{
    for (int i = 0; i < sk_X509_num(b->trusted); i++)
        if (!certificate_is_in(sk_X509_value(b->trusted, i), a->trusted))
            return false;
    return a->has_trust_store == b->has_trust_store;
}

bool tls_has_same_subject(const struct tls_context *a, const struct tls_context *b)
{
    const X509 *x = tls_context_certificate(a), *y = tls_context_certificate(b);

    return x == NULL || y == NULL ||
           X509_NAME_cmp(X509_get_subject_name(x), X509_get_subject_name(y)) == 0;
}

bool tls_is_for_host(const struct tls_context *c, const char *host)
{
    return certificate_is_for_host(tls_context_certificate(c), host);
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

/* ---- what a context must be able to do ---- */

static bool can_sign(const struct tls_renewal *r, const struct tls_context *c)
{
    return !(r->is_server || r->is_client) ||
           (X509_get_key_usage(tls_context_certificate(c)) & KU_DIGITAL_SIGNATURE) != 0;
}

static bool can_serve(const struct tls_renewal *r, const struct tls_context *c)
{
    return !r->is_server || certificate_chain_has_purpose(c->chain, X509_PURPOSE_SSL_SERVER);
}

static bool can_connect(const struct tls_renewal *r, const struct tls_context *c)
{
    return !r->is_client || certificate_chain_has_purpose(c->chain, X509_PURPOSE_SSL_CLIENT);
}

/* An expired cross-signed certificate does no harm if a trusted root makes it unnecessary. */
static bool has_valid_issuers(const struct tls_renewal *r, const struct tls_context *c)
{
    const char *reason = NULL;

    (void)r;
    for (int i = 1; i < sk_X509_num(c->chain); i++)
        if (!certificate_is_valid_now(sk_X509_value(c->chain, i)) &&
            !certificate_is_root(sk_X509_value(c->chain, i)))
            return tls_is_trusted(c, c, &reason);
    return true;
}

/* A handshake with itself, in memory. It finds a key that no enabled suite can use. */
static bool can_shake_hands(const struct tls_renewal *r, const struct tls_context *c)
{
    SSL *server = SSL_new(c->ssl), *client = SSL_new(c->ssl);
    BIO *server_end = NULL, *client_end = NULL;
    bool is_done = !r->is_server;

    CHECK(server != NULL && client != NULL &&
          BIO_new_bio_pair(&server_end, 0, &client_end, 0) == 1);
    SSL_set_bio(server, server_end, server_end);
    SSL_set_bio(client, client_end, client_end);
    SSL_set_verify(server, SSL_VERIFY_NONE, NULL);
    SSL_set_verify(client, SSL_VERIFY_NONE, NULL);
    for (int round = 0; !is_done && round < HANDSHAKE_ROUNDS_MAX; round++) {
        bool is_connected = SSL_connect(client) == 1;

        is_done = SSL_accept(server) == 1 && is_connected;
    }
    SSL_free(client);
    SSL_free(server);
    ERR_clear_error();
    return is_done;
}

static bool is_admitted(const struct tls_renewal *r, const struct tls_context *c)
{
    if (!r->is_client)
        return true;

    char *subject = distinguished_name(X509_get_subject_name(tls_context_certificate(c)));
    char *user = principal_rules_apply(c->rules, subject);
    bool admitted = user != NULL && (r->quorum == NULL || config_tls_admits_peer(r->quorum, user));

    free(user);
    free(subject);
    return admitted;
}

static const struct requirement {
    bool (*is_met)(const struct tls_renewal *r, const struct tls_context *c);
    const char *fault;
} requirements[] = {
    {can_sign, "lacks the key usage digitalSignature"},
    {can_serve, "is not for servers, or one of its issuers is not; it needs serverAuth"},
    {can_connect, "is not for clients, or one of its issuers is not; nodes also use it to connect "
                  "to each other, so it needs clientAuth"},
    {has_valid_issuers, "has an issuer that has expired or is not valid yet"},
    {can_shake_hands, "has a key that no enabled cipher suite can use; see ssl.cipher.suites and "
                      "ssl.enabled.protocols"},
    {is_admitted, "has a name that other nodes refuse; see ssl.principal.mapping.rules and "
                  "super.users"},
};

/* A context may have one certificate for each role, so the roles are checked apart. */
static struct tls_renewal as_server(struct tls_renewal r)
{
    r.is_client = false;
    return r;
}

static struct tls_renewal as_client(const struct tls_renewal *r)
{
    return (struct tls_renewal){.is_client = true,
                                .is_for_peers = r->is_for_peers,
                                .keeps_subject = r->keeps_subject,
                                .quorum = r->quorum};
}

static const char *fault_in_role(const struct tls_renewal *r, const struct tls_context *c)
{
    for (size_t i = 0; tls_context_certificate(c) != NULL && i < ARRAY_COUNT(requirements); i++)
        if (!requirements[i].is_met(r, c))
            return requirements[i].fault;
    return NULL;
}

const char *tls_renewal_fault(const struct tls_renewal *r, const struct tls_context *c)
{
    const struct tls_renewal server = as_server(*r), client = as_client(r);
    const char *fault = fault_in_role(&server, c);

    return fault == NULL && r->is_client ? fault_in_role(&client, tls_context_dialer(c)) : fault;
}

/* ---- the comparison ---- */

/* The usual mistake is to install the certificate without the chain that came with it. */
static bool has_lost_its_issuer(const struct tls_renewal *r)
{
    return sk_X509_num(r->next->chain) == 1 && sk_X509_num(r->current->chain) > 1 &&
           !certificate_is_root(sk_X509_value(r->current->chain, 1)) &&
           certificate_is_issued_by(tls_context_certificate(r->next),
                                    sk_X509_value(r->current->chain, 1));
}

/* A fault that the current context has too is no reason to keep that one. */
static bool check_requirements(const struct tls_renewal *r, struct errmsg *why)
{
    for (size_t i = 0; i < ARRAY_COUNT(requirements); i++) {
        if (!requirements[i].is_met(r, r->next) && requirements[i].is_met(r, r->current)) {
            errmsg_set(why, "the new certificate %s", requirements[i].fault);
            return false;
        }
    }
    if (!has_lost_its_issuer(r))
        return true;
    errmsg_set(why,
               "the new key store lacks the intermediate certificate that the current one has");
    return false;
}

static bool has_valid_authority(const struct tls_context *c)
{
    for (int i = 0; i < sk_X509_num(c->trusted); i++)
        if (certificate_is_valid_now(sk_X509_value(c->trusted, i)))
            return true;
    return false;
}

static const char *lost_host(const struct tls_renewal *r, X509 *current, X509 *next)
{
    for (size_t i = 0; i < ARRAY_COUNT(r->hosts); i++)
        if (r->hosts[i] != NULL && certificate_is_for_host(current, r->hosts[i]) &&
            !certificate_is_for_host(next, r->hosts[i]))
            return r->hosts[i];
    return NULL;
}

static bool check_certificate(const struct tls_renewal *r, X509 *current, X509 *next,
                              struct errmsg *why)
{
    const char *host = lost_host(r, current, next);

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
    else if (host != NULL)
        errmsg_set(why, "the new certificate is not for the advertised host %.256s", host);
    else
        return true;
    return false;
}

static bool is_safe_in_role(const struct tls_renewal *r, struct errmsg *why)
{
    X509 *current = tls_context_certificate(r->current), *next = tls_context_certificate(r->next);
    const char *reason = NULL;

    if ((current == NULL) != (next == NULL) ||
        r->current->has_trust_store != r->next->has_trust_store) {
        errmsg_set(why, "a key store or trust store cannot be added or removed without a restart");
        return false;
    }
    if (!has_valid_authority(r->next) && has_valid_authority(r->current)) {
        errmsg_set(why, "every certificate of the new trust store has expired or is not valid yet");
        return false;
    }
    if (current == NULL)
        return true;
    if (X509_cmp(current, next) != 0 && !check_certificate(r, current, next, why))
        return false;
    if (!check_requirements(r, why))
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

bool tls_renewal_is_safe(const struct tls_renewal *r, struct errmsg *why)
{
    struct tls_renewal server = as_server(*r), client = as_client(r);

    client.current = tls_context_dialer(r->current);
    client.next = tls_context_dialer(r->next);
    return is_safe_in_role(&server, why) && (!r->is_client || is_safe_in_role(&client, why));
}
