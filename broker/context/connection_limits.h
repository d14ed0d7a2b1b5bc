/* broker/context/connection_limits.h -- max.connections and max.connections.per.ip: who has how
 * many.
 *
 * Thread: any.
 */
#ifndef FLUXMQ_BROKER_CONNECTION_LIMITS_H
#define FLUXMQ_BROKER_CONNECTION_LIMITS_H

#include "broker/config/config.h"
#include "protocol/base/env.h"
#include "protocol/base/hmap.h"

#define REGISTRY_CONNECTIONS_MAX 2048

struct connection_limits {
    struct mutex lock;
    struct hmap hosts GUARDED_BY(lock);
    struct hmap overrides GUARDED_BY(lock); /* by address; they replace the limit per host */
    int count GUARDED_BY(lock);
    int64_t descriptors; /* the limit of the process, or 0; it is set before the workers start */
    _Atomic uint64_t refusals; /* connections that were closed at a limit, for the events */
};

void connection_limits_init(struct connection_limits *l, struct env *env);
void connection_limits_deinit(struct connection_limits *l);
/* Whether the listener is a separate one for other brokers. The limits for clients spare it. */
bool connection_limits_spare(const struct config *c, const struct listener_config *listener);
/* How many connections may be open for another to be let in on `listener`. Where peers have one of
 * their own, clients that fill max.connections do not keep them out, and leave them descriptors.
 * `descriptors`: of the process, 0: no limit. */
int64_t connection_limits_max(const struct config *c, const struct image *i,
                              const struct listener_config *listener, int64_t descriptors);
/* The same for a connection that may come from another node. If nodes and clients share the only
 * listener, clients leave them a sixteenth of the descriptors for connections. */
int64_t connection_limits_max_for_nodes(const struct config *c, const struct image *i,
                                        const struct listener_config *listener,
                                        int64_t descriptors);
/* The same for inter.broker.reserved.port, to which all other ports leave a sixteenth. */
int64_t connection_limits_max_reserved(const struct config *c, int64_t descriptors);
/* How many connections the schema registry's listener may have. They take at most a quarter of the
 * descriptors for connections, and the other listeners get the rest. */
int connection_limits_for_registry(const struct config *c, int64_t descriptors);
/* Brings max.connections.per.ip.overrides into force, a value that its check has let through and
 * that stays as it is until done(). Hosts are looked up on `loop`, whose thread this is; done()
 * runs, maybe inside the call, with one that has no address, or "". */
void connection_limits_override(struct connection_limits *l, struct loop *loop, struct str list,
                                void (*done)(void *ctx, const char *unknown), void *ctx);
/* Another connection of `host`: false when that is one too many by the limits as they are now. */
MUST_USE bool connection_limits_open(struct connection_limits *l, const char *host,
                                     int64_t count_max, int64_t per_host_max);
void connection_limits_close(struct connection_limits *l, const char *host);

#endif
