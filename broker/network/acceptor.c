#include "broker/network/acceptor.h"

#include <stdlib.h>

#include "broker/config/config_client_access.h"
#include "broker/config/config_listener_keys.h"
#include "broker/context/node_context.h"
#include "broker/network/conn.h"
#include "broker/network/connection_rate.h"
#include "broker/network/controller_clients.h"
#include "broker/network/worker.h"
#include "protocol/base/stream_layer.h"
#include "raft-meta/quorum/raft_clients.h"

/* The index of inter.broker.reserved.port, after those of the configured listeners. */
#define RESERVED CONFIG_LISTENERS_MAX

struct acceptor {
    struct node *node;
    struct loop *loop;
    struct counter refusals;
    struct listener *listeners[RESERVED + 1];
    struct listener_context *contexts[RESERVED + 1];
    struct message open_listeners, turn_away, accept_listeners, close_listeners;
    bool is_serving;
    struct message *opened;
    struct connection_rate rate;
    struct errmsg listen_error;
    /* For the controller listener. */
    stream_detach_fn *detach;
    bool takes_arrivals;  /* only the meta thread uses it */
    _Atomic int arrivals; /* on their way to `loop` */
};

struct handover {
    struct message message;
    struct worker *worker;
    struct stream *stream;
    const struct listener_config *listener;
    bool on_probation;
};

static void on_handover(struct message *m)
{
    struct handover *h = CONTAINER_OF(m, struct handover, message);

    if (h->worker->closing) {
        connection_limits_close(&h->worker->node->connections, stream_peer_host(h->stream));
        atomic_fetch_sub(&h->worker->conn_count, 1);
        worker_count_connection(h->worker, h->listener, -1);
        stream_close(h->stream);
    } else {
        conn_open(h->worker, h->stream, h->listener);
        if (h->on_probation)
            conn_put_on_probation(conn_of_stream(h->stream));
    }
    free(h);
}

struct listener_context {
    struct acceptor *acceptor;
    bool is_arrival; /* its connection still counts in `arrivals` */
    struct node *node;
    const struct listener_config *listener;
    int index;                /* of the listener in the configuration, or RESERVED */
    struct loop_timer resume; /* set while a max.connection.creation.rate has paused the listener */
    uint64_t paused_until_ns;
};

static void pause_for(struct listener_context *a, uint64_t pause_ns)
{
    if (pause_ns == 0)
        return;

    uint64_t until_ns = env_now_ns(a->node->env) + pause_ns;

    a->paused_until_ns = MAX(a->paused_until_ns, until_ns);
    listener_pause(a->acceptor->listeners[a->index], true);
    loop_timer_set(&a->resume, a->paused_until_ns);
}

static void on_resume(struct loop_timer *t)
{
    struct listener_context *a = CONTAINER_OF(t, struct listener_context, resume);

    listener_pause(a->acceptor->listeners[a->index], false);
}

static void count_refusal(struct acceptor *p)
{
    counter_add(&p->refusals, 1);
    p->node->connections.refusals++;
}

/* If it returns false, it has taken over the stream. */
static bool is_within_rates(struct listener_context *a, const struct image *image, struct stream *s)
{
    struct acceptor *p = a->acceptor;
    const struct config *c = p->node->config;

    if (!connection_limits_spare(c, a->listener)) {
        if (!connection_rate_admit(&p->rate, image, s)) {
            count_refusal(p);
            return false;
        }

        uint64_t pause_ns = connection_rate_charge_node(&p->rate, image);

        for (int i = 0; i < CONFIG_LISTENERS_MAX; i++)
            if (p->listeners[i] != NULL && !connection_limits_spare(c, &c->listeners[i]))
                pause_for(p->contexts[i], pause_ns);
    }
    pause_for(a, connection_rate_charge_listener(&p->rate, image, a->listener->name));
    return true;
}

static int64_t count_connections(const struct node *n, int listener)
{
    int64_t count = 0;

    for (int i = 0; i < n->worker_count; i++)
        count += atomic_load(&n->workers[i]->metrics.connections[listener]);
    return count;
}

const struct listener_config *acceptor_full_listener(struct worker *w,
                                                     const struct listener_config *own)
{
    const struct node *n = w->node;
    const struct config *c = n->config;
    const struct image *image = worker_image(w);
    int64_t total = 0;

    for (int i = 0; i < c->listener_count; i++)
        total += count_connections(n, i) - (&c->listeners[i] == own);
    for (int i = 0; i < c->listener_count; i++) {
        const struct listener_config *l = &c->listeners[i];
        int64_t max = config_listener_limit(c, image, l->name, "max.connections");

        if (l->controller || max == 0) /* with 0, the operator has closed it on purpose */
            continue;
        if (count_connections(n, i) - (l == own) >= max ||
            total >= connection_limits_max(c, image, l, n->connections.descriptors))
            return l;
    }
    return NULL;
}

/* KIP-402. Only this thread raises the counts, so the limit is never exceeded. If it returns false,
 * it has closed the stream. */
static bool listener_has_room(const struct listener_context *a, const struct image *image,
                              struct stream *s)
{
    struct node *n = a->node;
    int64_t count = count_connections(n, a->index);
    int64_t max = config_listener_limit(n->config, image, a->listener->name, "max.connections");

    if (count < max)
        return true;
    count_refusal(a->acceptor);
    if (offences_first(&n->offences, stream_peer_host(s), "max.connections of a listener"))
        log_warn(n->logger, "conn",
                 "%s: closing the connection: listener %s has %lld connections, and "
                 "listener.name.%s.max.connections allows %lld (logged once per peer)",
                 stream_peer(s), a->listener->name, (long long)count, a->listener->name,
                 (long long)max);
    stream_close(s);
    return false;
}

static void end_arrival(struct listener_context *a)
{
    if (!a->is_arrival)
        return;
    atomic_fetch_sub(&a->acceptor->arrivals, 1);
    a->is_arrival = false;
}

static void admit(struct listener_context *a, const struct image *image, struct stream *s)
{
    struct node *n = a->node;
    int64_t max = connection_limits_max(n->config, image, a->listener, n->connections.descriptors);
    int64_t max_per_ip = config_number(n->config, image, "max.connections.per.ip");

    if (!a->acceptor->is_serving) {
        stream_close(s);
        return;
    }
    if (a->index == RESERVED)
        max = max_per_ip = connection_limits_max_reserved(n->config, n->connections.descriptors);
    else if (!listener_has_room(a, image, s) ||
             (!a->listener->controller && !is_within_rates(a, image, s)))
        return;

    bool is_over = !connection_limits_open(&n->connections, stream_peer_host(s), max, max_per_ip);
    int64_t max_for_nodes = is_over && !a->listener->controller
                                ? connection_limits_max_for_nodes(n->config, image, a->listener,
                                                                  n->connections.descriptors)
                                : 0;

    if (is_over &&
        !connection_limits_open(&n->connections, stream_peer_host(s), max_for_nodes, max_per_ip)) {
        count_refusal(a->acceptor);
        if (offences_first(&n->offences, stream_peer_host(s), "max.connections"))
            log_warn(
                n->logger, "conn",
                "%s: closing the connection: too many connections; listener %s accepts %lld in "
                "total (max.connections, or what the descriptor limit allows) and %lld from one "
                "host (max.connections.per.ip, unless overridden) (logged once per peer)",
                stream_peer(s), a->listener->name, (long long)max, (long long)max_per_ip);
        stream_close(s);
        return;
    }

    struct worker *w = worker_load_place(n);

    atomic_fetch_add(&w->conn_count, 1);
    worker_count_connection(w, a->listener, 1);
    end_arrival(a); /* It must not count twice when its client connects again. */

    struct handover *h = xcalloc(1, sizeof *h);

    s = stream_layer_wrap(a->index == RESERVED ? n->reserved_layer : n->listener_layers[a->index],
                          s, NULL);
    *h = (struct handover){
        .worker = w, .stream = s, .listener = a->listener, .on_probation = is_over};
    h->message.run = on_handover;
    loop_post(w->loop, &h->message);
}

static void on_accept(void *ctx, struct stream *s)
{
    struct listener_context *a = ctx;
    struct image *image = image_slot_acquire(&a->node->images);

    admit(a, image, s);
    image_unref(image);
}

static void on_refuse(void *ctx)
{
    const struct listener_context *a = ctx;

    count_refusal(a->acceptor);
}

/* ---- the controller listener ---- */

struct arrival {
    struct message message;
    struct acceptor *acceptor;
    struct stream *stream;
};

static int controller_index(const struct config *c)
{
    return (int)(config_controller_listener(c) - c->listeners);
}

/* On the acceptor's loop. The stream has its layer already, and listener_layers[] has none for it.
 */
static void on_arrival(struct message *m)
{
    struct arrival *a = CONTAINER_OF(m, struct arrival, message);
    struct node *n = a->acceptor->node;
    struct listener_context context = {.acceptor = a->acceptor,
                                       .is_arrival = true,
                                       .node = n,
                                       .listener = config_controller_listener(n->config),
                                       .index = controller_index(n->config)};

    on_accept(&context, a->stream);
    end_arrival(&context);
    free(a);
}

/* Returns NULL if the stream has left the meta loop, and otherwise why it is refused. */
static const char *detach_arrival(struct arrival *a)
{
    struct acceptor *p = a->acceptor;
    const struct node *n = p->node;

    if (!p->takes_arrivals)
        return "this node has not joined its cluster yet, or is stopping";

    int arrivals = atomic_load(&p->arrivals); /* first, so that none is missed in both counts */

    if (arrivals + count_connections(n, controller_index(n->config)) >=
        controller_clients_max(n->config)) /* CC3 */
        return "the listener has too many clients; see " CLIENT_ACCESS_KEY;
    if (!stream_layer_detach(n->controller_layer, &a->stream, p->detach))
        return "clients must use TLS, also with controller.plaintext.mode";
    return NULL;
}

static void leave_meta_loop(struct message *m)
{
    struct arrival *a = CONTAINER_OF(m, struct arrival, message);
    struct node *n = a->acceptor->node;
    const char *refusal = detach_arrival(a);

    if (refusal == NULL) {
        atomic_fetch_add(&a->acceptor->arrivals, 1);
        m->run = on_arrival;
        loop_post(a->acceptor->loop, m);
        return;
    }
    if (offences_first(&n->offences, stream_peer_host(a->stream), refusal))
        log_warn(n->logger, "conn",
                 "%s: closing the connection of a client on the controller listener: %s (logged "
                 "once per peer)",
                 stream_peer(a->stream), refusal);
    stream_close(a->stream);
    free(a);
}

/* The message runs behind those that the stream's layer has posted for it. */
static void take_client(void *ctx, struct stream *s)
{
    struct arrival *a = xmalloc(sizeof *a);

    *a = (struct arrival){.message.run = leave_meta_loop, .acceptor = ctx, .stream = s};
    loop_post(s->loop, &a->message);
}

void acceptor_take_controller_clients(struct acceptor *p, stream_detach_fn *detach)
{
    enum client_access access = config_client_access(p->node->config);

    p->detach = detach;
    raft_clients_set_sink(p->node->raft,
                          &(struct client_sink){.take = take_client,
                                                .ctx = p,
                                                .hears_all_hosts = access != CLIENT_ACCESS_NONE});
}

/* ---- start and stop ---- */

static bool open_port(struct acceptor *p, const struct listener_config *c, int index, int port)
{
    struct node *n = p->node;
    struct listener_context *a = xcalloc(1, sizeof *a);
    struct listen_options o = {.host = c->host,
                               .port = port,
                               .backlog = n->config->listen_backlog,
                               .for_clients =
                                   index != RESERVED && !connection_limits_spare(n->config, c),
                               .on_accept = on_accept,
                               .on_refuse = on_refuse,
                               .ctx = a};

    *a = (struct listener_context){.acceptor = p, .node = n, .listener = c, .index = index};
    loop_timer_init(&a->resume, p->loop, on_resume);
    if (env_listen(p->loop, &o, &p->listeners[index], &p->listen_error) != ERR_NONE) {
        free(a);
        return false;
    }
    p->contexts[index] = a;
    listener_pause(p->listeners[index], true);
    return true;
}

static void on_open_listeners(struct message *m)
{
    struct acceptor *p = CONTAINER_OF(m, struct acceptor, open_listeners);
    struct node *n = p->node;
    int reserved_port = n->config->reserved_port;

    connection_rate_init(&p->rate, n, p->loop);
    for (int i = 0; i < n->config->listener_count; i++) {
        const struct listener_config *c = &n->config->listeners[i];

        if (c->controller)
            continue; /* raft_node's, on the meta thread */
        if (!open_port(p, c, i, c->port) ||
            (c->inter_broker && reserved_port != 0 && !open_port(p, c, RESERVED, reserved_port)))
            break;
        atomic_store(&n->ports[i], listener_port(p->listeners[i]));
    }
    loop_post(n->meta_loop, p->opened);
}

static void resume_all(struct acceptor *p)
{
    for (int i = 0; i <= RESERVED; i++)
        if (p->listeners[i] != NULL)
            listener_pause(p->listeners[i], false);
}

static void on_turn_away(struct message *m)
{
    resume_all(CONTAINER_OF(m, struct acceptor, turn_away));
}

static void on_accept_listeners(struct message *m)
{
    struct acceptor *p = CONTAINER_OF(m, struct acceptor, accept_listeners);

    p->is_serving = true;
    resume_all(p);
}

static void on_close_listeners(struct message *m)
{
    struct acceptor *p = CONTAINER_OF(m, struct acceptor, close_listeners);

    connection_rate_deinit(&p->rate);
    for (int i = 0; i <= RESERVED; i++) {
        if (p->listeners[i] == NULL)
            continue;
        loop_timer_stop(&p->contexts[i]->resume);
        listener_close(p->listeners[i]);
        p->listeners[i] = NULL;
    }
}

enum err acceptor_new(struct node *n, struct acceptor **out, struct errmsg *why)
{
    struct acceptor *p = xcalloc(1, sizeof *p);

    p->node = n;
    p->open_listeners.run = on_open_listeners;
    p->turn_away.run = on_turn_away;
    p->accept_listeners.run = on_accept_listeners;
    p->close_listeners.run = on_close_listeners;
    if (env_loop_new(n->env, "fluxmq-accept", NULL, NULL, &p->loop, why) != ERR_NONE) {
        free(p);
        return ERR_IO;
    }
    worker_register_refusals(n->metrics, &p->refusals);
    *out = p;
    return ERR_NONE;
}

void acceptor_stop(struct acceptor *p)
{
    env_loop_stop(p->loop);
}

void acceptor_free(struct acceptor *p)
{
    for (int i = 0; i <= RESERVED; i++)
        free(p->contexts[i]);
    free(p);
}

void acceptor_open(struct acceptor *p, struct message *opened)
{
    p->opened = opened;
    loop_post(p->loop, &p->open_listeners);
}

const char *acceptor_error(const struct acceptor *p)
{
    return p->listen_error.text[0] != '\0' ? p->listen_error.text : NULL;
}

void acceptor_turn_away(struct acceptor *p)
{
    loop_post(p->loop, &p->turn_away);
}

void acceptor_start(struct acceptor *p)
{
    p->takes_arrivals = true;
    loop_post(p->loop, &p->accept_listeners);
}

void acceptor_close(struct acceptor *p)
{
    p->takes_arrivals = false;
    loop_post(p->loop, &p->close_listeners);
}
