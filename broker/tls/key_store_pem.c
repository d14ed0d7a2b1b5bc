/* broker/tls/key_store_pem.c -- PEM, also where a properties file has joined its lines. */
#include "broker/tls/key_store.h"

#include <ctype.h>
#include <openssl/pem.h>

#define BEGIN      "-----BEGIN "
#define END        "-----END "
#define DASHES     "-----"
#define LINE_BYTES 64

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
    const char *label = begin + strlen(BEGIN), *label_end = find(label, end, DASHES);
    const char *body = label_end != NULL ? label_end + strlen(DASHES) : NULL;
    const char *body_end = body != NULL ? find(body, end, END) : NULL;

    if (body_end != NULL)
        *out = (struct block){{label, (int32_t)(label_end - label)},
                              {body, (int32_t)(body_end - body)}};
    return body_end;
}

/* Blanks, backslashes and a written-out \n stand for line breaks. */
static void write_in_lines(BIO *out, struct str body)
{
    int written = 0;

    for (int32_t i = 0; i < body.len; i++) {
        if (body.ptr[i] == '\\' && i + 1 < body.len && body.ptr[i + 1] == 'n')
            i++;
        else if (body.ptr[i] != '\\' && !isspace((unsigned char)body.ptr[i]))
            (void)BIO_printf(out, "%s%c", written++ % LINE_BYTES == 0 ? "\n" : "", body.ptr[i]);
    }
    (void)BIO_puts(out, "\n");
}

/* The block as OpenSSL expects it. One with headers, such as Proc-Type, keeps its lines. */
static BIO *normalized(const struct block *b)
{
    BIO *out = BIO_new(BIO_s_secmem());

    CHECK(out != NULL);
    (void)BIO_printf(out, BEGIN "%.*s" DASHES, STR_ARG(b->label));
    if (memchr(b->body.ptr, ':', (size_t)b->body.len) != NULL)
        (void)BIO_write(out, b->body.ptr, b->body.len);
    else
        write_in_lines(out, b->body);
    (void)BIO_printf(out, END "%.*s" DASHES "\n", STR_ARG(b->label));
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

static bool add_key(struct key_store *s, BIO *text, const struct key_store_access *access,
                    struct errmsg *why)
{
    struct password_request r = {.password = access->key_password != NULL ? access->key_password
                                                                          : access->store_password};

    s->key = PEM_read_bio_PrivateKey(text, NULL, give_password, &r);
    if (s->key == NULL)
        errmsg_set(why, "%s",
                   !r.asked             ? "the private key is damaged"
                   : r.password == NULL ? "the private key is encrypted; set ssl.key.password"
                                        : "cannot decrypt the private key; check ssl.key.password");
    return s->key != NULL;
}

static bool add_certificate(struct key_store *s, BIO *text, struct errmsg *why)
{
    struct password_request none = {0};
    X509 *certificate = PEM_read_bio_X509_AUX(text, NULL, give_password, &none);

    if (certificate == NULL) {
        errmsg_set(why, "certificate %d is damaged", sk_X509_num(s->certificates) + 1);
        return false;
    }
    CHECK(sk_X509_push(s->certificates, certificate) > 0);
    return true;
}

static bool ends_with(struct str text, const char *word)
{
    size_t size = strlen(word);

    return (size_t)text.len >= size && memcmp(text.ptr + text.len - size, word, size) == 0;
}

enum err key_store_add_pem(struct key_store *s, struct bytes content,
                           const struct key_store_access *access, struct errmsg *why)
{
    const char *at = (const char *)content.ptr, *end = at + content.len;
    bool ok = true;

    while (ok && (at = find(at, end, BEGIN)) != NULL) {
        struct block b;

        at = read_block(at, end, &b);
        if (at == NULL) {
            errmsg_set(why, "a PEM block has no END line, so the text is incomplete");
            return ERR_CONFIG;
        }

        BIO *text = normalized(&b);

        if (ends_with(b.label, "CERTIFICATE"))
            ok = add_certificate(s, text, why);
        else if (ends_with(b.label, "PRIVATE KEY") && !access->skip_keys && s->key == NULL)
            ok = add_key(s, text, access, why);
        BIO_free(text);
    }
    return ok ? ERR_NONE : ERR_CONFIG;
}
