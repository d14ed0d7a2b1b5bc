/* broker/lab/ports.h -- TCP sockets on 127.0.0.1. They do not block, and -1 means a failure.
 *
 * Thread: any.
 */
#ifndef FLUXMQ_BROKER_LAB_PORTS_H
#define FLUXMQ_BROKER_LAB_PORTS_H

#include <stdbool.h>

/* LB4: while this socket is open, the kernel gives its port to no program that asks for a free one.
 * The socket does not listen, so a node or the relay can, and otherwise connections are refused. */
int port_reserve(int *port);
int port_listen(int port);
int port_accept(int listener);
int port_connect(int port);
/* Which of these processes has the other end of a connection. Returns its index. */
int port_find_peer(int fd, const int *pids, int count);
/* Whether port_find_peer() can see the sockets of this process. */
bool port_can_find(int pid);

#endif
