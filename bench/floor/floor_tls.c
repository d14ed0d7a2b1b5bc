#include "bench/floor/floor_tls.h"

#include <errno.h>
#include <openssl/err.h>
#include <openssl/ssl.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>

#include "bench/load/raw_client.h"

#define RECORD_BYTES ((size_t)SSL3_RT_MAX_PLAIN_LENGTH)
#define BUFFER_BYTES ((size_t)256 << 10)

struct floor_tls_context {
    SSL_CTX *ssl;
    BIO_METHOD *method;
    uint8_t input[BUFFER_BYTES];
    uint8_t gathered[RECORD_BYTES];
};

struct floor_tls {
    struct floor_tls_context *context;
    SSL *ssl;
    int fd;
    size_t input_at, input_end, output_at, output_end;
    uint8_t output[BUFFER_BYTES + 2 * RECORD_BYTES];
};

static int on_read(BIO *bio, char *into, size_t size, size_t *done)
{
    struct floor_tls *t = BIO_get_data(bio);

    BIO_clear_retry_flags(bio);
    *done = MIN(size, t->input_end - t->input_at);
    if (*done == 0) {
        BIO_set_retry_read(bio);
        return 0;
    }
    memcpy(into, t->context->input + t->input_at, *done);
    t->input_at += *done;
    return 1;
}

static int on_write(BIO *bio, const char *bytes, size_t size, size_t *done)
{
    struct floor_tls *t = BIO_get_data(bio);

    if (size > sizeof t->output - t->output_end)
        return 0;
    memcpy(t->output + t->output_end, bytes, size);
    t->output_end += size;
    *done = size;
    return 1;
}

static long on_control(BIO *bio, int command, long number, void *pointer)
{
    (void)bio;
    (void)number;
    (void)pointer;
    return command == BIO_CTRL_FLUSH;
}

struct floor_tls_context *floor_tls_context_new(const char *key_store)
{
    struct floor_tls_context *c = xmalloc(sizeof *c);

    c->ssl = SSL_CTX_new(TLS_method());
    c->method = BIO_meth_new(BIO_TYPE_SOURCE_SINK, "floor");
    CHECK(c->ssl != NULL && c->method != NULL);
    if (SSL_CTX_use_certificate_chain_file(c->ssl, key_store) != 1 ||
        SSL_CTX_use_PrivateKey_file(c->ssl, key_store, SSL_FILETYPE_PEM) != 1)
        fail("cannot read a key and its certificate from %s", key_store);
    CHECK(SSL_CTX_set_ciphersuites(c->ssl, "TLS_AES_128_GCM_SHA256") == 1);
    CHECK(SSL_CTX_set_num_tickets(c->ssl, 0) == 1);
    BIO_meth_set_read_ex(c->method, on_read);
    BIO_meth_set_write_ex(c->method, on_write);
    BIO_meth_set_ctrl(c->method, on_control);
    return c;
}

struct floor_tls *floor_tls_new(struct floor_tls_context *context, int fd, bool is_client)
{
    struct floor_tls *t = xcalloc(1, sizeof *t);
    BIO *bio = BIO_new(context->method);

    t->context = context;
    t->fd = fd;
    t->ssl = SSL_new(context->ssl);
    CHECK(bio != NULL && t->ssl != NULL);
    BIO_set_data(bio, t);
    BIO_set_init(bio, 1);
    SSL_set_bio(t->ssl, bio, bio);
    if (is_client)
        (void)SSL_connect(t->ssl); /* It writes the first message. Reads do the rest. */
    else
        SSL_set_accept_state(t->ssl);
    return t;
}

void floor_tls_free(struct floor_tls *t)
{
    SSL_free(t->ssl);
    free(t);
}

ssize_t floor_tls_receive(struct floor_tls *t)
{
    ssize_t n = recv(t->fd, t->context->input, BUFFER_BYTES, 0);

    t->input_at = 0;
    t->input_end = n > 0 ? (size_t)n : 0;
    return n;
}

ssize_t floor_tls_decrypt(struct floor_tls *t, uint8_t *into, size_t size)
{
    size_t done;

    if (t->input_at == t->input_end && SSL_pending(t->ssl) == 0)
        return 0;
    if (SSL_read_ex(t->ssl, into, size, &done) == 1)
        return (ssize_t)done;
    if (SSL_get_error(t->ssl, 0) == SSL_ERROR_WANT_READ)
        return 0;
    ERR_clear_error();
    return -1;
}

/* Only slices that are smaller than the record are copied together first. */
static bool encrypt_record(struct floor_tls *t, struct ioqueue *plain, size_t size)
{
    const struct ioslice *s = ioqueue_at(plain, 0);
    const uint8_t *bytes = s->buf->ptr + s->offset;
    size_t done;

    if (s->len < size) {
        bytes = t->context->gathered;
        for (size_t i = 0, at = 0; at < size; at += s->len) {
            s = ioqueue_at(plain, i++);
            memcpy(t->context->gathered + at, s->buf->ptr + s->offset, MIN(s->len, size - at));
        }
    }
    if (SSL_write_ex(t->ssl, bytes, size, &done) != 1)
        return false;
    ioqueue_consume(plain, size);
    return true;
}

int floor_tls_send(struct floor_tls *t, struct ioqueue *plain, size_t bytes_max)
{
    size_t left = SSL_is_init_finished(t->ssl) ? bytes_max : 0;

    for (;;) {
        ssize_t n;

        while (left > 0 && t->output_end < BUFFER_BYTES) {
            size_t size = MIN(left, RECORD_BYTES);

            if (!encrypt_record(t, plain, size))
                return EPROTO;
            left -= size;
        }
        if (t->output_end == 0)
            return 0;
        n = send(t->fd, t->output + t->output_at, t->output_end - t->output_at,
                 left > 0 ? MSG_MORE : 0);
        if (n < 0)
            return errno;
        t->output_at += (size_t)n;
        if (t->output_at < t->output_end)
            return EAGAIN;
        t->output_at = t->output_end = 0;
    }
}
