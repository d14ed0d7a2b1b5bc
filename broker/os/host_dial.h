/* broker/os/host_dial.h -- decides which addresses one connection to a host tries, and when it has
 * succeeded or failed. It is a core: env_uv_connect.c and the simulator own the sockets.
 *
 * - A dial tries the last good address at once, and looks the name up at the same time.
 * - If an answer lacks the address that is being tried, the dial turns to the new addresses.
 * - The result waits for the lookup until that is HOST_DIAL_GRACE_NS old. So if the name server is
 *   quick, no byte goes to a former address, and its refusal is not taken as evidence [H9].
 * - If no answer has confirmed the address, the connection stays under review until one arrives.
 *   Otherwise a link could stay connected for ever to a server that took the address over.
 *
 * Thread: as the cache. Every call may queue a lookup there.
 */
#ifndef FLUXMQ_BROKER_HOST_DIAL_H
#define FLUXMQ_BROKER_HOST_DIAL_H

#include "broker/os/host_cache.h"
#include "protocol/base/err.h"

#define HOST_DIAL_GRACE_NS  (HOST_SECOND_NS / 50)
#define HOST_DIAL_RETRY_NS  (HOST_SECOND_NS / 2) /* after a failed lookup */
#define HOST_DIAL_TRIES_MAX 64

struct host_dial {
    struct host_cache *cache;
    struct host_name *name;
    uint64_t deadline_ns, address_deadline_ns;
    uint64_t lookups, answers; /* the name's, when the dial began */
    bool is_trusted;
    enum { HOST_DIAL_IDLE, HOST_DIAL_CONNECTING, HOST_DIAL_CONNECTED } state;
    struct host_address address;
    int try_count;
    struct host_dial_try {
        uint64_t address_hash;
        enum err result;
    } tries[HOST_DIAL_TRIES_MAX];
};

struct host_dial_step {
    enum {
        HOST_DIAL_CONNECT, /* close the socket, if any, connect to `address`, and poll again */
        HOST_DIAL_WAIT,    /* poll again at `wake_ns`, after a result, or after the name's lookup */
        HOST_DIAL_END,     /* with ERR_NONE, use the socket, and otherwise close it */
    } action;
    uint64_t wake_ns;
    enum err err; /* as for struct connecting */
};

/* The caller keeps `name` acquired for as long as it uses the dial. */
void host_dial_begin(struct host_dial *d, struct host_cache *c, struct host_name *name,
                     uint64_t deadline_ns, uint64_t now_ns);
struct host_dial_step host_dial_poll(struct host_dial *d, uint64_t now_ns);
/* The socket has connected or failed. ERR_NOT_FOUND means that this machine lacks the address's
 * family, which says nothing about the host. */
void host_dial_on_result(struct host_dial *d, enum err result);

enum host_dial_review {
    HOST_DIAL_CONFIRMED,
    HOST_DIAL_UNCONFIRMED, /* review it again after HOST_DIAL_RETRY_NS */
    HOST_DIAL_MOVED,       /* end the connection */
};
/* For a dial that has ended with a connection. */
enum host_dial_review host_dial_review(struct host_dial *d, uint64_t now_ns);

#endif
