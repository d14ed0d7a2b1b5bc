/* tests/support/preload/no_ipv6.c -- gives a process the answer of a kernel without IPv6. */
#ifndef _GNU_SOURCE
#define _GNU_SOURCE 1
#endif
#include <sys/socket.h>

#include "tests/support/preload/notes.h"

int socket(int domain, int type, int protocol)
{
    if (domain != AF_INET6)
        return REAL(socket)(domain, type, protocol);
    note("IPv6 refused");
    errno = EAFNOSUPPORT;
    return -1;
}
