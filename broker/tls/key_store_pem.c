/* broker/tls/key_store_pem.c -- PEM, also where a properties file has joined its lines. */
#include "broker/tls/key_store.h"

#include <ctype.h>
#include <openssl/pem.h>

/* Kafka takes any number of dashes. */
#define BEGIN      "-BEGIN"
#define END        "-END"
#define LINE_BYTES 64

#define DAMAGED   "the private key is damaged"
#define ENCRYPTED "the private key is encrypted; set ssl.key.password"

struct block {
    struct str label, body;
};

static const char *find(const char *from, const char *end, const char *word)
{
    return memmem(from, (size_t)(end - from), word, strlen(word));
}

/* Reads the block that starts at `begin`. Returns where its body ends, or NULL if it has no end. */
static const char *read_block(const char *begin, const char *end, struct block *out)
{
    const char *label = begin + strlen(BEGIN), *label_end = find(label, end, "-"),
               *body = label_end;

    while (body != NULL && body < end && *body == '-')
        body++;

    const char *mark = body != NULL ? find(body - 1, end, END) : NULL, *body_end = mark;

    if (mark == NULL)
        return NULL;
    while (body_end > body && body_end[-1] == '-')
        body_end--;
    *out = (struct block){{label, (int32_t)(label_end - label)},
                          {body, (int32_t)(MAX(body_end, body) - body)}};
    return mark;
}

static bool has(struct str text, const char *word)
{
    return find(text.ptr, text.ptr + text.len, word) != NULL;
}

/* A header is a line with a colon. */
static struct str without_headers(struct str body)
{
    const char *end = body.ptr + body.len, *at = memrchr(body.ptr, ':', (size_t)body.len);

    if (at == NULL)
        return body;
    while (at < end && *at != '\n' && *at != '\r')
        at++;
    return (struct str){at, (int32_t)(end - at)};
}

/* Blanks, backslashes and a written-out \n or \r stand for line breaks. */
static void write_in_lines(BIO *out, struct str body)
{
    int written = 0;

    for (int32_t i = 0; i < body.len; i++) {
        if (body.ptr[i] == '\\' && i + 1 < body.len &&
            (body.ptr[i + 1] == 'n' || body.ptr[i + 1] == 'r'))
            i++;
        else if (body.ptr[i] != '\\' && !isspace((unsigned char)body.ptr[i]))
            (void)BIO_printf(out, "%s%c", written++ % LINE_BYTES == 0 ? "\n" : "", body.ptr[i]);
    }
    (void)BIO_puts(out, "\n");
}

/* The block as OpenSSL expects it, under that label. */
static BIO *normalized(struct str body, const char *label)
{
    BIO *out = BIO_new(BIO_s_secmem());

    CHECK(out != NULL);
    (void)BIO_printf(out, "-----BEGIN %s-----", label);
    write_in_lines(out, without_headers(body));
    (void)BIO_printf(out, "-----END %s-----\n", label);
    return out;
}

struct password_request {
    const char *password;
    bool asked;
};

static int give_password(char *out, int size, int writing, void *ctx)
{
    struct password_request *r = ctx;
    size_t length = r->password != NULL ? strlen(r->password) : 0;

    (void)writing;
    r->asked = true;
    if (r->password == NULL || length > (size_t)size)
        return -1;
    memcpy(out, r->password, length);
    return (int)length;
}

/* OpenSSL's traditional encryption names the cipher in a header, and the algorithm in the label. */
static EVP_PKEY *read_traditional_key(const struct block *b, const char *password,
                                      struct errmsg *why)
{
    struct password_request r = {.password = password};
    OSSL_PROVIDER *legacy = has(b->body, "DES-CBC") ? key_store_load_legacy() : NULL;
    BIO *text = BIO_new(BIO_s_secmem());

    CHECK(text != NULL);
    (void)BIO_printf(text, "-----BEGIN%.*s-----%.*s-----END%.*s-----\n", STR_ARG(b->label),
                     STR_ARG(b->body), STR_ARG(b->label));

    EVP_PKEY *key = PEM_read_bio_PrivateKey(text, NULL, give_password, &r);

    if (key == NULL)
        errmsg_set(why, "%s",
                   !r.asked           ? DAMAGED
                   : password == NULL ? ENCRYPTED
                                      : "cannot decrypt the private key; check ssl.key.password");
    BIO_free(text);
    if (legacy != NULL)
        (void)OSSL_PROVIDER_unload(legacy);
    return key;
}

/* As in Kafka, the label says nothing about the key's encoding. */
static EVP_PKEY *read_key(const struct block *b, const char *password, struct errmsg *why)
{
    BIO *text = normalized(b->body, "KEY");
    uint8_t *der = NULL;
    long size = 0;
    bool is_decoded = PEM_bytes_read_bio(&der, &size, NULL, "KEY", text, NULL, NULL) == 1;
    const uint8_t *as_encrypted = der, *as_plain = der;
    X509_SIG *encrypted = is_decoded ? d2i_X509_SIG(NULL, &as_encrypted, size) : NULL;
    EVP_PKEY *key = NULL;

    if (encrypted != NULL && password != NULL)
        key = key_store_decrypt(encrypted, password, why);
    else if (encrypted == NULL && is_decoded)
        key = d2i_AutoPrivateKey(NULL, &as_plain, size);
    if (key == NULL && (encrypted == NULL || password == NULL))
        errmsg_set(why, "%s", encrypted == NULL ? DAMAGED : ENCRYPTED);
    X509_SIG_free(encrypted);
    OPENSSL_clear_free(der, (size_t)size);
    BIO_free(text);
    return key;
}

static bool add_key(struct key_store *s, const struct block *b,
                    const struct key_store_access *access, struct errmsg *why)
{
    const char *password =
        access->key_password != NULL ? access->key_password : access->store_password;

    return key_store_take_key(s, has(b->body, "DEK-Info:") ? read_traditional_key(b, password, why)
                                                           : read_key(b, password, why));
}

static bool add_certificate(struct key_store *s, const struct block *b, struct errmsg *why)
{
    BIO *text = normalized(b->body, "CERTIFICATE");
    X509 *certificate = PEM_read_bio_X509_AUX(text, NULL, NULL, NULL);

    BIO_free(text);
    if (certificate == NULL) {
        errmsg_set(why, "certificate %d is damaged", sk_X509_num(s->certificates) + 1);
        return false;
    }
    CHECK(sk_X509_push(s->certificates, certificate) > 0);
    return true;
}

enum err key_store_add_pem(struct key_store *s, struct bytes content,
                           const struct key_store_access *access, struct errmsg *why)
{
    const char *at = (const char *)content.ptr, *end = at + content.len;
    bool ok = true;

    while (ok && (at = find(at, end, BEGIN)) != NULL) {
        struct block b;

        /* A comment may have the word too, as in "PRE-BEGINNING". */
        if (end - at > (ptrdiff_t)strlen(BEGIN) && !isspace((unsigned char)at[strlen(BEGIN)])) {
            at++;
            continue;
        }
        at = read_block(at, end, &b);
        if (at == NULL) {
            errmsg_set(why, "a PEM block has no END line, so the text is incomplete");
            return ERR_CONFIG;
        }
        if (has(b.label, "CERTIFICATE") && !has(b.label, "REQUEST"))
            ok = add_certificate(s, &b, why);
        else if (has(b.label, "PRIVATE") && key_store_wants_key(s, access))
            ok = add_key(s, &b, access, why);
    }
    return ok ? ERR_NONE : ERR_CONFIG;
}
