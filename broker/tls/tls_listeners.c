#include "broker/tls/tls_listeners_internal.h"

#include <stdio.h>
#include <stdlib.h>

#include "broker/config/config_client_access.h"
#include "broker/config/config_listener_keys.h"
#include "broker/config/config_registry.h"
#include "broker/config/config_tls.h"
#include "broker/network/conn.h"
#include "broker/security/audit.h"
#include "broker/tls/tls_kernel.h"

struct tls_context *tls_listener_context(struct tls_listener *l)
{
    mutex_lock(&l->all->lock);

    struct tls_context *c = tls_context_ref(l->context);

    mutex_unlock(&l->all->lock);
    return c;
}

bool tls_listener_serves_http(const struct tls_listener *l)
{
    return l->use == FOR_METRICS || l->use == FOR_REGISTRY;
}

bool tls_listener_is_for_peers(const struct tls_listener *l)
{
    const struct config *c = l->all->node->config;

    return (c->hears_peers || !c->is_alone) &&
           (l->use == FOR_CONTROLLERS || (l->config != NULL && l->config->inter_broker));
}

/* ---- streams ---- */

static struct stream *wrap(struct stream_layer *layer, struct stream *s, const char *dialed_host)
{
    struct tls_listener *l = CONTAINER_OF(layer, struct tls_listener, layer);

    if (dialed_host != NULL && l->use == FOR_CONTROLLERS &&
        config_controller_plaintext(l->all->node->config) == CONTROLLER_PLAINTEXT_CONNECT)
        return s;
    return tls_stream_new(&l->owner, tls_listener_context(l), s, dialed_host);
}

static struct stream *wrap_reserved(struct stream_layer *layer, struct stream *s,
                                    const char *dialed_host)
{
    s = wrap(&CONTAINER_OF(layer, struct tls_listener, reserved_layer)->layer, s, dialed_host);
    tls_stream_prefer(s);
    return s;
}

static struct tls_handshakes *handshakes_of(struct tls_owner *o, struct loop *loop)
{
    struct tls_listeners *all = CONTAINER_OF(o, struct tls_listener, owner)->all;
    struct served_loop *s = all->loops;

    mutex_lock(&all->lock);
    while (s->loop != NULL && s->loop != loop) {
        s++;
        CHECK(s < all->loops + all->helper_count);
    }
    if (s->loop == NULL) {
        s->loop = loop;
        s->handshakes = tls_handshakes_new(loop, s->helper, all->disk);
    }
    mutex_unlock(&all->lock);
    return s->handshakes;
}

/* On a SASL_SSL listener, SASL decides the principal. */
static void set_principal(struct tls_owner *o, struct stream *s)
{
    const char *user = tls_stream_user(s);

    if (CONTAINER_OF(o, struct tls_listener, owner)->protocol == SECURITY_SSL && user != NULL)
        conn_set_principal(conn_of_stream(s), str_from(user), STR_EMPTY);
}

/* A client of the controller listener gets its connection only after its first move. */
static void on_moved(struct tls_owner *o, struct stream *s)
{
    if (CONTAINER_OF(o, struct tls_listener, owner)->use == FOR_CONTROLLERS)
        set_principal(o, s);
}

static bool may_join(const struct tls_listener *l, const char *user, struct tls_failure *failure)
{
    if (config_tls_admits_peer(l->all->node->config, user))
        return true;
    failure->kind = "not a super user";
    (void)snprintf(failure->subject, sizeof failure->subject, "%s", user != NULL ? user : "");
    errmsg_set(&failure->why,
               "User:%s is not in super.users; without cluster.secret, only super users may join",
               failure->subject);
    return false;
}

static bool admit(struct tls_owner *o, struct stream *s, const char *user,
                  struct tls_failure *failure)
{
    const struct tls_listener *l = CONTAINER_OF(o, struct tls_listener, owner);

    if (l->use == FOR_CLIENTS)
        set_principal(o, s);
    /* If the peer may be a client, admits_node() decides after its first byte. */
    return l->use != FOR_CONTROLLERS ||
           config_client_access(l->all->node->config) != CLIENT_ACCESS_NONE ||
           may_join(l, user, failure);
}

static void report_failure(struct tls_listener *l, const char *peer, const char *host,
                           const char *dialed_host, const struct tls_failure *failure)
{
    struct node *n = l->all->node;
    char text[sizeof failure->subject + 80];

    atomic_fetch_add(&l->failures, 1);
    (void)snprintf(text, sizeof text, "%s %s %.30s", dialed_host != NULL ? "to" : "from", l->name,
                   failure->kind);
    if (offences_first(&n->offences, host, text))
        log_warn(n->logger, "tls",
                 "%s: closing the connection %s listener %s%s%s: %s (logged once per peer)", peer,
                 dialed_host != NULL ? "to" : "on", l->name, dialed_host != NULL ? " of " : "",
                 dialed_host != NULL ? dialed_host : "", failure->why.text);
    (void)snprintf(text, sizeof text, "User:%s", failure->subject);
    audit_record(n->audit, &(struct audit_event){
                               .kind = AUDIT_AUTHENTICATION_FAILED,
                               .principal = failure->subject[0] != '\0' ? str_from(text) : STR_NULL,
                               .address = host,
                               .listener = l->name,
                               .api = "TLS",
                               .detail = failure->why.text});
}

static void on_failure(struct tls_owner *o, const struct stream *s, const char *dialed_host,
                       const struct tls_failure *failure)
{
    report_failure(CONTAINER_OF(o, struct tls_listener, owner), stream_peer(s), stream_peer_host(s),
                   dialed_host, failure);
}

static bool admits_node(struct stream_layer *layer, struct stream *s)
{
    struct tls_listener *l = CONTAINER_OF(layer, struct tls_listener, layer);
    struct tls_failure failure = {0};

    if (may_join(l, tls_stream_user(s), &failure)) {
        tls_stream_mark_node(s);
        return true;
    }
    on_failure(&l->owner, s, NULL, &failure);
    return false;
}

/* ---- what others read ---- */

bool tls_listeners_state(struct tls_listeners *all, int index, struct tls_listener_state *out)
{
    if (all == NULL || index >= all->count)
        return false;

    struct tls_listener *l = &all->listeners[index];
    struct tls_context *c = tls_listener_context(l);

    *out = (struct tls_listener_state){
        l->name, tls_expiry_next_s(c, env_unix_ms(all->node->env) / 1000), l->reload_failed};
    tls_context_unref(c);
    return true;
}

static struct tls_listener *find_http(struct tls_listeners *all, const char *name)
{
    for (int i = 0; all != NULL && i < all->count; i++)
        if (tls_listener_serves_http(&all->listeners[i]) &&
            strcmp(all->listeners[i].name, name) == 0)
            return &all->listeners[i];
    return NULL;
}

struct tls_context *tls_listeners_http_context(struct tls_listeners *all, const char *name)
{
    struct tls_listener *l = find_http(all, name);

    return l != NULL ? tls_listener_context(l) : NULL;
}

void tls_listeners_http_failed(struct tls_listeners *all, const char *name, const char *host,
                               const struct tls_failure *failure)
{
    struct tls_listener *l = find_http(all, name);

    if (l != NULL)
        report_failure(l, host, host, NULL, failure);
}

struct tls_context *tls_listeners_context(struct tls_listeners *all,
                                          const struct listener_config *listener)
{
    for (int i = 0; all != NULL && i < all->count; i++)
        if (all->listeners[i].config == listener)
            return tls_listener_context(&all->listeners[i]);
    return NULL;
}

static void write_expiry(void *ctx, struct metric_lines *out)
{
    struct tls_listeners *all = ctx;

    for (struct tls_listener *l = all->listeners; l < all->listeners + all->count; l++) {
        struct tls_context *c = tls_listener_context(l);
        int64_t chain_s = tls_expiry_of_chain_s(c), trust_s = tls_expiry_of_trust_s(c);

        if (chain_s != 0)
            metric_line(out, (double)chain_s, "listener=\"%s\",store=\"key\"", l->name);
        if (trust_s != 0)
            metric_line(out, (double)trust_s, "listener=\"%s\",store=\"trust\"", l->name);
        tls_context_unref(c);
    }
}

static double read_count(void *ctx)
{
    return (double)atomic_load((_Atomic uint64_t *)ctx);
}

static double read_flag(void *ctx)
{
    return atomic_load((atomic_bool *)ctx);
}

static void register_metrics(struct tls_listeners *all, struct metrics *m)
{
    metrics_add_family(
        m, METRIC_GAUGE, "fluxmq_tls_certificate_expiry_timestamp_seconds",
        "When the first certificate of a listener's own chain, or of its trust store, expires.",
        write_expiry, all);
    for (struct tls_listener *l = all->listeners; l < all->listeners + all->count; l++) {
        char labels[96];

        (void)snprintf(labels, sizeof labels, "listener=\"%s\"", l->name);
        metrics_add_callback(m, METRIC_COUNTER, "fluxmq_tls_failures_total", labels,
                             "Connections that ended because TLS failed.", read_count,
                             (void *)&l->failures);
        metrics_add_callback(m, METRIC_GAUGE, "fluxmq_tls_kernel_connections", labels,
                             "Open connections whose responses the kernel encrypts.", read_count,
                             (void *)&l->owner.kernel_streams);
        metrics_add_callback(m, METRIC_COUNTER, "fluxmq_tls_reloads_total", labels,
                             "How often changed certificates were loaded.", read_count,
                             (void *)&l->reloads);
        metrics_add_callback(
            m, METRIC_GAUGE, "fluxmq_tls_reload_failed", labels,
            "1 while a listener refuses changed certificates and keeps its current ones.",
            read_flag, (void *)&l->reload_failed);
    }
}

/* ---- start and stop ---- */

static struct stream_layer *add(struct tls_listeners *all, const char *name, int protocol,
                                enum listener_use use, const struct listener_config *config)
{
    struct tls_listener *l = &all->listeners[all->count];

    if (!security_protocol_has_tls(protocol))
        return NULL;
    all->count++;
    l->layer.wrap = wrap;
    l->layer.admits_node = admits_node;
    l->layer.detach = tls_stream_detach;
    l->reserved_layer.wrap = wrap_reserved;
    l->owner = (struct tls_owner){
        .handshakes_of = handshakes_of,
        .admit = admit,
        .on_moved = on_moved,
        .on_failure = on_failure,
        .is_for_nodes = use == FOR_CLIENTS && connection_limits_spare(all->node->config, config),
        .accepts_plaintext =
            use == FOR_CONTROLLERS &&
            config_controller_plaintext(all->node->config) != CONTROLLER_PLAINTEXT_OFF};
    if (use == FOR_CLIENTS && config_tls_allows_kernel(all->node->config))
        l->owner.kernel_version_max = tls_kernel_probe();
    l->all = all;
    l->name = name;
    l->config = config;
    l->use = use;
    l->protocol = protocol;
    return &l->layer;
}

static void add_all(struct tls_listeners *all, struct node *n)
{
    const struct config *c = n->config;

    for (int i = 0; i < c->listener_count; i++) {
        const struct listener_config *l = &c->listeners[i];

        if (!l->controller)
            n->listener_layers[i] = add(all, l->name, l->security_protocol, FOR_CLIENTS, l);
        if (l->inter_broker)
            n->inter_broker_layer = n->listener_layers[i];
    }
    if (n->inter_broker_layer != NULL)
        n->reserved_layer =
            &CONTAINER_OF(n->inter_broker_layer, struct tls_listener, layer)->reserved_layer;
    n->controller_layer = add(all, config_controller_name(c), config_controller_protocol(c),
                              FOR_CONTROLLERS, config_controller_listener(c));
    if (config_metrics_uses_tls(c))
        (void)add(all, CONFIG_METRICS_LISTENER, SECURITY_SSL, FOR_METRICS, NULL);
    (void)add(all, CONFIG_REGISTRY_LISTENER, c->registry.security_protocol, FOR_REGISTRY, NULL);
}

static void on_disk_start(struct loop *loop, void *ctx)
{
    struct tls_listeners *all = ctx;

    loop_timer_init(&all->timer, loop, tls_stores_on_timer);
    loop_timer_set(&all->timer, env_now_ns(loop->env) + TLS_RELOAD_INTERVAL_NS);
}

static void on_stop(struct message *m)
{
    loop_timer_stop(&CONTAINER_OF(m, struct tls_listeners, stop)->timer);
}

static void log_kernel_use(const struct tls_listener *l)
{
    const struct node *n = l->all->node;
    const char *use = "does not use kernel TLS, because the kernel's module tls is not loaded";

    if (!config_tls_allows_kernel(n->config))
        use = "does not use kernel TLS, because tls.kernel.enable is false";
    else if (l->owner.kernel_version_max == TLS1_3_VERSION)
        use = "uses kernel TLS";
    else if (l->owner.kernel_version_max != 0)
        use = "uses kernel TLS only for TLS 1.2, because TLS 1.3 needs Linux 6.14 and OpenSSL 3.5";
    log_info(n->logger, "tls", "listener %s %s", l->name, use);
}

/* After an error the process ends, so nothing is undone. */
enum err tls_listeners_start(struct node *n, struct errmsg *why)
{
    struct tls_listeners *all = xcalloc(1, sizeof *all);

    all->node = n;
    add_all(all, n);
    if (all->count == 0) {
        free(all);
        return ERR_NONE;
    }
    n->tls = all;
    mutex_init(&all->lock, n->env);
    all->reload.run = tls_stores_on_reload;
    all->stop.run = on_stop;
    all->helper_count = n->config->workers + 1;
    all->loops = xcalloc((size_t)all->helper_count, sizeof *all->loops);

    enum err e = tls_saved_keys_load(&all->saved, n->env, n->config->metadata_log_dir, why);

    for (int i = 0; e == ERR_NONE && i < all->count; i++)
        e = tls_stores_load_at_start(&all->listeners[i], why);
    for (int i = 0; e == ERR_NONE && i < all->helper_count; i++)
        e = env_loop_new(n->env, "fluxmq-tls", NULL, NULL, &all->loops[i].helper, why);
    if (e != ERR_NONE)
        return e;
    for (int i = 0; i < all->count; i++)
        if (all->listeners[i].use == FOR_CLIENTS)
            log_kernel_use(&all->listeners[i]);
    register_metrics(all, n->metrics);
    return env_loop_new(n->env, "fluxmq-tls-disk", on_disk_start, all, &all->disk, why);
}

void tls_listeners_stop(struct tls_listeners *all)
{
    if (all == NULL)
        return;
    mutex_lock(&all->lock);
    all->stopping = true;
    mutex_unlock(&all->lock);
    loop_post(all->disk, &all->stop);
    env_loop_stop(all->disk);
    for (int i = 0; i < all->helper_count; i++)
        env_loop_stop(all->loops[i].helper);
}

void tls_listeners_free(struct tls_listeners *all)
{
    if (all == NULL)
        return;
    for (int i = 0; i < all->helper_count && all->loops[i].loop != NULL; i++)
        tls_handshakes_free(all->loops[i].handshakes);
    for (int i = 0; i < all->count; i++)
        tls_context_unref(all->listeners[i].context);
    tls_saved_keys_deinit(&all->saved);
    mutex_deinit(&all->lock);
    free(all->loops);
    free(all);
}
