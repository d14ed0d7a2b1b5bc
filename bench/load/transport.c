#include "bench/load/transport.h"

#include <openssl/ssl.h>
#include <sys/socket.h>
#include <unistd.h>

#include "bench/load/raw_client.h"

#define TLS_SOCKETS 1024
/* With buffers of this size, a system call moves many TLS records, which keeps the client cheap. */
#define TLS_BUFFER_BYTES (256 << 10)

static SSL_CTX *context;
static SSL *sessions[TLS_SOCKETS]; /* by socket */

static SSL *session_of(int fd)
{
    return context != NULL ? sessions[fd] : NULL;
}

void transport_use_tls(void)
{
    context = SSL_CTX_new(TLS_client_method());
    if (context == NULL)
        fail("cannot set up TLS");
    SSL_CTX_set_read_ahead(context, 1);
    SSL_CTX_set_default_read_buffer_len(context, TLS_BUFFER_BYTES);
}

void transport_start(int fd)
{
    BIO *output;

    if (context == NULL)
        return;
    output = BIO_new(BIO_f_buffer());
    if (fd >= TLS_SOCKETS || output == NULL || (sessions[fd] = SSL_new(context)) == NULL ||
        BIO_set_write_buffer_size(output, TLS_BUFFER_BYTES) != 1)
        fail("cannot set up TLS for socket %d", fd);
    SSL_set_bio(sessions[fd], BIO_new_socket(fd, BIO_NOCLOSE),
                BIO_push(output, BIO_new_socket(fd, BIO_NOCLOSE)));
    if (SSL_connect(sessions[fd]) != 1)
        fail("a TLS handshake failed");
}

void transport_close(int fd)
{
    SSL_free(session_of(fd));
    close(fd);
}

void transport_send(int fd, const void *bytes, size_t size)
{
    SSL *tls = session_of(fd);
    size_t done = 0;

    if (tls != NULL &&
        (SSL_write_ex(tls, bytes, size, &done) != 1 || BIO_flush(SSL_get_wbio(tls)) != 1))
        fail("cannot send a request");
    while (done < size) {
        ssize_t n = send(fd, (const char *)bytes + done, size - done, MSG_NOSIGNAL);

        if (n <= 0)
            fail("cannot send a request");
        done += (size_t)n;
    }
}

static size_t receive_with(int fd, void *bytes, size_t size, int flags)
{
    SSL *tls = session_of(fd);
    ssize_t n = tls != NULL ? SSL_read(tls, bytes, (int)size) : recv(fd, bytes, size, flags);

    if (n <= 0)
        fail("a connection ended, or no response came");
    return (size_t)n;
}

void transport_receive(int fd, void *bytes, size_t size)
{
    for (size_t done = 0; done < size;)
        done += receive_with(fd, (char *)bytes + done, size - done, MSG_WAITALL);
}

size_t transport_receive_some(int fd, void *bytes, size_t size)
{
    return receive_with(fd, bytes, size, 0);
}

bool transport_has_buffered(int fd)
{
    return session_of(fd) != NULL && SSL_has_pending(session_of(fd));
}
