/* bench/floor/floor_tls.h -- libssl on a socket, with one system call for many TLS records.
 *
 * It uses the cipher that fluxmq prefers. A follower does not verify its leader's certificate.
 */
#ifndef FLUXMQ_BENCH_FLOOR_TLS_H
#define FLUXMQ_BENCH_FLOOR_TLS_H

#include <sys/types.h>

#include "protocol/base/iobuf.h"

struct floor_tls_context;
struct floor_tls;

/* `key_store` is a PEM file with a key and its certificate. */
struct floor_tls_context *floor_tls_context_new(const char *key_store);
struct floor_tls *floor_tls_new(struct floor_tls_context *context, int fd, bool is_client);
void floor_tls_free(struct floor_tls *t);

/* Reads the socket once, and returns like recv(). All connections share the buffer, so call
 * floor_tls_decrypt() until it returns 0 before the next call. */
ssize_t floor_tls_receive(struct floor_tls *t);
/* Returns the size of the next plaintext, 0 if it needs more input, and -1 for an error. */
ssize_t floor_tls_decrypt(struct floor_tls *t, uint8_t *into, size_t size);
/* Takes up to `bytes_max` from the front of `plain`, and sends them and the handshake's messages.
 * Returns 0 if nothing is left that could be sent now, and otherwise the errno. */
int floor_tls_send(struct floor_tls *t, struct ioqueue *plain, size_t bytes_max);

#endif
