#include "broker/tls/tls_listeners.h"

#include <stdio.h>
#include <stdlib.h>
#include <strings.h>

#include "broker/config/config_keys.h"
#include "broker/config/config_listener_keys.h"
#include "broker/config/config_tls.h"
#include "broker/network/conn.h"
#include "broker/security/audit.h"
#include "broker/tls/distinguished_name.h"
#include "broker/tls/tls_renewal.h"
#include "broker/tls/tls_stream.h"
#include "protocol/base/stream_layer.h"

/* Settings that were refused are tried again, because a certificate may have become valid. */
#define RETRY_NS UINT64_C(10000000000)
#define DAY_S    86400

enum listener_use { FOR_CLIENTS, FOR_CONTROLLERS, FOR_METRICS };

struct tls_listener {
    struct stream_layer layer;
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
    int64_t warned_s;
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
    int helper_count;
    /* The workers and the meta thread, in the order of their first stream. */
    struct served_loop {
        struct loop *loop, *helper;
        struct tls_handshakes *handshakes;
    } * loops;
};

static struct tls_context *context_of(struct tls_listener *l)
{
    mutex_lock(&l->all->lock);

    struct tls_context *c = tls_context_ref(l->context);

    mutex_unlock(&l->all->lock);
    return c;
}

static bool is_for_peers(const struct tls_listener *l)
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
    return tls_stream_new(&l->owner, context_of(l), s, dialed_host);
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

static bool admit(struct tls_owner *o, struct stream *s, const char *user,
                  struct tls_failure *failure)
{
    const struct tls_listener *l = CONTAINER_OF(o, struct tls_listener, owner);

    /* On a SASL_SSL listener, SASL decides the principal. */
    if (l->use == FOR_CLIENTS && l->protocol == SECURITY_SSL && user != NULL)
        conn_set_principal(conn_of_stream(s), str_from(user));
    if (l->use != FOR_CONTROLLERS || config_tls_admits_peer(l->all->node->config, user))
        return true;
    failure->kind = "not a super user";
    (void)snprintf(failure->subject, sizeof failure->subject, "%s", user != NULL ? user : "");
    errmsg_set(&failure->why,
               "User:%s is not in super.users; without cluster.secret, only super users may join",
               failure->subject);
    return false;
}

static void on_failure(struct tls_owner *o, const struct stream *s, const char *dialed_host,
                       const struct tls_failure *failure)
{
    struct tls_listener *l = CONTAINER_OF(o, struct tls_listener, owner);
    struct node *n = l->all->node;
    char text[sizeof failure->subject + 80];

    atomic_fetch_add(&l->failures, 1);
    (void)snprintf(text, sizeof text, "%s %s %.30s", dialed_host != NULL ? "to" : "from", l->name,
                   failure->kind);
    if (offences_first(&n->offences, stream_peer_host(s), text))
        log_warn(n->logger, "tls",
                 "%s: closing the connection %s listener %s%s%s: %s (logged once per peer)",
                 stream_peer(s), dialed_host != NULL ? "to" : "on", l->name,
                 dialed_host != NULL ? " of " : "", dialed_host != NULL ? dialed_host : "",
                 failure->why.text);
    (void)snprintf(text, sizeof text, "User:%s", failure->subject);
    audit_record(n->audit, &(struct audit_event){
                               .kind = AUDIT_AUTHENTICATION_FAILED,
                               .principal = failure->subject[0] != '\0' ? str_from(text) : STR_NULL,
                               .address = stream_peer_host(s),
                               .listener = l->name,
                               .api = "TLS",
                               .detail = failure->why.text});
}

/* ---- settings ---- */

/* The configuration, with a change that has not been made yet on top of it. */
struct source {
    const struct tls_listener *listener;
    const struct image *image;
    const struct config_op *ops;
    int32_t op_count;
};

static const struct config_key *key_for(const struct tls_listener *l, struct str name)
{
    struct str scope;
    const struct config_key *k = config_listener_key_find(name, &scope);

    return k != NULL && str_eq_nocase(scope, l->name) ? k : NULL;
}

static struct str value_of(void *ctx, const char *key)
{
    const struct source *from = ctx;
    const struct tls_listener *l = from->listener;
    const struct config *c = l->all->node->config;
    const struct image *image = from->image;

    if (strcmp(key, "ssl.client.auth") == 0)
        return config_tls_client_auth(c, l->name,
                                      l->use != FOR_METRICS && l->protocol == SECURITY_SSL);
    for (int32_t i = 0; i < from->op_count; i++) {
        const struct config_key *k = key_for(l, from->ops[i].key);

        if (k == NULL || strcmp(k->name, key) != 0)
            continue;
        if (from->ops[i].op != CONFIG_OP_DELETE)
            return config_trim(from->ops[i].value);
        image = NULL;
    }
    return config_listener_value(c, image, l->name, NULL, key);
}

static bool is_allowed(const struct tls_listener *l, const char *key)
{
    return str_eq_nocase(config_listener_value(l->all->node->config, NULL, l->name, NULL, key),
                         "true");
}

/* Returns a context that may replace the current one, or NULL. */
static struct tls_context *renew(struct tls_listener *l, const struct tls_settings *s,
                                 bool by_kafkas_rules, struct errmsg *why)
{
    struct tls_context *next = NULL;

    if (tls_context_new(s, &next, why) != ERR_NONE)
        return NULL;

    struct tls_context *current = context_of(l);
    const struct tls_renewal renewal = {
        .current = current,
        .next = next,
        .host = l->config != NULL ? l->config->advertised_host : NULL,
        .is_for_peers = is_for_peers(l),
        .keeps_subject = by_kafkas_rules && !is_allowed(l, "ssl.allow.dn.changes"),
        .keeps_alternative_names = by_kafkas_rules && !is_allowed(l, "ssl.allow.san.changes")};

    if (!tls_renewal_is_safe(&renewal, why)) {
        tls_context_unref(next);
        next = NULL;
    }
    tls_context_unref(current);
    return next;
}

static bool check_change(struct tls_listener *l, const struct config_op *ops, int32_t count,
                         bool replace_all, struct errmsg *why)
{
    struct image *image = image_slot_acquire(&l->all->node->images);
    struct source from = {l, replace_all ? NULL : image, ops, count};
    struct tls_settings s;

    tls_settings_init(&s, value_of, &from);
    image_unref(image);

    struct tls_context *next =
        tls_settings_read_files(&s, why) == ERR_NONE ? renew(l, &s, true, why) : NULL;
    bool ok = next != NULL;

    tls_context_unref(next);
    tls_settings_deinit(&s);
    return ok;
}

enum err tls_listeners_check_change(struct tls_listeners *all, const struct config_op *ops,
                                    int32_t count, bool replace_all, struct errmsg *why)
{
    bool changed[TLS_LISTENERS_MAX] = {false};
    int listeners = all != NULL ? all->count : 0;
    struct errmsg reason;
    struct str scope;

    for (int32_t i = 0; i < count; i++) {
        int found = 0;

        while (found < listeners && key_for(&all->listeners[found], ops[i].key) == NULL)
            found++;
        if (found < listeners) {
            changed[found] = true;
        } else if (ops[i].op != CONFIG_OP_DELETE &&
                   config_listener_key_find(ops[i].key, &scope) != NULL) {
            errmsg_set(why, "This broker has no listener %.*s that uses TLS.", STR_ARG(scope));
            return ERR_INVALID_REQUEST;
        }
    }
    for (int i = 0; i < listeners; i++) {
        if (changed[i] && !check_change(&all->listeners[i], ops, count, replace_all, &reason)) {
            errmsg_set(why, "Validation of dynamic config update of listener %s failed: %.400s",
                       all->listeners[i].name, reason.text);
            return ERR_INVALID_REQUEST;
        }
    }
    return ERR_NONE;
}

/* ---- expiry ---- */

static int64_t expires_s(const struct tls_context *c)
{
    if (c->chain_expires_s == 0 || c->trust_expires_s == 0)
        return MAX(c->chain_expires_s, c->trust_expires_s);
    return MIN(c->chain_expires_s, c->trust_expires_s);
}

static void warn_of_expiry(struct tls_listener *l)
{
    const struct node *n = l->all->node;
    int64_t now_s = env_unix_ms(n->env) / 1000, end_s = expires_s(l->context);
    const char *what = end_s == l->context->chain_expires_s ? "certificate" : "trust store";

    if (end_s == 0 || end_s - now_s > TLS_EXPIRY_WARNING_S ||
        (now_s - l->warned_s < DAY_S && (now_s < end_s || l->warned_s >= end_s)))
        return;
    l->warned_s = now_s;
    if (now_s >= end_s)
        log_error(n->logger, "tls", "the %s of listener %s has expired; replace its file", what,
                  l->name);
    else
        log_warn(n->logger, "tls", "the %s of listener %s expires in %.1f days; replace its file",
                 what, l->name, (double)(end_s - now_s) / DAY_S);
}

static void report(struct tls_listener *l, const char *verb)
{
    const X509 *certificate = tls_context_certificate(l->context);
    char *subject =
        certificate != NULL ? distinguished_name(X509_get_subject_name(certificate)) : NULL;

    log_info(l->all->node->logger, "tls", "listener %s %s TLS with the certificate \"%s\"", l->name,
             verb, subject != NULL ? subject : "");
    free(subject);
    l->warned_s = 0;
    warn_of_expiry(l);
}

/* ---- reloading, on the disk loop ---- */

static void replace(struct tls_listener *l, struct tls_context *next)
{
    struct tls_context *old = l->context;

    if (is_for_peers(l) && !tls_has_same_subject(old, next))
        log_warn(l->all->node->logger, "tls",
                 "the new certificate of listener %s has another distinguished name; check that "
                 "super.users and the ACLs name it",
                 l->name);
    mutex_lock(&l->all->lock);
    l->context = next;
    mutex_unlock(&l->all->lock);
    tls_context_unref(old);
    atomic_fetch_add(&l->reloads, 1);
    report(l, "has reloaded its stores, and uses");
}

static void reload(struct tls_listener *l, const struct image *image)
{
    const struct node *n = l->all->node;
    uint8_t fingerprint[TLS_FINGERPRINT_BYTES];
    struct tls_settings s;
    struct errmsg why;

    tls_settings_init(&s, value_of, &(struct source){.listener = l, .image = image});

    bool is_read = tls_settings_read_files(&s, &why) == ERR_NONE;

    tls_settings_fingerprint(&s, fingerprint);

    bool is_new = memcmp(fingerprint, l->fingerprint, sizeof fingerprint) != 0;

    if (is_new || (l->reload_failed && env_now_ns(n->env) >= l->retry_ns)) {
        struct tls_context *next = is_read ? renew(l, &s, false, &why) : NULL;

        memcpy(l->fingerprint, fingerprint, sizeof fingerprint);
        l->retry_ns = env_now_ns(n->env) + RETRY_NS;
        if (next != NULL)
            replace(l, next);
        else if (is_new)
            log_warn(n->logger, "tls", "listener %s keeps its current certificates: %s", l->name,
                     why.text);
        l->reload_failed = next == NULL;
    }
    tls_settings_deinit(&s);
}

static void on_timer(struct loop_timer *timer)
{
    struct tls_listeners *all = CONTAINER_OF(timer, struct tls_listeners, timer);
    struct image *image = image_slot_acquire(&all->node->images);

    for (int i = 0; i < all->count; i++) {
        reload(&all->listeners[i], image);
        warn_of_expiry(&all->listeners[i]);
    }
    image_unref(image);
    loop_timer_set(timer, env_now_ns(all->node->env) + TLS_RELOAD_INTERVAL_NS);
}

static void on_reload(struct message *m)
{
    struct tls_listeners *all = CONTAINER_OF(m, struct tls_listeners, reload);

    mutex_lock(&all->lock);
    all->reload_is_posted = false;
    mutex_unlock(&all->lock);
    on_timer(&all->timer);
}

void tls_listeners_reload(struct tls_listeners *all)
{
    if (all == NULL)
        return;
    mutex_lock(&all->lock);
    if (!all->reload_is_posted && !all->stopping)
        loop_post(all->disk, &all->reload);
    all->reload_is_posted = true;
    mutex_unlock(&all->lock);
}

/* ---- what others read ---- */

bool tls_listeners_state(struct tls_listeners *all, int index, struct tls_listener_state *out)
{
    if (all == NULL || index >= all->count)
        return false;

    struct tls_listener *l = &all->listeners[index];
    struct tls_context *c = context_of(l);

    *out = (struct tls_listener_state){l->name, expires_s(c), l->reload_failed};
    tls_context_unref(c);
    return true;
}

struct tls_context *tls_listeners_metrics_context(struct tls_listeners *all)
{
    struct tls_listener *last = all != NULL ? &all->listeners[all->count - 1] : NULL;

    return last != NULL && last->use == FOR_METRICS ? context_of(last) : NULL;
}

struct tls_context *tls_listeners_context(struct tls_listeners *all,
                                          const struct listener_config *listener)
{
    for (int i = 0; all != NULL && i < all->count; i++)
        if (all->listeners[i].config == listener)
            return context_of(&all->listeners[i]);
    return NULL;
}

static void write_expiry(void *ctx, struct metric_lines *out)
{
    struct tls_listeners *all = ctx;

    for (struct tls_listener *l = all->listeners; l < all->listeners + all->count; l++) {
        struct tls_context *c = context_of(l);

        if (c->chain_expires_s != 0)
            metric_line(out, (double)c->chain_expires_s, "listener=\"%s\",store=\"key\"", l->name);
        if (c->trust_expires_s != 0)
            metric_line(out, (double)c->trust_expires_s, "listener=\"%s\",store=\"trust\"",
                        l->name);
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
        "When the first certificate of a listener's own chain expires, or the last of "
        "its trust store.",
        write_expiry, all);
    for (struct tls_listener *l = all->listeners; l < all->listeners + all->count; l++) {
        char labels[96];

        (void)snprintf(labels, sizeof labels, "listener=\"%s\"", l->name);
        metrics_add_callback(m, METRIC_COUNTER, "fluxmq_tls_failures_total", labels,
                             "Connections that ended because TLS failed.", read_count,
                             (void *)&l->failures);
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
    l->owner = (struct tls_owner){
        .handshakes_of = handshakes_of,
        .admit = admit,
        .on_failure = on_failure,
        .is_for_nodes = use == FOR_CLIENTS && connection_limits_spare(all->node->config, config),
        .accepts_plaintext =
            use == FOR_CONTROLLERS &&
            config_controller_plaintext(all->node->config) != CONTROLLER_PLAINTEXT_OFF};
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
    n->controller_layer = add(all, config_controller_name(c), config_controller_protocol(c),
                              FOR_CONTROLLERS, config_controller_listener(c));
    if (config_metrics_uses_tls(c))
        (void)add(all, CONFIG_METRICS_LISTENER, SECURITY_SSL, FOR_METRICS, NULL);
}

static void warn_of_trust(const struct tls_listener *l)
{
    struct logger *logger = l->all->node->logger;
    const char *reason = NULL;

    if (!l->context->has_trust_store && SSL_CTX_get_verify_mode(l->context->ssl) != SSL_VERIFY_NONE)
        log_warn(logger, "tls",
                 "listener %s has no trust store, so it accepts client certificates from every "
                 "authority that this machine trusts; set ssl.truststore.location",
                 l->name);
    if (is_for_peers(l) && tls_context_certificate(l->context) != NULL &&
        !tls_is_trusted(l->context, l->context, &reason))
        log_warn(logger, "tls",
                 "the trust store of listener %s does not accept this node's own certificate (%s), "
                 "so other nodes may refuse it too",
                 l->name, reason);
}

static void warn_of_host(const struct tls_listener *l)
{
    if (l->config != NULL && !l->config->controller &&
        tls_context_certificate(l->context) != NULL &&
        !tls_is_for_host(l->context, l->config->advertised_host))
        log_warn(l->all->node->logger, "tls",
                 "the certificate of listener %s does not name its advertised host %s, so clients "
                 "and nodes that verify host names will refuse it; add the host to its subject "
                 "alternative names, or change advertised.listeners",
                 l->name, l->config->advertised_host);
}

static enum err load(struct tls_listener *l, struct errmsg *why)
{
    struct tls_settings s;
    struct errmsg reason;

    tls_settings_init(&s, value_of, &(struct source){.listener = l});

    enum err e = tls_settings_read_files(&s, &reason);

    if (e == ERR_NONE)
        e = tls_context_new(&s, &l->context, &reason);
    tls_settings_fingerprint(&s, l->fingerprint);
    tls_settings_deinit(&s);
    if (e != ERR_NONE) {
        errmsg_set(why, "listener %s: %.430s", l->name, reason.text);
        return e;
    }
    report(l, "uses");
    warn_of_trust(l);
    warn_of_host(l);
    return ERR_NONE;
}

static void on_disk_start(struct loop *loop, void *ctx)
{
    struct tls_listeners *all = ctx;

    loop_timer_init(&all->timer, loop, on_timer);
    loop_timer_set(&all->timer, env_now_ns(loop->env) + TLS_RELOAD_INTERVAL_NS);
}

static void on_stop(struct message *m)
{
    loop_timer_stop(&CONTAINER_OF(m, struct tls_listeners, stop)->timer);
}

/* After an error the process ends, so nothing is undone. */
enum err tls_listeners_start(struct node *n, struct errmsg *why)
{
    struct tls_listeners *all = xcalloc(1, sizeof *all);
    enum err e = ERR_NONE;

    all->node = n;
    add_all(all, n);
    if (all->count == 0) {
        free(all);
        return ERR_NONE;
    }
    n->tls = all;
    mutex_init(&all->lock, n->env);
    all->reload.run = on_reload;
    all->stop.run = on_stop;
    all->helper_count = n->config->workers + 1;
    all->loops = xcalloc((size_t)all->helper_count, sizeof *all->loops);
    for (int i = 0; e == ERR_NONE && i < all->count; i++)
        e = load(&all->listeners[i], why);
    for (int i = 0; e == ERR_NONE && i < all->helper_count; i++)
        e = env_loop_new(n->env, "fluxmq-tls", NULL, NULL, &all->loops[i].helper, why);
    if (e != ERR_NONE)
        return e;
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
    mutex_deinit(&all->lock);
    free(all->loops);
    free(all);
}
