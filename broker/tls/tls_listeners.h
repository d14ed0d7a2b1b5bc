/* broker/tls/tls_listeners.h -- the certificates of a node's TLS listeners, and their reloading.
 *
 * Every second, the files and this broker's dynamic configs are compared with what is in use. If
 * they differ, new connections get a new context. If the new one is bad, the old one stays.
 *
 * Invariants
 *  TT5  A node starts with the dynamic keys that it last had (tls_saved_keys.h), and serves no
 *       client before tls_listeners_settle() has compared them with the metadata.
 *  TT6  A listener never falls back from a dynamic store to the one in the configuration file.
 *  TT7  No connection that was verified before the node had the metadata outlasts the start, unless
 *       the metadata confirms the trust store.
 *
 * Thread: any, unless a function says otherwise. A node without TLS has no struct tls_listeners,
 * and so none of its threads.
 */
#ifndef FLUXMQ_BROKER_TLS_LISTENERS_H
#define FLUXMQ_BROKER_TLS_LISTENERS_H

#include "broker/context/node_context.h"
#include "broker/tls/tls_expiry.h"

struct tls_failure;

#define TLS_LISTENERS_MAX      (CONFIG_LISTENERS_MAX + 3) /* controllers, metrics, registry */
#define TLS_RELOAD_INTERVAL_NS UINT64_C(1000000000)

/* Loads the certificates, and sets n->tls and the node's layers if a listener uses TLS. Returns
 * ERR_CONFIG if a certificate cannot be loaded. */
MUST_USE enum err tls_listeners_start(struct node *n, struct errmsg *why);
/* Call it once, on the meta thread, when the node's image has caught up. It loads the stores that
 * the metadata names, and then calls `done` on the meta thread. ERR_CONFIG: a store cannot be
 * loaded. ERR_AGAIN: the process must start again (TT7), and the reason has been logged. */
void tls_listeners_settle(struct tls_listeners *all,
                          void (*done)(void *ctx, enum err e, const char *why), void *ctx);
/* After all streams are closed, and before the loops that they were on are stopped. */
void tls_listeners_stop(struct tls_listeners *all);
/* After those loops have stopped. */
void tls_listeners_free(struct tls_listeners *all);

/* In these functions, `all` may be NULL. */

/* Compares now, without waiting for the result. */
void tls_listeners_reload(struct tls_listeners *all);
/* Compares now, and then posts `done` to `loop`. `all` must not be NULL. */
void tls_listeners_after_reload(struct tls_listeners *all, struct loop *loop, struct message *done);
/* Whether the listeners could use what AlterConfigs is about to make of this broker's configs, by
 * Kafka's rules. It waits for the disk. Returns ERR_INVALID_REQUEST if not. */
MUST_USE enum err tls_listeners_check_change(struct tls_listeners *all, const struct config_op *ops,
                                             int32_t count, bool replace_all, struct errmsg *why);
/* A reference to the context of the HTTP listener of that name, or NULL if it does not use TLS. */
struct tls_context *tls_listeners_http_context(struct tls_listeners *all, const char *name);
/* Logs, counts and audits that TLS has failed for a client of such a listener. */
void tls_listeners_http_failed(struct tls_listeners *all, const char *name, const char *host,
                               const struct tls_failure *failure);
/* A reference to the context of a listener for clients, or NULL if that does not use TLS. */
struct tls_context *tls_listeners_context(struct tls_listeners *all,
                                          const struct listener_config *listener);

struct tls_listener_state {
    const char *name;
    int64_t expires_s; /* see tls_expiry_next_s() */
    bool reload_failed;
};
/* Returns false if there is no listener with that index. */
bool tls_listeners_state(struct tls_listeners *all, int index, struct tls_listener_state *out);

#endif
