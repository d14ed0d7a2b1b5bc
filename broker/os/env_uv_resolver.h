/* broker/os/env_uv_resolver.h -- makes the lookups of a process's host cache with getaddrinfo().
 *
 * That call cannot be interrupted, and takes many seconds if the name server is silent. So each
 * lookup has a detached thread, which belongs to no pool and which a stop does not wait for.
 *
 * Thread: any.
 */
#ifndef FLUXMQ_BROKER_ENV_UV_RESOLVER_H
#define FLUXMQ_BROKER_ENV_UV_RESOLVER_H

#include <sys/socket.h>

#include "broker/os/host_cache.h"
#include "protocol/base/env.h"

struct resolver;

struct resolver *resolver_new(uint64_t seed);
/* No watch may be left. If lookups still run, the last of them frees the memory. */
void resolver_free(struct resolver *r);

/* The lock guards the cache, its names and the watches. Unlocking starts the queued lookups. */
struct host_cache *resolver_lock(struct resolver *r);
void resolver_unlock(struct resolver *r);

/* Keeps a name acquired. If `loop` is set, `message` is posted there when a lookup of the name has
 * ended. The message must clear `is_posted`, and the watch must live until then. */
struct resolver_watch {
    struct list_node node;
    struct host_name *name;
    struct loop *loop;
    struct message message;
    bool is_posted;
};

/* These three need the lock. */
void resolver_watch(struct resolver *r, struct resolver_watch *w, const char *host);
void resolver_wake(struct resolver_watch *w);
void resolver_unwatch(struct resolver_watch *w);

struct resolver_query {
    struct env *env; /* the node's; NULL in a command, which has no cache and cannot cancel */
    const char *host;
    bool (*is_cancelled)(const void *ctx);
    const void *ctx;
    /* The result. The caller frees `addresses`. */
    struct host_address *addresses;
    int count;
};

/* Looks up a host for a thread that may block. If the lookup fails or is slow, it gives the known
 * addresses. Returns NULL, or the reason why there are none. */
const char *resolver_find(struct resolver_query *q);

/* Returns the size of the socket address, or 0 if there is none. It never blocks. */
socklen_t resolver_socket_address(const char *address, int port, struct sockaddr_storage *out);

#endif
