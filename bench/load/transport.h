/* bench/load/transport.h -- blocking reads and writes of the raw clients, with or without TLS.
 *
 * An error or the end of a connection ends the program. Only one thread may use a socket at a time.
 */
#ifndef FLUXMQ_BENCH_TRANSPORT_H
#define FLUXMQ_BENCH_TRANSPORT_H

#include <stdbool.h>
#include <stddef.h>

/* From now on, transport_start() begins TLS. The servers' certificates are not verified. */
void transport_use_tls(void);
void transport_start(int fd);
void transport_close(int fd);

void transport_send(int fd, const void *bytes, size_t size);
void transport_receive(int fd, void *bytes, size_t size);
/* Waits for at least one byte, and returns how many it has read. */
size_t transport_receive_some(int fd, void *bytes, size_t size);
/* Whether TLS holds received bytes, of which poll() knows nothing. */
bool transport_has_buffered(int fd);

#endif
