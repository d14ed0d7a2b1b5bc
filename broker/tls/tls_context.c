#include "broker/tls/tls_context.h"

#include <openssl/err.h>
#include <openssl/x509v3.h>
#include <stdio.h>
#include <stdlib.h>
#include <strings.h>

#include "broker/config/config_keys.h"
#include "broker/tls/certificate.h"
#include "broker/tls/distinguished_name.h"
#include "broker/tls/key_store.h"
#include "broker/tls/principal_rules.h"
#include "broker/tls/system_trust.h"

/* AES-128 comes first, because it costs the least CPU. */
#define SUITES_1_3 "TLS_AES_128_GCM_SHA256:TLS_AES_256_GCM_SHA384:TLS_CHACHA20_POLY1305_SHA256"
#define SUITES_1_2 "ECDHE+AES128+AESGCM:ECDHE+AESGCM:ECDHE+CHACHA20"

#define SUITES_TEXT_BYTES_MAX 4096
/* A server names the authorities that it trusts, so that a client can choose its certificate. */
#define NAMED_AUTHORITIES_MAX 64
#define SECURITY_LEVEL        2 /* RSA keys of 2048 bits, and no SHA-1 signatures */

static const char *library_reason(void)
{
    const char *reason = ERR_reason_error_string(ERR_peek_error());

    return reason != NULL ? reason : "an unknown error";
}

/* ---- versions and cipher suites ---- */

struct versions {
    bool v1_2, v1_3;
};

static bool read_versions(const struct tls_settings *s, struct versions *out, struct errmsg *why)
{
    struct str list = str_from(s->values[TLS_ENABLED_PROTOCOLS]), item;

    *out = (struct versions){list.len <= 0, list.len <= 0};
    while (list.len > 0 && config_list_next(&list, &item)) {
        if (str_eq_lit(item, "TLSv1.2")) {
            out->v1_2 = true;
        } else if (str_eq_lit(item, "TLSv1.3")) {
            out->v1_3 = true;
        } else if (!str_eq_lit(item, "TLSv1") && !str_eq_lit(item, "TLSv1.1") &&
                   !str_eq_lit(item, "SSLv3") && !str_eq_lit(item, "SSLv2Hello")) {
            errmsg_set(why, "ssl.enabled.protocols: found %.*s, expected TLSv1.2 or TLSv1.3",
                       STR_ARG(item));
            return false;
        }
    }
    if (!out->v1_2 && !out->v1_3)
        errmsg_set(why, "ssl.enabled.protocols: expected TLSv1.2 or TLSv1.3, because older "
                        "versions are not supported");
    return out->v1_2 || out->v1_3;
}

struct suites {
    char v1_2[SUITES_TEXT_BYTES_MAX], v1_3[SUITES_TEXT_BYTES_MAX];
};

/* Java uses the standard names. OpenSSL has its own for the suites of TLS 1.2. */
static bool add_suite(struct suites *to, struct str standard_name)
{
    char name[128];

    (void)snprintf(name, sizeof name, "%.*s", STR_ARG(standard_name));

    const char *own_name = OPENSSL_cipher_name(name);
    char *list = strstr(name, "_WITH_") != NULL ? to->v1_2 : to->v1_3;
    size_t used = strlen(list);

    if (strcmp(name, "TLS_EMPTY_RENEGOTIATION_INFO_SCSV") == 0)
        return true;
    if (strcmp(own_name, "(NONE)") == 0 || strstr(name, "_anon_") != NULL ||
        strstr(name, "_NULL_") != NULL || used + strlen(own_name) + 2 > SUITES_TEXT_BYTES_MAX)
        return false;
    (void)snprintf(list + used, SUITES_TEXT_BYTES_MAX - used, "%s%s", used > 0 ? ":" : "",
                   own_name);
    return true;
}

static bool set_algorithms(SSL_CTX *ssl, const struct tls_settings *s, struct errmsg *why)
{
    struct str list = str_from(s->values[TLS_CIPHER_SUITES]), item;
    struct suites suites = {SUITES_1_2, SUITES_1_3};
    struct versions on;

    if (!read_versions(s, &on, why))
        return false;
    if (list.len > 0)
        suites.v1_2[0] = suites.v1_3[0] = '\0';
    while (list.len > 0 && config_list_next(&list, &item)) {
        if (!add_suite(&suites, item)) {
            errmsg_set(why,
                       "ssl.cipher.suites: found %.*s, expected the standard name of a supported "
                       "suite, such as TLS_AES_128_GCM_SHA256",
                       STR_ARG(item));
            return false;
        }
    }
    on.v1_2 = on.v1_2 && suites.v1_2[0] != '\0' && SSL_CTX_set_cipher_list(ssl, suites.v1_2) == 1;
    on.v1_3 = on.v1_3 && suites.v1_3[0] != '\0' && SSL_CTX_set_ciphersuites(ssl, suites.v1_3) == 1;
    if (!on.v1_2 && !on.v1_3) {
        errmsg_set(why,
                   "ssl.cipher.suites: no suite belongs to a version in ssl.enabled.protocols");
        return false;
    }
    CHECK(SSL_CTX_set_min_proto_version(ssl, on.v1_2 ? TLS1_2_VERSION : TLS1_3_VERSION) == 1);
    CHECK(SSL_CTX_set_max_proto_version(ssl, on.v1_3 ? TLS1_3_VERSION : TLS1_2_VERSION) == 1);
    return true;
}

/* ---- stores ---- */

/* Adds the content of a file key, or the text of an inline key, if that key is set. */
static bool add_source(struct key_store *store, const struct tls_settings *s, enum tls_key key,
                       const struct key_store_access *access, struct errmsg *why)
{
    const char *value = s->values[key];
    bool is_file = key < TLS_FILE_KEYS;
    struct errmsg reason;

    if (value == NULL ||
        key_store_add(store,
                      is_file ? s->files[key]
                              : (struct bytes){(const uint8_t *)value, (int32_t)strlen(value)},
                      access, &reason) == ERR_NONE)
        return true;
    errmsg_set(why, "%s%s%.200s: %.250s", tls_key_name(key), is_file ? " " : "",
               is_file ? value : "", reason.text);
    return false;
}

static bool check_type(const struct tls_settings *s, enum tls_key key, struct errmsg *why)
{
    const char *type = s->values[key];

    if (type == NULL || strcasecmp(type, "JKS") == 0 || strcasecmp(type, "PKCS12") == 0 ||
        strcasecmp(type, "PEM") == 0 || strcasecmp(type, "JCEKS") == 0)
        return true;
    errmsg_set(why, "%s: found %.40s, expected JKS, JCEKS, PKCS12 or PEM", tls_key_name(key), type);
    return false;
}

static bool check_not_both(const struct tls_settings *s, enum tls_key a, enum tls_key b,
                           struct errmsg *why)
{
    if (s->values[a] == NULL || s->values[b] == NULL)
        return true;
    errmsg_set(why, "%s and %s are both set; remove one of them", tls_key_name(a), tls_key_name(b));
    return false;
}

static bool use_chain(struct tls_context *c, const struct key_store *store, EVP_PKEY *key,
                      struct errmsg *why)
{
    STACK_OF(X509) *borrowed = key_store_chain(store, key), *issuers = sk_X509_dup(borrowed);
    X509 *own = sk_X509_shift(issuers);
    bool ok = own != NULL && SSL_CTX_use_cert_and_key(c->ssl, own, key, issuers, 1) == 1;

    if (key == NULL)
        errmsg_set(why, "the key store has no private key");
    else if (own == NULL)
        errmsg_set(why, "the key store has no certificate that belongs to its private key");
    else if (!ok)
        errmsg_set(why,
                   "the certificate cannot be used: %s; RSA keys need 2048 bits, and "
                   "signatures SHA-256 or better",
                   library_reason());
    c->chain = X509_chain_up_ref(borrowed);
    sk_X509_free(issuers);
    sk_X509_free(borrowed);
    return ok;
}

static struct tls_context *allocate_context(void);

static bool use_keys(struct tls_context *c, const struct key_store *store, struct errmsg *why)
{
    EVP_PKEY *server = key_store_choose(store, X509_PURPOSE_SSL_SERVER);
    EVP_PKEY *client = key_store_choose(store, X509_PURPOSE_SSL_CLIENT);

    if (client != server)
        c->dialer = allocate_context();
    return use_chain(c, store, server, why) &&
           (c->dialer == NULL || use_chain(c->dialer, store, client, why));
}

static bool set_identity(struct tls_context *c, const struct tls_settings *s, struct errmsg *why)
{
    static const enum tls_key sources[] = {TLS_KEYSTORE_LOCATION, TLS_KEY_LOCATION,
                                           TLS_CERTIFICATE_LOCATION, TLS_KEYSTORE_KEY,
                                           TLS_KEYSTORE_CERTIFICATE_CHAIN};
    const struct key_store_access access = {.store_password = s->values[TLS_KEYSTORE_PASSWORD],
                                            .key_password = s->values[TLS_KEY_PASSWORD]};
    bool is_set = false;
    bool ok = check_type(s, TLS_KEYSTORE_TYPE, why) &&
              check_not_both(s, TLS_KEYSTORE_LOCATION, TLS_KEYSTORE_KEY, why) &&
              check_not_both(s, TLS_KEYSTORE_LOCATION, TLS_KEY_LOCATION, why) &&
              check_not_both(s, TLS_KEYSTORE_KEY, TLS_KEY_LOCATION, why);
    struct key_store store;

    key_store_init(&store);
    for (size_t i = 0; ok && i < ARRAY_COUNT(sources); i++) {
        is_set |= s->values[sources[i]] != NULL;
        ok = add_source(&store, s, sources[i], &access, why);
    }
    ok = ok && (!is_set || use_keys(c, &store, why));
    key_store_deinit(&store);
    return ok;
}

static bool copy_chain(struct tls_context *c, const struct tls_context *from, struct errmsg *why)
{
    const struct key_store store = {.certificates = from->chain};

    return tls_context_certificate(from) == NULL ||
           use_chain(c, &store, SSL_CTX_get0_privatekey(from->ssl), why);
}

static bool copy_identity(struct tls_context *c, const struct tls_context *from, struct errmsg *why)
{
    if (from->dialer != NULL)
        c->dialer = allocate_context();
    return copy_chain(c, from, why) &&
           (from->dialer == NULL || copy_chain(c->dialer, from->dialer, why));
}

static bool set_trust(struct tls_context *c, const struct tls_settings *s, struct errmsg *why)
{
    const struct key_store_access access = {.store_password = s->values[TLS_TRUSTSTORE_PASSWORD],
                                            .skip_keys = true};
    X509_STORE *trusted = SSL_CTX_get_cert_store(c->ssl);
    struct key_store store;

    c->has_trust_store = s->values[TLS_TRUSTSTORE_LOCATION] != NULL ||
                         s->values[TLS_TRUSTSTORE_CERTIFICATES] != NULL;
    certificate_store_prepare(trusted);
    if (!c->has_trust_store)
        return system_trust_load(c->ssl);
    key_store_init(&store);

    bool ok = check_type(s, TLS_TRUSTSTORE_TYPE, why) &&
              check_not_both(s, TLS_TRUSTSTORE_LOCATION, TLS_TRUSTSTORE_CERTIFICATES, why) &&
              add_source(&store, s, TLS_TRUSTSTORE_LOCATION, &access, why) &&
              add_source(&store, s, TLS_TRUSTSTORE_CERTIFICATES, &access, why);
    int count = sk_X509_num(store.certificates);

    if (ok && count == 0)
        errmsg_set(why, "the trust store has no certificate");
    for (int i = 0; i < count; i++) {
        X509 *certificate = sk_X509_value(store.certificates, i);

        (void)X509_STORE_add_cert(trusted, certificate);
        if (count <= NAMED_AUTHORITIES_MAX)
            (void)SSL_CTX_add_client_CA(c->ssl, certificate);
    }
    c->trusted = X509_chain_up_ref(store.certificates);
    c->untrusted = X509_chain_up_ref(store.others);
    key_store_deinit(&store);
    return ok && count > 0;
}

/* ---- checking the peer ---- */

static int on_verify(int is_valid, X509_STORE_CTX *verification)
{
    SSL *ssl = X509_STORE_CTX_get_ex_data(verification, SSL_get_ex_data_X509_STORE_CTX_idx());
    struct tls_failure *failure = SSL_get_app_data(ssl);

    if (!is_valid && failure != NULL) {
        char *subject =
            distinguished_name(X509_get_subject_name(X509_STORE_CTX_get0_cert(verification)));

        (void)snprintf(failure->subject, sizeof failure->subject, "%s", subject);
        free(subject);
    }
    return is_valid;
}

static bool set_checks(struct tls_context *c, const struct tls_settings *s, struct errmsg *why)
{
    struct str client_auth = str_from(s->values[TLS_CLIENT_AUTH]);
    struct str rules = str_from(s->values[TLS_PRINCIPAL_MAPPING_RULES]);
    const char *algorithm = s->values[TLS_ENDPOINT_IDENTIFICATION];

    SSL_CTX_set_verify(c->ssl,
                       str_eq_nocase(client_auth, "required")
                           ? SSL_VERIFY_PEER | SSL_VERIFY_FAIL_IF_NO_PEER_CERT
                       : str_eq_nocase(client_auth, "requested") ? SSL_VERIFY_PEER
                                                                 : SSL_VERIFY_NONE,
                       on_verify);
    c->verifies_host = algorithm != NULL && strcasecmp(algorithm, "none") != 0;
    if (c->verifies_host && strcasecmp(algorithm, "https") != 0) {
        errmsg_set(why,
                   "ssl.endpoint.identification.algorithm: found %.40s, expected https, or "
                   "nothing to turn the check of host names off",
                   algorithm);
        return false;
    }
    return principal_rules_new(rules.len > 0 ? rules : STR_LIT("DEFAULT"), &c->rules, why) ==
           ERR_NONE;
}

/* ---- the context ---- */

enum err tls_context_check_library(struct errmsg *why)
{
#if OPENSSL_VERSION_PREREQ(3, 5)
    /* As with OpenSSL 3.0, a line of its file that it does not understand stops no node. */
    if (OPENSSL_init_ssl(OPENSSL_INIT_LOAD_CONFIG, NULL) == 1)
        OSSL_LIB_CTX_set_conf_diagnostics(NULL, 0);
#endif

    SSL_CTX *trial = SSL_CTX_new(TLS_method());
    const char *reason = trial == NULL ? ERR_reason_error_string(ERR_peek_error()) : NULL;

    ERR_clear_error();
    if (trial != NULL) {
        SSL_CTX_free(trial);
        return ERR_NONE;
    }
    errmsg_set(why,
               "the built-in OpenSSL cannot use the system's OpenSSL configuration (%s); "
               "set OPENSSL_CONF=/dev/null to run without it",
               reason != NULL ? reason : "no reason is given");
    return ERR_CONFIG;
}

enum err tls_context_new(const struct tls_settings *s, struct tls_context **out, struct errmsg *why)
{
    if (tls_context_check_library(why) != ERR_NONE)
        return ERR_CONFIG;
    return tls_context_new_with_key_of(s, NULL, out, why);
}

/* OpenSSL 3.5 puts the post-quantum X25519MLKEM768 first by itself. Two of its other defaults
 * differ from those of 3.0, and are set back. */
static SSL_CTX *new_ssl_context(const SSL_METHOD *method)
{
    SSL_CTX *ssl = SSL_CTX_new(method);

    CHECK(ssl != NULL);
#if OPENSSL_VERSION_PREREQ(3, 5)
    (void)SSL_CTX_set1_groups_list(ssl, "DEFAULT:?ffdhe4096:?ffdhe6144:?ffdhe8192");
    (void)SSL_CTX_config(ssl, "system_default"); /* OpenSSL's own file may name other groups */
    ERR_clear_error();
    SSL_CTX_set_options(ssl, SSL_OP_NO_RX_CERTIFICATE_COMPRESSION |
                                 SSL_OP_NO_TX_CERTIFICATE_COMPRESSION);
#endif
    return ssl;
}

static struct tls_context *allocate_context(void)
{
    struct tls_context *c = xcalloc(1, sizeof *c);

    c->references = 1;
    c->ssl = new_ssl_context(TLS_method());
    SSL_CTX_set_security_level(c->ssl, SECURITY_LEVEL);
    /* Frames carry their length, so an end without close_notify cannot shorten one unnoticed. */
    SSL_CTX_set_options(c->ssl, SSL_OP_NO_RENEGOTIATION | SSL_OP_NO_TICKET |
                                    SSL_OP_CIPHER_SERVER_PREFERENCE | SSL_OP_PRIORITIZE_CHACHA |
                                    SSL_OP_IGNORE_UNEXPECTED_EOF);
    SSL_CTX_set_mode(c->ssl, SSL_MODE_RELEASE_BUFFERS | SSL_MODE_NO_AUTO_CHAIN);
    SSL_CTX_set_session_cache_mode(c->ssl, SSL_SESS_CACHE_OFF);
    CHECK(SSL_CTX_set_num_tickets(c->ssl, 0) == 1 && SSL_CTX_set_dh_auto(c->ssl, 1) == 1);
    return c;
}

static bool set_options(struct tls_context *c, const struct tls_settings *s, struct errmsg *why)
{
    return set_algorithms(c->ssl, s, why) && set_checks(c, s, why);
}

enum err tls_context_new_with_key_of(const struct tls_settings *s, const struct tls_context *other,
                                     struct tls_context **out, struct errmsg *why)
{
    struct tls_context *c = allocate_context();
    bool ok =
        set_options(c, s, why) &&
        (other != NULL ? copy_identity(c, other, why) : set_identity(c, s, why)) &&
        set_trust(c, s, why) &&
        (c->dialer == NULL || (set_options(c->dialer, s, why) && set_trust(c->dialer, s, why)));

    ERR_clear_error();
    if (!ok) {
        tls_context_unref(c);
        return ERR_CONFIG;
    }
    *out = c;
    return ERR_NONE;
}

void tls_context_trust_nothing(struct tls_context *c)
{
    X509_STORE *empty = X509_STORE_new();

    CHECK(empty != NULL);
    SSL_CTX_set_cert_store(c->ssl, empty);
    if (c->dialer != NULL)
        SSL_CTX_set1_cert_store(c->dialer->ssl, empty);
}

struct tls_context *tls_context_new_client_of(const struct tls_context *listener)
{
    struct tls_context *c = xcalloc(1, sizeof *c);

    c->references = 1;
    c->verifies_host = listener->verifies_host;
    c->ssl = new_ssl_context(TLS_client_method());
    SSL_CTX_set_security_level(c->ssl, SECURITY_LEVEL);
    SSL_CTX_set_options(c->ssl, SSL_OP_NO_RENEGOTIATION | SSL_OP_IGNORE_UNEXPECTED_EOF);

    X509_STORE *trusted = SSL_CTX_get_cert_store(c->ssl);

    certificate_store_prepare(trusted);
    if (!listener->has_trust_store)
        (void)system_trust_load(c->ssl);
    for (int i = 0; i < sk_X509_num(listener->trusted); i++)
        (void)X509_STORE_add_cert(trusted, sk_X509_value(listener->trusted, i));
    for (int i = 0; i < sk_X509_num(listener->chain); i++)
        (void)X509_STORE_add_cert(trusted, sk_X509_value(listener->chain, i));
    ERR_clear_error();
    return c;
}

struct tls_context *tls_context_ref(struct tls_context *c)
{
    atomic_fetch_add(&c->references, 1);
    return c;
}

static void free_context(struct tls_context *c)
{
    principal_rules_free(c->rules);
    sk_X509_pop_free(c->chain, X509_free);
    sk_X509_pop_free(c->trusted, X509_free);
    sk_X509_pop_free(c->untrusted, X509_free);
    SSL_CTX_free(c->ssl);
    free(c);
}

void tls_context_unref(struct tls_context *c)
{
    if (c == NULL || atomic_fetch_sub(&c->references, 1) > 1)
        return;
    if (c->dialer != NULL)
        free_context(c->dialer);
    free_context(c);
}

const struct tls_context *tls_context_dialer(const struct tls_context *c)
{
    return c->dialer != NULL ? c->dialer : c;
}

X509 *tls_context_certificate(const struct tls_context *c)
{
    return c->chain != NULL ? sk_X509_value(c->chain, 0) : NULL;
}

/* ---- connections ---- */

static void expect_host(SSL *ssl, const char *host, bool verify)
{
    ASN1_OCTET_STRING *address = a2i_IPADDRESS(host);
    char *name = xstrdup(host);

    name[certificate_host_length(host)] = '\0';
    if (address == NULL) /* RFC 6066 allows only names here */
        (void)SSL_set_tlsext_host_name(ssl, name);
    ASN1_OCTET_STRING_free(address);
    /* An empty name would turn the check off. */
    CHECK(!verify || SSL_set1_host(ssl, host[0] != '\0' ? host : "invalid") == 1);
    if (verify && strcmp(name, host) != 0)
        CHECK(X509_VERIFY_PARAM_add1_host(SSL_get0_param(ssl), name, 0) == 1);
    free(name);
    ERR_clear_error();
}

static int on_certificate_request(SSL *ssl, void *ctx)
{
    (void)ssl;
    atomic_store(&((struct tls_context *)ctx)->was_asked, true);
    return 1;
}

SSL *tls_context_open(struct tls_context *c, const char *dialed_host, struct tls_failure *failure)
{
    SSL *ssl = SSL_new(dialed_host != NULL ? tls_context_dialer(c)->ssl : c->ssl);

    CHECK(ssl != NULL && SSL_set_app_data(ssl, failure) == 1);
    if (dialed_host == NULL) {
        SSL_set_accept_state(ssl);
        return ssl;
    }
    SSL_set_connect_state(ssl);
    SSL_set_verify(ssl, SSL_VERIFY_PEER, on_verify);
    SSL_set_cert_cb(ssl, on_certificate_request, c);
    expect_host(ssl, dialed_host, c->verifies_host);
    return ssl;
}

static const char *certificate_fault(long result)
{
    switch (result) {
    case X509_V_ERR_CERT_HAS_EXPIRED:
        return "has expired, or one of its issuers has";
    case X509_V_ERR_CERT_NOT_YET_VALID:
        return "is not valid yet; check the clocks";
    case X509_V_ERR_HOSTNAME_MISMATCH:
    case X509_V_ERR_IP_ADDRESS_MISMATCH:
        return "is not for this host name; add the name to its subject alternative names";
    case X509_V_ERR_UNABLE_TO_GET_ISSUER_CERT:
    case X509_V_ERR_UNABLE_TO_GET_ISSUER_CERT_LOCALLY:
    case X509_V_ERR_UNABLE_TO_VERIFY_LEAF_SIGNATURE:
    case X509_V_ERR_DEPTH_ZERO_SELF_SIGNED_CERT:
    case X509_V_ERR_SELF_SIGNED_CERT_IN_CHAIN:
    case X509_V_ERR_CERT_SIGNATURE_FAILURE:
        return "was not issued by an authority in the trust store";
    case X509_V_ERR_INVALID_PURPOSE:
        return "is not for this use; a node's certificate needs serverAuth and clientAuth";
    default:
        return X509_verify_cert_error_string(result);
    }
}

static const char *protocol_fault(int reason)
{
    switch (reason) {
    case SSL_R_PEER_DID_NOT_RETURN_A_CERTIFICATE:
        return "the peer sent no certificate from a trusted authority, and ssl.client.auth is "
               "required";
    case SSL_R_UNSUPPORTED_PROTOCOL:
    case SSL_R_VERSION_TOO_LOW:
        return "the peer offers no version of TLS that is in ssl.enabled.protocols";
    case SSL_R_NO_SHARED_CIPHER:
        return "the peer offers no cipher suite that is enabled; see ssl.cipher.suites";
    case SSL_R_WRONG_VERSION_NUMBER:
        return "the peer does not speak TLS";
    default:
        return NULL;
    }
}

void tls_explain_failure(SSL *ssl, struct tls_failure *failure)
{
    long verification = SSL_get_verify_result(ssl);
    int reason = ERR_GET_REASON(ERR_peek_error());

    if (verification != X509_V_OK) {
        failure->kind = certificate_fault(verification);
        errmsg_set(&failure->why, "the peer's certificate \"%s\" %s%s", failure->subject,
                   failure->kind == X509_verify_cert_error_string(verification) ? "is refused: "
                                                                                : "",
                   failure->kind);
    } else if (reason > SSL_AD_REASON_OFFSET && reason < SSL_AD_REASON_OFFSET + 256) {
        failure->kind = library_reason();
        errmsg_set(&failure->why,
                   "the peer refused the connection with \"%s\"; its log has details",
                   failure->kind);
    } else {
        failure->kind = protocol_fault(reason) != NULL ? protocol_fault(reason)
                        : reason != 0                  ? library_reason()
                                                       : "the peer closed the connection";
        errmsg_set(&failure->why, "%s", failure->kind);
    }
    ERR_clear_error();
}

bool tls_context_user(const struct tls_context *c, SSL *ssl, char **user,
                      struct tls_failure *failure)
{
    const X509 *certificate = SSL_get0_peer_certificate(ssl);

    *user = NULL;
    if (certificate == NULL)
        return true;

    char *subject = distinguished_name(X509_get_subject_name(certificate));

    *user = principal_rules_apply(c->rules, subject);
    if (*user == NULL) {
        failure->kind = "no rule";
        (void)snprintf(failure->subject, sizeof failure->subject, "%s", subject);
        errmsg_set(&failure->why,
                   "no rule of ssl.principal.mapping.rules applies to the certificate \"%s\"",
                   failure->subject);
    }
    free(subject);
    return *user != NULL;
}
