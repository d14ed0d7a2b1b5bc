#include "broker/tls/tls_kernel.h"

#include <openssl/err.h>
#include <stdlib.h>

#include "broker/os/text_file.h"
#include "broker/tls/tls_stream_internal.h"

#define STATISTICS_BYTES_MAX 4096
#define OPENSSL_3_5          0x30500000UL

/* TT8. The kernel got that counter together with key updates. */
int tls_kernel_version_max(const char *statistics, unsigned long openssl_version)
{
    if (statistics == NULL)
        return 0;
    return openssl_version >= OPENSSL_3_5 && strstr(statistics, "TlsTxRekeyOk") != NULL
               ? TLS1_3_VERSION
               : TLS1_2_VERSION;
}

int tls_kernel_probe(void)
{
    struct errmsg why;
    char *text;
    size_t size;

    if (text_file_read("/proc/net/tls_stat", STATISTICS_BYTES_MAX, &text, &size, &why) != ERR_NONE)
        return 0;

    int version = tls_kernel_version_max(text, OpenSSL_version_num());

    free(text);
    return version;
}

/* What libssl has encrypted itself must be in the socket before the kernel has a key. */
static bool send_handshake(struct tls_stream *t, BIO *socket)
{
    const struct ioslice *slice;
    size_t n = 0;

    while ((slice = ioqueue_at(&t->out, 0)) != NULL &&
           BIO_write_ex(socket, slice->buf->ptr + slice->offset, slice->len, &n) == 1)
        ioqueue_consume(&t->out, n);
    return slice == NULL;
}

bool tls_kernel_set_key(struct tls_stream *t, bool is_for_sending, void *key)
{
    if (!is_for_sending)
        return false;
    if (t->kernel != NULL)
        return BIO_ctrl(t->kernel, TLS_KERNEL_SET_KEY, 1, key) > 0;
    if (t->state != TLS_HANDSHAKING || SSL_version(t->ssl) > t->kernel_version_max)
        return false;

    BIO *socket = BIO_new_socket(t->socket, BIO_NOCLOSE);

    CHECK(socket != NULL);
    if (!send_handshake(t, socket) || BIO_ctrl(socket, TLS_KERNEL_SET_KEY, 1, key) <= 0) {
        BIO_free(socket);
        return false;
    }
    t->kernel = socket;
    atomic_fetch_add(&t->owner->kernel_streams, 1);
    return true;
}

/* The kernel takes such a message whole or not at all. If the peer has gone, libssl is not told,
 * because it would then refuse to decrypt the requests that have arrived. */
bool tls_kernel_write(struct tls_stream *t, const void *p, size_t size)
{
    size_t n;

    return BIO_write_ex(t->kernel, p, size, &n) == 1 || !BIO_should_retry(t->kernel);
}

/* TT9. By itself, libssl would respond only in SSL_write(). */
enum err tls_kernel_update_key(struct tls_stream *t)
{
    if (!t->is_updating_key && SSL_get_key_update_type(t->ssl) == SSL_KEY_UPDATE_NONE)
        return ERR_NONE;
    ERR_clear_error();

    bool has_begun =
        t->is_updating_key || SSL_key_update(t->ssl, SSL_KEY_UPDATE_NOT_REQUESTED) == 1;
    int result = has_begun ? SSL_do_handshake(t->ssl) : 0;

    t->is_updating_key = has_begun && SSL_get_error(t->ssl, result) == SSL_ERROR_WANT_WRITE;
    if (result == 1 || t->is_updating_key)
        return result == 1 ? ERR_NONE : ERR_AGAIN;
    tls_explain_failure(t->ssl, &t->failure);
    tls_stream_enter(t, TLS_FAILED);
    return ERR_CLOSED;
}

void tls_kernel_end(struct tls_stream *t)
{
    if (t->kernel == NULL)
        return;
    BIO_free(t->kernel);
    t->kernel = NULL;
    atomic_fetch_sub(&t->owner->kernel_streams, 1);
}
