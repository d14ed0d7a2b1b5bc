/* broker/tls/tls_listeners_internal.h -- what tls_listeners.c and tls_stores.c share. */
#ifndef FLUXMQ_BROKER_TLS_LISTENERS_INTERNAL_H
#define FLUXMQ_BROKER_TLS_LISTENERS_INTERNAL_H

#include "broker/tls/tls_listeners.h"
#include "broker/tls/tls_saved_keys.h"
#include "broker/tls/tls_stream.h"
#include "protocol/base/stream_layer.h"
#include "raft-meta/quorum/raft_node.h"

enum listener_use { FOR_CLIENTS, FOR_CONTROLLERS, FOR_METRICS, FOR_REGISTRY };

struct tls_listener {
    struct stream_layer layer, reserved_layer;
    struct tls_owner owner;
    struct tls_listeners *all;
    const char *name;
    const struct listener_config *config; /* NULL: the node does not listen under this name */
    enum listener_use use;
    int protocol;
    struct tls_context *context; /* under the lock of `all` */
    _Atomic uint64_t failures, reloads;
    atomic_bool reload_failed;
    /* Only the disk loop uses these after the start. */
    uint8_t fingerprint[TLS_FINGERPRINT_BYTES]; /* of what was last tried */
    uint64_t retry_ns;
    int64_t warn_at_s;
    bool trusts_nothing; /* until the metadata names its trust store */
};

struct tls_listeners {
    struct node *node;
    struct mutex lock;
    struct tls_listener listeners[TLS_LISTENERS_MAX];
    int count;
    struct loop *disk;
    struct loop_timer timer; /* on `disk` */
    struct message reload, stop;
    bool reload_is_posted GUARDED_BY(lock), stopping GUARDED_BY(lock);
    /* Only the disk loop uses these after the start. */
    struct tls_saved_keys saved;
    bool is_settled, save_failed;
    /* For tls_listeners_settle(). */
    struct barrier_wait barrier;
    struct message settle;
    void (*on_settled)(void *ctx, enum err e, const char *why);
    void *on_settled_ctx;
    enum err settle_err;
    struct errmsg settle_why;
    int helper_count;
    /* The workers and the meta thread, in the order of their first stream. */
    struct served_loop {
        struct loop *loop, *helper;
        struct tls_handshakes *handshakes;
    } * loops;
};

/* ---- tls_listeners.c ---- */

/* A reference to the current context. */
struct tls_context *tls_listener_context(struct tls_listener *l);
bool tls_listener_serves_http(const struct tls_listener *l);
/* Whether nodes connect to each other with this listener. */
bool tls_listener_is_for_peers(const struct tls_listener *l);

/* ---- tls_stores.c ---- */

MUST_USE enum err tls_stores_load_at_start(struct tls_listener *l, struct errmsg *why);
/* The handlers of `timer` and `reload`. Both compare the stores with what is in use. */
void tls_stores_on_timer(struct loop_timer *timer);
void tls_stores_on_reload(struct message *m);

#endif
