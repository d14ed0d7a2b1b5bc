/* What a store trusts, which chain it serves, and which renewals are refused. The certificates are
 * made here. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdlib.h>
#include <time.h>

#include <cmocka.h>
#include <openssl/pem.h>
#include <openssl/pkcs12.h>
#include <openssl/x509v3.h>

#include "broker/tls/key_store.h"
#include "broker/tls/tls_expiry.h"
#include "broker/tls/tls_renewal.h"

#define DAY_S    INT64_C(86400)
#define MADE_MAX 256

/* All that a test makes is freed after it. */
struct made {
    EVP_PKEY *keys[MADE_MAX];
    X509 *certificates[MADE_MAX];
    BIO *texts[MADE_MAX];
    struct tls_context *contexts[MADE_MAX];
    int count;
};

static int next_slot(struct made *m)
{
    assert_true(m->count < MADE_MAX);
    return m->count++;
}

static int set_up(void **state)
{
    *state = xcalloc(1, sizeof(struct made));
    return 0;
}

static int tear_down(void **state)
{
    struct made *m = *state;

    for (int i = 0; i < m->count; i++) {
        EVP_PKEY_free(m->keys[i]);
        X509_free(m->certificates[i]);
        BIO_free(m->texts[i]);
        tls_context_unref(m->contexts[i]);
    }
    free(m);
    return 0;
}

struct identity {
    EVP_PKEY *key;
    X509 *certificate;
};

struct order {
    const char *name;
    const struct identity *issuer; /* NULL: it is self-signed */
    EVP_PKEY *key;                 /* NULL: a new one */
    int days;                      /* 0: a year */
    bool is_authority;
    const char *usage, *extended_usage;
};

static void add_extension(X509 *c, int nid, const char *value)
{
    X509_EXTENSION *e = value != NULL ? X509V3_EXT_conf_nid(NULL, NULL, nid, value) : NULL;

    assert_true(value == NULL || X509_add_ext(c, e, -1) == 1);
    X509_EXTENSION_free(e);
}

/* No certificate has a key identifier, as after a plain `openssl x509 -req`. */
static struct identity issue_as(struct made *m, struct order o)
{
    int slot = next_slot(m);
    EVP_PKEY *key = o.key != NULL ? o.key : (m->keys[slot] = EVP_EC_gen("P-256"));
    X509 *c = m->certificates[slot] = X509_new();

    assert_true(X509_set_version(c, X509_VERSION_3) && X509_set_pubkey(c, key) &&
                ASN1_INTEGER_set(X509_get_serialNumber(c), slot + 1) &&
                X509_NAME_add_entry_by_txt(X509_get_subject_name(c), "CN", MBSTRING_ASC,
                                           (const uint8_t *)o.name, -1, -1, 0) &&
                X509_set_issuer_name(
                    c, X509_get_subject_name(o.issuer != NULL ? o.issuer->certificate : c)) &&
                X509_gmtime_adj(X509_getm_notBefore(c), -100 * DAY_S) &&
                X509_gmtime_adj(X509_getm_notAfter(c), (o.days != 0 ? o.days : 365) * DAY_S));
    add_extension(c, NID_basic_constraints, o.is_authority ? "CA:true" : "CA:false");
    add_extension(c, NID_key_usage, o.usage);
    add_extension(c, NID_ext_key_usage, o.extended_usage);
    assert_true(X509_sign(c, o.issuer != NULL ? o.issuer->key : key, EVP_sha256()) > 0);
    return (struct identity){key, c};
}

#define issue(m, ...)     issue_as(m, (struct order){.name = __VA_ARGS__})
#define authority(m, ...) issue_as(m, (struct order){.is_authority = true, .name = __VA_ARGS__})
#define LIST(...)         ((const struct identity[]){__VA_ARGS__, {NULL, NULL}})

static BIO *new_text(struct made *m)
{
    return m->texts[next_slot(m)] = BIO_new(BIO_s_mem());
}

static struct bytes bytes_of(BIO *text)
{
    char *p = NULL;
    long size = BIO_get_mem_data(text, &p);

    return (struct bytes){(const uint8_t *)p, (int32_t)size};
}

static struct bytes pem(struct made *m, EVP_PKEY *key, const struct identity *list)
{
    BIO *text = new_text(m);

    assert_true(key == NULL || PEM_write_bio_PrivateKey(text, key, NULL, NULL, 0, NULL, NULL));
    for (; list->certificate != NULL; list++)
        assert_true(PEM_write_bio_X509(text, list->certificate));
    return bytes_of(text);
}

/* `own` may be NULL. The `trusted` entry is marked as keytool marks it. */
static struct bytes pkcs12(struct made *m, const struct identity *own, X509 *issuer, X509 *trusted)
{
    STACK_OF(PKCS12_SAFEBAG) *bags = NULL;
    STACK_OF(PKCS7) *safes = NULL;
    uint8_t id[] = {1};
    BIO *out = new_text(m);

    if (trusted != NULL)
        assert_true(PKCS12_add1_attr_by_txt(PKCS12_add_cert(&bags, trusted),
                                            "2.16.840.1.113894.746875.1.1", V_ASN1_OCTET_STRING, id,
                                            1));
    assert_non_null(PKCS12_add_cert(&bags, issuer));
    if (own != NULL)
        assert_true(PKCS12_add_localkeyid(PKCS12_add_cert(&bags, own->certificate), id, 1) &&
                    PKCS12_add_localkeyid(PKCS12_add_key(&bags, own->key, 0, 1, -1, NULL), id, 1));
    assert_true(PKCS12_add_safe(&safes, bags, -1, 0, NULL));

    PKCS12 *store = PKCS12_add_safes(safes, 0);

    assert_true(i2d_PKCS12_bio(out, store));
    PKCS12_free(store);
    sk_PKCS7_pop_free(safes, PKCS7_free);
    sk_PKCS12_SAFEBAG_pop_free(bags, PKCS12_SAFEBAG_free);
    return bytes_of(out);
}

struct stores {
    struct bytes keys, trust;
    const char *suites;
    const struct tls_context *with_key_of;
};

static struct tls_context *context_of(struct made *m, struct stores stores)
{
    struct tls_settings s = {
        .values = {[TLS_KEYSTORE_LOCATION] = stores.keys.len > 0 ? (char *)"keys" : NULL,
                   [TLS_TRUSTSTORE_LOCATION] = stores.trust.len > 0 ? (char *)"trust" : NULL,
                   [TLS_ENDPOINT_IDENTIFICATION] = (char *)"https",
                   [TLS_CIPHER_SUITES] = (char *)stores.suites},
        .files = {[TLS_KEYSTORE_LOCATION] = stores.keys, [TLS_TRUSTSTORE_LOCATION] = stores.trust}};
    struct tls_context **c = &m->contexts[next_slot(m)];
    struct errmsg why;

    if (tls_context_new_with_key_of(&s, stores.with_key_of, c, &why) != ERR_NONE)
        fail_msg("%s", why.text);
    return *c;
}

#define context(m, ...) context_of(m, (struct stores){__VA_ARGS__})

/* Whether a peer that sends `chain` is accepted. */
static bool accepts(struct made *m, struct bytes trust, const struct identity *chain)
{
    const char *reason = NULL;

    return tls_is_trusted(context(m, .keys = pem(m, chain->key, chain)), context(m, .trust = trust),
                          &reason);
}

/* ---- trust ---- */

static void a_pkcs12_store_does_not_trust_the_issuers_of_its_key(void **state)
{
    struct made *m = *state;
    struct identity company = authority(m, "company"), apps = authority(m, "apps");
    struct identity node = issue(m, "node", .issuer = &company);
    struct identity stranger = issue(m, "stranger", .issuer = &company);
    struct bytes store = pkcs12(m, &node, company.certificate, apps.certificate);

    assert_true(accepts(m, store, LIST(node)));
    assert_true(accepts(m, store, LIST(node, company)));
    assert_true(accepts(m, store, LIST(issue(m, "app", .issuer = &apps))));
    assert_false(accepts(m, store, LIST(stranger)));
    assert_false(accepts(m, store, LIST(stranger, company)));
    assert_false(accepts(m, store, LIST(issue(m, "forged", .issuer = &node), node)));
    assert_false(
        accepts(m, pkcs12(m, NULL, company.certificate, apps.certificate), LIST(stranger)));
    /* These two name the authority on purpose. */
    assert_true(
        accepts(m, pkcs12(m, &node, company.certificate, company.certificate), LIST(stranger)));
    assert_true(accepts(m, pkcs12(m, NULL, company.certificate, NULL), LIST(stranger)));
}

static void authorities_may_share_a_name(void **state)
{
    struct made *m = *state;
    struct identity old = authority(m, "ca"), next = authority(m, "ca"), other = authority(m, "ca");
    struct identity expired = authority(m, "ca", .key = next.key, .days = -1);
    struct identity one = issue(m, "pinned", .usage = "digitalSignature"), two = issue(m, "pinned");
    struct identity below = authority(m, "below", .issuer = &next);
    struct bytes trust = pem(m, NULL, LIST(expired, old, next, one, two));

    assert_true(accepts(m, trust, LIST(issue(m, "app", .issuer = &old))));
    assert_true(accepts(m, trust, LIST(issue(m, "app", .issuer = &next))));
    assert_true(accepts(m, trust, LIST(issue(m, "app", .issuer = &below), below)));
    assert_true(accepts(m, trust, LIST(one)) && accepts(m, trust, LIST(two)));
    assert_false(accepts(m, trust, LIST(issue(m, "app", .issuer = &other), other)));
    assert_false(accepts(m, trust, LIST(issue(m, "pinned"))));
    assert_false(accepts(m, pem(m, NULL, LIST(expired, old)), LIST(below)));
}

/* ---- the own chain ---- */

static void assert_serves(struct made *m, struct bytes store, const struct identity *expected)
{
    const struct tls_context *c = context(m, .keys = store);
    int count = 0;

    for (; expected[count].certificate != NULL; count++)
        assert_int_equal(X509_cmp(sk_X509_value(c->chain, count), expected[count].certificate), 0);
    assert_int_equal(sk_X509_num(c->chain), count);
}

static void the_keys_own_chain_is_served(void **state)
{
    struct made *m = *state;
    struct identity old = authority(m, "old"), root = authority(m, "new", .days = 4000);
    struct identity cross = authority(m, "new", .issuer = &old, .key = root.key);
    struct identity expired = authority(m, "new", .issuer = &old, .key = root.key, .days = -1);
    struct identity namesake = authority(m, "new", .days = 5000);
    struct identity node = issue(m, "node", .issuer = &root);

    assert_serves(m, pkcs12(m, &node, cross.certificate, root.certificate), LIST(node, cross));
    assert_serves(m, pkcs12(m, &node, root.certificate, cross.certificate), LIST(node, root));
    assert_serves(m, pem(m, node.key, LIST(old, root, cross, node)), LIST(node, cross, old));
    assert_serves(m, pem(m, node.key, LIST(node, expired, root)), LIST(node, root));
    assert_serves(m, pem(m, node.key, LIST(node, namesake, root)), LIST(node, root));
    /* A trusted entry completes a chain that has no issuer. */
    assert_serves(m, pkcs12(m, &node, namesake.certificate, cross.certificate), LIST(node, cross));
}

/* ---- encodings ---- */

static void assert_key(struct bytes content, const char *password, EVP_PKEY *expected)
{
    const struct key_store_access access = {.store_password = password};
    struct errmsg why = {""};
    struct key_store s;

    key_store_init(&s);

    enum err e = key_store_add(&s, content, &access, &why);

    if (expected != NULL && (e != ERR_NONE || EVP_PKEY_eq(s.keys[0], expected) != 1))
        fail_msg("the key was not read: %s", why.text);
    assert_true(expected != NULL || strstr(why.text, "password") != NULL);
    key_store_deinit(&s);
}

static void keys_are_decrypted_with_every_scheme_of_java(void **state)
{
    static const int schemes[] = {
        NID_pbeWithMD5AndDES_CBC,        NID_pbe_WithSHA1And128BitRC4,
        NID_pbe_WithSHA1And40BitRC4,     NID_pbe_WithSHA1And128BitRC2_CBC,
        NID_pbe_WithSHA1And40BitRC2_CBC, NID_pbe_WithSHA1And3_Key_TripleDES_CBC};
    struct made *m = *state;
    struct identity node = issue(m, "node");

    for (size_t i = 0; i < ARRAY_COUNT(schemes); i++) {
        const char *password = i % 2 == 0 ? "secret" : "pässwort";
        OSSL_PROVIDER *legacy = OSSL_PROVIDER_try_load(NULL, "legacy", 1);
        BIO *text = new_text(m), *binary = new_text(m);
        PKCS12 *store = PKCS12_create(password, NULL, node.key, node.certificate, NULL, schemes[i],
                                      schemes[i], 0, 0, 0);

        assert_true(PEM_write_bio_PKCS8PrivateKey_nid(text, node.key, schemes[i], password,
                                                      (int)strlen(password), NULL, NULL));
        assert_true(i2d_PKCS12_bio(binary, store) && OSSL_PROVIDER_unload(legacy));
        PKCS12_free(store);
        assert_key(bytes_of(text), password, node.key);
        assert_key(bytes_of(binary), password, node.key);
        assert_key(bytes_of(text), "wrong", NULL);
    }
}

static void pem_is_read_as_loosely_as_in_kafka(void **state)
{
    static const char *const frames[][2] = {
        {"\xef\xbb\xbf-----BEGIN PRIVATE KEY-----\r\n", "\r\n-----END PRIVATE KEY-----\r\n"},
        {"Bag Attributes\n    localKeyID: 01\n-----BEGIN PRIVATE KEY-----\n",
         "-----END PRIVATE KEY-----"},
        {"----BEGIN PRIVATE KEY---- ", " ----END PRIVATE KEY----"},
        {"-----BEGIN PRIVATE\n KEY-----\n", "\n-----END PRIVATE\n KEY-----"},
        {"-----BEGIN RSA PRIVATE KEY-----\nComment: x\n", "\n-----END RSA PRIVATE KEY-----"},
        {"-----BEGIN PRIVATE KEY-----\\r\\n", "\\r\\n-----END PRIVATE KEY-----"},
    };
    struct made *m = *state;
    EVP_PKEY *keys[] = {issue(m, "node").key,
                        m->keys[next_slot(m)] = EVP_PKEY_Q_keygen(NULL, NULL, "ED25519")};

    for (size_t k = 0; k < ARRAY_COUNT(keys); k++) {
        PKCS8_PRIV_KEY_INFO *info = EVP_PKEY2PKCS8(keys[k]);
        uint8_t der[256], *end = der, base64[512];

        assert_true(i2d_PKCS8_PRIV_KEY_INFO(info, &end) > 0);
        assert_true(EVP_EncodeBlock(base64, der, (int)(end - der)) > 0);
        PKCS8_PRIV_KEY_INFO_free(info);
        for (size_t i = 0; i < ARRAY_COUNT(frames); i++) {
            BIO *text = new_text(m);

            assert_true(BIO_printf(text, "%s%s%s", frames[i][0], base64, frames[i][1]) > 0);
            assert_key(bytes_of(text), NULL, keys[k]);
        }
    }
}

/* ---- renewal ---- */

static void assert_renewal(struct tls_renewal r, const struct tls_context *next, const char *fault)
{
    struct errmsg why = {""};

    r.next = next;
    if (tls_renewal_is_safe(&r, &why) != (fault == NULL) ||
        (fault != NULL && strstr(why.text, fault) == NULL))
        fail_msg("expected \"%s\" in \"%s\"", fault != NULL ? fault : "", why.text);
}

static struct tls_context *serving(struct made *m, const struct identity *chain)
{
    return context(m, .keys = pem(m, chain->key, chain));
}

static void a_renewal_needs_the_usages_of_its_roles(void **state)
{
    struct made *m = *state;
    struct identity ca = authority(m, "ca");
    struct identity for_servers =
        authority(m, "public", .issuer = &ca, .extended_usage = "serverAuth");
    const struct tls_context *any = serving(m, LIST(issue(m, "node", .issuer = &ca)));
    const struct tls_context *server =
        serving(m, LIST(issue(m, "node", .issuer = &ca, .extended_usage = "serverAuth")));
    const struct tls_context *client =
        serving(m, LIST(issue(m, "node", .issuer = &ca, .extended_usage = "clientAuth")));
    const struct tls_renewal listens = {.current = any, .is_server = true};
    const struct tls_renewal mutual = {.current = any, .is_server = true, .is_client = true};

    assert_renewal(listens, server, NULL);
    assert_renewal(listens, client, "needs serverAuth");
    assert_renewal(mutual, server, "needs clientAuth");
    assert_renewal(mutual, serving(m, LIST(issue(m, "node", .issuer = &for_servers), for_servers)),
                   "needs clientAuth");
    assert_renewal((struct tls_renewal){.current = any, .is_client = true}, client, NULL);
    assert_renewal(listens,
                   serving(m, LIST(issue(m, "node", .issuer = &ca, .usage = "keyEncipherment"))),
                   "digitalSignature");
    /* The current certificate is no better. */
    assert_renewal((struct tls_renewal){.current = server, .is_client = true}, server, NULL);
}

static void a_renewal_needs_a_chain_and_a_key_that_work(void **state)
{
    struct made *m = *state;
    struct identity ca = authority(m, "ca"), below = authority(m, "below", .issuer = &ca);
    struct identity expired = authority(m, "below", .issuer = &ca, .key = below.key, .days = -1);
    struct identity node = issue(m, "node", .issuer = &below);
    struct identity edwards =
        issue(m, "node", .issuer = &below,
              .key = (m->keys[next_slot(m)] = EVP_PKEY_Q_keygen(NULL, NULL, "ED25519")));
    struct tls_renewal r = {.current = serving(m, LIST(node, below)), .is_server = true};
    struct bytes keys = pem(m, node.key, LIST(node, below));

    assert_renewal(r, serving(m, LIST(edwards, below, ca)), NULL);
    assert_renewal(r, serving(m, LIST(node, expired)), "an issuer that has expired");
    assert_renewal(r, serving(m, LIST(node)), "lacks the intermediate");
    assert_renewal(r, context(m, .keys = keys, .suites = "TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256"),
                   "no enabled cipher suite");
    r.current = context(m, .keys = keys, .trust = pem(m, NULL, LIST(ca)));
    assert_renewal(r, context(m, .keys = keys, .trust = pem(m, NULL, LIST(expired))),
                   "every certificate of the new trust store has expired");
}

/* ---- expiry ---- */

static int64_t days_left(int64_t end_s)
{
    return (end_s - time(NULL) + 100 * DAY_S + DAY_S / 2) / DAY_S - 100;
}

static void the_first_expiry_of_a_trust_store_counts(void **state)
{
    struct made *m = *state;
    struct identity lasting = authority(m, "lasting"), soon = authority(m, "soon", .days = 9);
    struct identity renewed = authority(m, "soon", .key = soon.key, .days = 50);
    struct identity namesake = authority(m, "soon", .days = 50),
                    gone = authority(m, "gone", .days = -3);
    const struct tls_context *c = context(m, .trust = pem(m, NULL, LIST(lasting, soon, namesake)));

    assert_int_equal(days_left(tls_expiry_of_trust_s(c)), 9);
    c = context(m, .trust = pem(m, NULL, LIST(lasting, soon, renewed)));
    assert_int_equal(days_left(tls_expiry_of_trust_s(c)), 50);
    c = context(m, .trust = pem(m, NULL, LIST(lasting, gone, soon)));
    assert_int_equal(days_left(tls_expiry_of_trust_s(c)), -3);
    assert_int_equal(days_left(tls_expiry_next_s(c, time(NULL))), 9);
    c = context(m, .trust = pem(m, NULL, LIST(gone)));
    assert_int_equal(days_left(tls_expiry_next_s(c, time(NULL))), -3);
}

/* ---- handshakes ---- */

struct handshake {
    bool is_done;
    char server_name[64], server[64],
        client[64]; /* the SNI, and the common names that were shown */
};

static void copy_common_name(const X509 *c, char out[64])
{
    assert_true(X509_NAME_get_text_by_NID(X509_get_subject_name(c), NID_commonName, out, 64) > 0);
}

/* Two nodes with the same stores verify each other. */
static struct handshake shake_hands(struct tls_context *c, const char *host)
{
    SSL *server = tls_context_open(c, NULL, NULL), *client = tls_context_open(c, host, NULL);
    BIO *server_end = NULL, *client_end = NULL;
    struct handshake h = {.is_done = false};

    assert_true(BIO_new_bio_pair(&server_end, 0, &client_end, 0));
    SSL_set_bio(server, server_end, server_end);
    SSL_set_bio(client, client_end, client_end);
    SSL_set_verify(server, SSL_VERIFY_PEER | SSL_VERIFY_FAIL_IF_NO_PEER_CERT, NULL);
    for (int round = 0; round < 4 && !h.is_done; round++) {
        bool is_connected = SSL_do_handshake(client) == 1;

        h.is_done = SSL_do_handshake(server) == 1 && is_connected;
    }
    if (h.is_done) {
        (void)snprintf(h.server_name, sizeof h.server_name, "%s",
                       SSL_get_servername(server, TLSEXT_NAMETYPE_host_name));
        copy_common_name(SSL_get0_peer_certificate(client), h.server);
        copy_common_name(SSL_get0_peer_certificate(server), h.client);
    }
    SSL_free(client);
    SSL_free(server);
    return h;
}

/* A key store with the key of each entry of `list`. */
static struct stores with_keys(struct made *m, struct identity ca, const struct identity *list)
{
    BIO *text = new_text(m);

    for (; list->certificate != NULL; list++) {
        struct bytes entry = pem(m, list->key, LIST(*list));

        assert_int_equal(BIO_write(text, entry.ptr, entry.len), entry.len);
    }
    return (struct stores){.keys = bytes_of(text), .trust = pem(m, NULL, LIST(ca))};
}

#define node_with(m, ca, ...) context_of(m, with_keys(m, ca, LIST(__VA_ARGS__)))

static void a_host_name_may_end_in_a_dot(void **state)
{
    static const char *const names[] = {"a.cluster.test", "*.cluster.test", "a.cluster.test."};
    struct made *m = *state;
    struct identity ca = authority(m, "ca");

    for (size_t i = 0; i < ARRAY_COUNT(names); i++) {
        struct tls_context *c = node_with(m, ca, issue(m, names[i], .issuer = &ca));
        struct handshake h = shake_hands(c, "a.cluster.test.");

        assert_true(h.is_done && tls_is_for_host(c, "a.cluster.test."));
        assert_string_equal(h.server_name, "a.cluster.test");
        assert_false(shake_hands(c, "a.other.test.").is_done ||
                     tls_is_for_host(c, "a.other.test."));
        assert_false(shake_hands(c, ".").is_done);
    }
}

static void assert_shows(struct tls_context *c, const char *server, const char *client)
{
    struct handshake h = shake_hands(c, server);

    assert_string_equal(h.server, server);
    assert_string_equal(h.client, client);
}

static void each_role_takes_the_first_key_that_fits(void **state)
{
    struct made *m = *state;
    struct identity ca = authority(m, "ca"), both = issue(m, "both", .issuer = &ca);
    struct identity server = issue(m, "server", .issuer = &ca, .extended_usage = "serverAuth");
    struct identity client = issue(m, "client", .issuer = &ca, .extended_usage = "clientAuth");
    struct identity expired = issue(m, "expired", .issuer = &ca, .days = -1);
    struct identity weak =
        issue(m, "weak", .issuer = &ca, .key = (m->keys[next_slot(m)] = EVP_RSA_gen(1024)));
    struct tls_context *c = node_with(m, ca, server, client);

    assert_shows(c, "server", "client");
    assert_shows(node_with(m, ca, client, both), "both", "client");
    assert_shows(node_with(m, ca, both, server, client), "both", "both");
    assert_shows(node_with(m, ca, expired, ca, weak, both), "both", "both");
    assert_shows(context(m, .with_key_of = c, .trust = pem(m, NULL, LIST(ca))), "server", "client");
    /* Outgoing connections still verify their server. */
    assert_false(shake_hands(c, "other").is_done);
}

static void both_certificates_of_a_node_are_watched(void **state)
{
    struct made *m = *state;
    struct identity ca = authority(m, "ca"), other = authority(m, "other");
    struct identity server = issue(m, "server", .issuer = &ca, .extended_usage = "serverAuth");
    const struct tls_context *c =
        node_with(m, ca, server, issue(m, "client", .issuer = &ca, .days = 9));
    struct tls_renewal r = {.current = c,
                            .hosts = {"server"},
                            .is_server = true,
                            .is_client = true,
                            .is_for_peers = true};

    assert_int_equal(days_left(tls_expiry_of_chain_s(c)), 9);
    assert_null(tls_renewal_fault(&r, c));
    assert_renewal(r, node_with(m, ca, server), "needs clientAuth");
    assert_renewal(r, node_with(m, ca, server, issue(m, "client", .issuer = &ca, .days = -1)),
                   "has expired");
    assert_renewal(r, node_with(m, ca, server, issue(m, "client", .issuer = &other)),
                   "would not accept");
    r.current = node_with(m, ca, issue(m, "server", .issuer = &ca));
    assert_renewal(r, c, NULL);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, set_up, tear_down)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(a_pkcs12_store_does_not_trust_the_issuers_of_its_key),
        TEST(authorities_may_share_a_name),
        TEST(the_keys_own_chain_is_served),
        TEST(keys_are_decrypted_with_every_scheme_of_java),
        TEST(pem_is_read_as_loosely_as_in_kafka),
        TEST(a_renewal_needs_the_usages_of_its_roles),
        TEST(a_renewal_needs_a_chain_and_a_key_that_work),
        TEST(the_first_expiry_of_a_trust_store_counts),
        TEST(a_host_name_may_end_in_a_dot),
        TEST(each_role_takes_the_first_key_that_fits),
        TEST(both_certificates_of_a_node_are_watched),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
