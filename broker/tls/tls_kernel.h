/* broker/tls/tls_kernel.h -- lets the kernel encrypt what an accepted stream sends.
 *
 * libssl does the handshake, gives the sending key to the socket, and still decrypts all input. The
 * stream then sends as if it had no TLS, so files go by sendfile and cold pages are loaded on the
 * pool. SSL_sendfile() would do no more, and would skip a key update that is due.
 *
 * Invariants
 *  TT8  The kernel gets a key only if it can also get every later one. With TLS 1.3, a peer may ask
 *       for a new key at any time. OpenSSL 3.0 would then leave the old key in the kernel, and a
 *       kernel before Linux 6.14 would refuse the new one. TLS 1.2 never changes its keys, because
 *       renegotiation is off.
 *  TT9  After a peer's request for a new key has been read, no data is sent with the old one.
 *
 * Thread: the stream's loop, or the helper loop during a step of the handshake.
 */
#ifndef FLUXMQ_BROKER_TLS_KERNEL_H
#define FLUXMQ_BROKER_TLS_KERNEL_H

#include <stdbool.h>
#include <stddef.h>

#include "protocol/base/err.h"

struct tls_stream;

/* The control by which libssl gives a key to a BIO. <openssl/bio.h> reserves this number. */
#define TLS_KERNEL_SET_KEY 72

/* The newest version of TLS that the kernel may encrypt, such as TLS1_2_VERSION, or 0 for none.
 * `statistics` is the text of /proc/net/tls_stat, or NULL if the module is not loaded. */
int tls_kernel_version_max(const char *statistics, unsigned long openssl_version);
/* The same, for this process. It reads that file, and loads no module. */
int tls_kernel_probe(void);

/* Handles TLS_KERNEL_SET_KEY. If it refuses the first key, libssl encrypts by itself. */
bool tls_kernel_set_key(struct tls_stream *t, bool is_for_sending, void *key);
/* Sends an alert or a handshake message of libssl. Returns false if the socket is full. */
bool tls_kernel_write(struct tls_stream *t, const void *p, size_t size);
/* Continues a key update that is due. Returns ERR_AGAIN if the socket is full, or ERR_CLOSED. */
MUST_USE enum err tls_kernel_update_key(struct tls_stream *t);
/* Call it after SSL_free(). */
void tls_kernel_end(struct tls_stream *t);

#endif
