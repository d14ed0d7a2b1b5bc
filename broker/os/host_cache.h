/* broker/os/host_cache.h -- the addresses that a process knows for host names, and which names it
 * looks up next. It is a core: env_uv_resolver.c and the simulator make the lookups.
 *
 * - A failed lookup takes no address away. The exception is a name that has not existed for
 *   HOST_MISSING_NS, because its addresses may belong to a stranger by then.
 * - A name has at most one lookup at a time, which all its users share.
 * - Below HOST_LOOKUPS_MAX, a lookup for a connection waits for no other lookup. Background lookups
 *   never take more than HOST_BACKGROUND_LOOKUPS_MAX of these places.
 * - Above HOST_NAMES_MAX, the least recently used name that is not in use is forgotten.
 *
 * Thread: one at a time, for the cache and all its names.
 */
#ifndef FLUXMQ_BROKER_HOST_CACHE_H
#define FLUXMQ_BROKER_HOST_CACHE_H

#include "protocol/base/hmap.h"
#include "protocol/base/list.h"

#define HOST_NAMES_MAX              4096
#define HOST_ADDRESSES_MAX          256 /* of one name */
#define HOST_LOOKUPS_MAX            256
#define HOST_BACKGROUND_LOOKUPS_MAX 64
#define HOST_SECOND_NS              UINT64_C(1000000000)
#define HOST_REFRESH_NS             (30 * HOST_SECOND_NS)
#define HOST_MISSING_NS             (3600 * HOST_SECOND_NS)

/* An IP address. The same address always has the same text. */
struct host_address {
    char text[64];
};

enum host_urgency { HOST_URGENT, HOST_BACKGROUND, HOST_URGENCIES };

struct host_answer {
    const struct host_address *addresses;
    int count;       /* 0: the lookup has failed */
    bool is_missing; /* the name server says that the name has no address */
    int error;       /* the resolver's own code, for a message */
};

/* Only host_cache.c and host_dial.c change it. */
struct host_name {
    struct text_node by_text;
    struct list_node by_use, queued;
    int users;
    bool is_address; /* then it is its own only address, and is never looked up */
    struct host_address *addresses;
    int count;

    bool is_pending; /* a lookup is queued or running */
    enum host_urgency urgency;
    uint64_t lookups, answers; /* how many lookups have ended, and how many of them succeeded */
    uint64_t asked_ns, ended_ns;
    uint64_t forget_ns; /* 0: the name is not missing */
    int failures;       /* in a row, up to a small limit */
    int error;

    struct host_address last_good;
    uint64_t connected_ns, trusted_until_ns;
    int quick_connections;

    char text[]; /* never changes */
};

struct host_cache {
    struct hmap names;
    struct list by_use, queues[HOST_URGENCIES];
    int running[HOST_URGENCIES];
};

void host_cache_init(struct host_cache *c, uint64_t seed);
void host_cache_deinit(struct host_cache *c);

/* The name stays valid until it is released. */
struct host_name *host_cache_acquire(struct host_cache *c, const char *host, bool is_address);
void host_cache_release(struct host_name *n);

/* Queues a lookup, unless one is pending. */
void host_cache_ask(struct host_cache *c, struct host_name *n, enum host_urgency urgency,
                    uint64_t now_ns);
/* Queues a background lookup if the last one is HOST_REFRESH_NS old, or sooner after a failure. */
void host_cache_refresh(struct host_cache *c, struct host_name *n, uint64_t now_ns);

/* Returns a name that the caller must now look up, or NULL. Call it until it returns NULL after
 * anything that may queue or end a lookup. The name stays valid until its answer is given. */
struct host_name *host_cache_next_lookup(struct host_cache *c);
void host_cache_on_answer(struct host_cache *c, struct host_name *n, const struct host_answer *a,
                          uint64_t now_ns);

#endif
