/* broker/tls/tls_stores.c -- which stores each listener uses: at the start, once the node has the
 * metadata, and after a change. See tls_listeners.h. */
#include "broker/tls/tls_listeners_internal.h"

#include <stdlib.h>

#include "broker/config/config_keys.h"
#include "broker/config/config_listener_keys.h"
#include "broker/config/config_spellings.h"
#include "broker/config/config_tls.h"
#include "broker/tls/certificate.h"
#include "broker/tls/distinguished_name.h"
#include "broker/tls/tls_renewal.h"

/* Settings that were refused are tried again, because a certificate may have become valid. */
#define RETRY_NS UINT64_C(10000000000)

/* ---- settings ---- */

/* The configuration, with a change that has not been made yet on top of it. */
struct source {
    const struct tls_listener *listener;
    const struct image *image;
    const struct properties *saved; /* in place of an image, until the node has the metadata */
    const struct config_op *ops;
    int32_t op_count;
    bool omits_key_store;
};

static const struct config_key *key_for(const struct tls_listener *l, struct str name)
{
    struct str scope;
    const struct config_key *k = config_listener_key_find(name, &scope);

    return k != NULL && str_eq_nocase(scope, l->name) ? k : NULL;
}

static bool is_key_of(const struct tls_listener *l, struct str name, const char *key)
{
    const struct config_key *k = key_for(l, name);

    return k != NULL && strcmp(k->name, key) == 0;
}

static bool is_of_key_store(const char *key)
{
    return strncmp(key, "ssl.key", 7) == 0 || strcmp(key, "ssl.certificate.location") == 0;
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
    if (from->omits_key_store && is_of_key_store(key))
        return STR_NULL;
    for (int32_t i = 0; i < from->op_count; i++) {
        if (!is_key_of(l, from->ops[i].key, key))
            continue;
        if (from->ops[i].op != CONFIG_OP_DELETE)
            return config_trim(from->ops[i].value);
        image = NULL;
    }
    for (size_t i = 0; from->saved != NULL && i < from->saved->count; i++)
        if (is_key_of(l, str_from(from->saved->items[i].key), key))
            return str_from(from->saved->items[i].value);
    return config_listener_value(c, image, l->name, NULL, key);
}

static bool is_allowed(const struct tls_listener *l, const char *key)
{
    return str_eq_nocase(config_listener_value(l->all->node->config, NULL, l->name, NULL, key),
                         "true");
}

static const char *host_among_voters(const struct config *c)
{
    for (int i = 0; i < c->voter_count; i++)
        if (c->voters[i].node_id == c->node_id)
            return c->voters[i].host;
    return NULL;
}

/* The roles in which the listener uses its certificate. */
static struct tls_renewal roles_of(const struct tls_listener *l, const struct tls_context *current)
{
    const struct config *c = l->all->node->config;
    bool is_controller = l->use == FOR_CONTROLLERS;

    return (struct tls_renewal){.current = current,
                                .hosts = {l->config != NULL ? l->config->advertised_host : NULL,
                                          is_controller ? host_among_voters(c) : NULL},
                                .is_server = !is_controller || l->config != NULL,
                                .is_for_peers = tls_listener_is_for_peers(l),
                                .is_client =
                                    tls_listener_is_for_peers(l) &&
                                    (SSL_CTX_get_verify_mode(current->ssl) != SSL_VERIFY_NONE ||
                                     atomic_load(&current->was_asked)),
                                .quorum = is_controller ? c : NULL};
}

/* Returns a context that may replace the current one, or NULL. `s` has the settings of `from`. */
static struct tls_context *renew(struct tls_listener *l, const struct source *from,
                                 const struct tls_settings *s, struct errmsg *why)
{
    struct tls_context *current = tls_listener_context(l), *next = NULL;
    struct tls_renewal renewal = roles_of(l, current);
    bool by_kafkas_rules = from->ops != NULL;

    renewal.keeps_subject = by_kafkas_rules && !is_allowed(l, "ssl.allow.dn.changes");
    renewal.keeps_alternative_names = by_kafkas_rules && !is_allowed(l, "ssl.allow.san.changes");
    if (tls_context_new_with_key_of(s, from->omits_key_store ? current : NULL, &next, why) ==
        ERR_NONE) {
        renewal.next = next;
        if (!tls_renewal_is_safe(&renewal, why)) {
            tls_context_unref(next);
            next = NULL;
        }
    }
    tls_context_unref(current);
    return next;
}

static struct tls_context *read_and_renew(struct tls_listener *l, struct source from,
                                          struct errmsg *why)
{
    struct tls_settings s;

    tls_settings_init(&s, value_of, &from);

    struct tls_context *next =
        tls_settings_read_files(&s, why) == ERR_NONE ? renew(l, &from, &s, why) : NULL;

    tls_settings_deinit(&s);
    return next;
}

static bool check_change(struct tls_listener *l, const struct config_op *ops, int32_t count,
                         bool replace_all, struct errmsg *why)
{
    struct image *image = image_slot_acquire(&l->all->node->images);
    const struct source from = {
        .listener = l, .image = replace_all ? NULL : image, .ops = ops, .op_count = count};
    struct tls_context *next = read_and_renew(l, from, why);
    bool ok = next != NULL;

    tls_context_unref(next);
    image_unref(image);
    return ok;
}

/* Whether `a` and `b` give a key different values. */
static bool differ(struct source a, struct source b)
{
    for (enum tls_key key = 0; key < TLS_KEYS; key++) {
        struct str x = value_of(&a, tls_key_name(key)), y = value_of(&b, tls_key_name(key));

        if ((x.len > 0 || y.len > 0) && !str_eq(x, y))
            return true;
    }
    return false;
}

static bool has_dynamic_keys(struct source from)
{
    return differ(from, (struct source){.listener = from.listener});
}

enum err tls_listeners_check_change(struct tls_listeners *all, const struct config_op *ops,
                                    int32_t count, bool replace_all, struct errmsg *why)
{
    bool changed[TLS_LISTENERS_MAX] = {false};
    int listeners = all != NULL ? all->count : 0;
    struct errmsg reason;
    struct str scope;

    for (int32_t i = 0; i < count; i++) {
        const struct config_key *k = config_listener_key_find(ops[i].key, &scope);
        int found = 0;

        if (k == NULL || !config_tls_key_is_dynamic(k))
            continue; /* config_dynamic.h has the rules of the other keys */
        while (found < listeners && key_for(&all->listeners[found], ops[i].key) == NULL)
            found++;
        if (found < listeners) {
            changed[found] = true;
        } else if (ops[i].op != CONFIG_OP_DELETE) {
            errmsg_set(why, "This broker has no listener %.*s that uses TLS.", STR_ARG(scope));
            return ERR_INVALID_REQUEST;
        }
    }
    for (int i = 0; i < listeners; i++) {
        if (replace_all) { /* AlterConfigs removes the keys that it does not name */
            struct image *image = image_slot_acquire(&all->node->images);

            changed[i] |=
                has_dynamic_keys((struct source){.listener = &all->listeners[i], .image = image});
            image_unref(image);
        }
        if (changed[i] && !check_change(&all->listeners[i], ops, count, replace_all, &reason)) {
            errmsg_set(why, "Validation of dynamic config update of listener %s failed: %.400s",
                       all->listeners[i].name, reason.text);
            return ERR_INVALID_REQUEST;
        }
    }
    return ERR_NONE;
}

/* ---- the log ---- */

static void warn_of_expiry(struct tls_listener *l)
{
    const struct node *n = l->all->node;
    int64_t now_s = env_unix_ms(n->env) / 1000;

    if (now_s >= l->warn_at_s)
        l->warn_at_s = tls_expiry_warn(l->context, l->name, now_s, n->logger);
}

/* Older releases trusted the issuers in a PKCS12 store. */
static void warn_of_untrusted(const struct tls_listener *l)
{
    const struct tls_context *c = l->context;

    for (int i = 0; i < sk_X509_num(c->untrusted); i++) {
        if (certificate_is_in(sk_X509_value(c->untrusted, i), c->trusted))
            continue;

        char *subject = distinguished_name(X509_get_subject_name(sk_X509_value(c->untrusted, i)));

        log_warn(l->all->node->logger, "tls",
                 "listener %s does not trust \"%.256s\", because its trust store has that "
                 "certificate only in the chain of a key; to trust it, put it into a PEM trust "
                 "store, or add it with keytool -importcert",
                 l->name, subject);
        free(subject);
        return;
    }
}

static void report(struct tls_listener *l, const char *verb)
{
    const X509 *certificate = tls_context_certificate(l->context);
    char *subject =
        certificate != NULL ? distinguished_name(X509_get_subject_name(certificate)) : NULL;

    log_info(l->all->node->logger, "tls", "listener %s %s TLS with the certificate \"%s\"", l->name,
             verb, subject != NULL ? subject : "");
    free(subject);
    l->warn_at_s = 0;
    warn_of_expiry(l);
    warn_of_untrusted(l);
}

/* ---- reloading, on the disk loop ---- */

static void publish(struct tls_listener *l, struct tls_context *next)
{
    struct tls_context *old = l->context;

    if (l->trusts_nothing)
        tls_context_trust_nothing(next);
    if (old != NULL && atomic_load(&old->was_asked))
        atomic_store(&next->was_asked, true);
    mutex_lock(&l->all->lock);
    l->context = next;
    mutex_unlock(&l->all->lock);
    tls_context_unref(old);
}

static void replace(struct tls_listener *l, struct tls_context *next)
{
    if (tls_listener_is_for_peers(l) &&
        !tls_has_same_subject(tls_context_dialer(l->context), tls_context_dialer(next)))
        log_warn(l->all->node->logger, "tls",
                 "the new certificate of listener %s has another distinguished name; check that "
                 "super.users and the ACLs name it",
                 l->name);
    publish(l, next);
    atomic_fetch_add(&l->reloads, 1);
    report(l, "has reloaded its stores, and uses");
}

/* A key store that is refused must not keep a removed authority trusted. */
static void reload_trust_alone(struct tls_listener *l, struct source from)
{
    struct errmsg ignored;

    from.omits_key_store = true;

    struct tls_context *next = read_and_renew(l, from, &ignored);

    if (next != NULL &&
        !(tls_trusts_all_of(next, l->context) && tls_trusts_all_of(l->context, next)))
        replace(l, next);
    else
        tls_context_unref(next);
}

static void reload(struct tls_listener *l, struct source from)
{
    const struct node *n = l->all->node;
    uint8_t fingerprint[TLS_FINGERPRINT_BYTES];
    struct tls_settings s;
    struct errmsg why;

    tls_settings_init(&s, value_of, &from);

    bool is_read = tls_settings_read_files(&s, &why) == ERR_NONE;

    tls_settings_fingerprint(&s, fingerprint);

    bool is_new = memcmp(fingerprint, l->fingerprint, sizeof fingerprint) != 0;

    if (is_new || (l->reload_failed && env_now_ns(n->env) >= l->retry_ns)) {
        struct tls_context *next = is_read ? renew(l, &from, &s, &why) : NULL;

        memcpy(l->fingerprint, fingerprint, sizeof fingerprint);
        l->retry_ns = env_now_ns(n->env) + RETRY_NS;
        if (next == NULL && is_new)
            log_warn(n->logger, "tls", "listener %s keeps its current certificates: %s", l->name,
                     why.text);
        if (next != NULL)
            replace(l, next);
        else
            reload_trust_alone(l, from);
        l->reload_failed = next == NULL;
    }
    tls_settings_deinit(&s);
}

/* After a failure, the next comparison tries again. */
static void save_keys(struct tls_listeners *all, const struct image *image)
{
    int32_t node_id = all->node->config->node_id;
    struct errmsg why;

    if (tls_saved_keys_match(&all->saved, image, node_id))
        return;

    bool failed = tls_saved_keys_save(&all->saved, image, node_id, &why) != ERR_NONE;

    if (failed && !all->save_failed)
        log_error(all->node->logger, "tls",
                  "cannot save the dynamic TLS keys: %s; until that succeeds, a restart would "
                  "connect to the quorum with the stores of the configuration file",
                  why.text);
    all->save_failed = failed;
}

static struct source saved_source(const struct tls_listener *l)
{
    return (struct source){.listener = l, .saved = &l->all->saved.at_start};
}

void tls_stores_on_timer(struct loop_timer *timer)
{
    struct tls_listeners *all = CONTAINER_OF(timer, struct tls_listeners, timer);
    struct image *image = image_slot_acquire(&all->node->images);

    if (all->is_settled)
        save_keys(all, image);
    for (struct tls_listener *l = all->listeners; l < all->listeners + all->count; l++) {
        /* While the node catches up, its image is older than the saved keys (TT5). */
        reload(l,
               all->is_settled ? (struct source){.listener = l, .image = image} : saved_source(l));
        warn_of_expiry(l);
    }
    image_unref(image);
    loop_timer_set(timer, env_now_ns(all->node->env) + TLS_RELOAD_INTERVAL_NS);
}

void tls_stores_on_reload(struct message *m)
{
    struct tls_listeners *all = CONTAINER_OF(m, struct tls_listeners, reload);

    mutex_lock(&all->lock);
    all->reload_is_posted = false;
    mutex_unlock(&all->lock);
    tls_stores_on_timer(&all->timer);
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

struct awaited_reload {
    struct message message;
    struct tls_listeners *all;
    struct loop *loop;
    struct message *done;
};

static void on_awaited_reload(struct message *m)
{
    struct awaited_reload *a = CONTAINER_OF(m, struct awaited_reload, message);

    tls_stores_on_timer(&a->all->timer);
    loop_post(a->loop, a->done);
    free(a);
}

void tls_listeners_after_reload(struct tls_listeners *all, struct loop *loop, struct message *done)
{
    struct awaited_reload *a = xmalloc(sizeof *a);

    *a = (struct awaited_reload){
        .message.run = on_awaited_reload, .all = all, .loop = loop, .done = done};
    loop_post(all->disk, &a->message);
}

/* ---- the start ---- */

static void warn_of_trust(const struct tls_listener *l)
{
    struct logger *logger = l->all->node->logger;
    const char *reason = NULL;

    if (!l->context->has_trust_store && SSL_CTX_get_verify_mode(l->context->ssl) != SSL_VERIFY_NONE)
        log_warn(logger, "tls",
                 "listener %s has no trust store, so it accepts client certificates from every "
                 "authority that this machine trusts; set ssl.truststore.location",
                 l->name);
    if (tls_listener_is_for_peers(l) && tls_context_certificate(l->context) != NULL &&
        (!tls_is_trusted(l->context, l->context, &reason) ||
         !tls_is_trusted(tls_context_dialer(l->context), l->context, &reason)))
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

static void warn_of_fault(const struct tls_listener *l)
{
    const struct tls_renewal roles = roles_of(l, l->context);
    const char *fault = tls_renewal_fault(&roles, l->context);

    if (fault != NULL)
        log_warn(l->all->node->logger, "tls", "the certificate of listener %s %s", l->name, fault);
}

/* Loads the stores without comparing them with earlier ones. */
static enum err load(struct tls_listener *l, struct source from, struct errmsg *why)
{
    struct tls_context *next = NULL;
    struct tls_settings s;
    struct errmsg reason;

    tls_settings_init(&s, value_of, &from);

    enum err e = tls_settings_read_files(&s, &reason);

    if (e == ERR_NONE)
        e = tls_context_new(&s, &next, &reason);
    tls_settings_fingerprint(&s, l->fingerprint);
    tls_settings_deinit(&s);
    if (e != ERR_NONE) { /* TT6 */
        errmsg_set(why, "listener %s: %.330s%s", l->name, reason.text,
                   has_dynamic_keys(from)
                       ? "; dynamic configs of this broker override the "
                         "configuration file, so restore the stores that they name"
                       : "");
        return e;
    }
    publish(l, next);
    l->reload_failed = false;
    report(l, "uses");
    warn_of_trust(l);
    warn_of_host(l);
    warn_of_fault(l);
    return ERR_NONE;
}

enum err tls_stores_load_at_start(struct tls_listener *l, struct errmsg *why)
{
    struct source from = saved_source(l);
    struct str client_auth = value_of(&from, "ssl.client.auth");

    /* HTTP serves before the node has the metadata. When trust is unknown, it refuses. */
    l->trusts_nothing = tls_listener_serves_http(l) && l->all->saved.text == NULL &&
                        client_auth.len > 0 && !str_eq_nocase(client_auth, "none");
    return load(l, from, why);
}

/* Returns ERR_AGAIN if the listener may have let in a peer that it does not trust any more. */
static enum err settle(struct tls_listener *l, const struct image *image, struct errmsg *why)
{
    const struct source from = {.listener = l, .image = image};
    bool was_open =
        l->use == FOR_CONTROLLERS || (tls_listener_serves_http(l) && !l->trusts_nothing &&
                                      SSL_CTX_get_verify_mode(l->context->ssl) != SSL_VERIFY_NONE);

    if (!l->trusts_nothing && !differ(from, saved_source(l)))
        return ERR_NONE;
    l->trusts_nothing = false;

    struct tls_context *before = tls_listener_context(l);
    enum err e = load(l, from, why);

    if (e == ERR_NONE && was_open && !tls_trusts_all_of(l->context, before)) {
        log_warn(l->all->node->logger, "tls",
                 "the dynamic trust store of listener %s lacks an authority that the node has "
                 "trusted during its start; it starts again to close those connections",
                 l->name);
        e = ERR_AGAIN;
    }
    tls_context_unref(before);
    return e;
}

static void on_settled(struct message *m)
{
    struct tls_listeners *all = CONTAINER_OF(m, struct tls_listeners, settle);

    all->on_settled(all->on_settled_ctx, all->settle_err, all->settle_why.text);
}

static void on_settle(struct message *m)
{
    struct tls_listeners *all = CONTAINER_OF(m, struct tls_listeners, settle);
    struct image *image = image_slot_acquire(&all->node->images);
    enum err e = ERR_NONE;

    save_keys(all, image);
    config_spellings_warn(all->node->config, image, all->node->logger);
    for (int i = 0; e == ERR_NONE && i < all->count; i++)
        e = settle(&all->listeners[i], image, &all->settle_why);
    if (e == ERR_AGAIN && all->save_failed) { /* the next start would be the same */
        errmsg_set(&all->settle_why, "cannot start again without %.400s", all->saved.path);
        e = ERR_IO;
    }
    image_unref(image);
    all->is_settled = true;
    all->settle_err = e;
    m->run = on_settled;
    loop_post(all->node->meta_loop, m);
}

static void on_barrier(struct barrier_wait *w)
{
    struct tls_listeners *all = CONTAINER_OF(w, struct tls_listeners, barrier);

    all->settle.run = on_settle;
    if (w->err == ERR_NONE)
        loop_post(all->disk, &all->settle);
    else if (w->err != ERR_CLOSED) /* otherwise the quorum is ending the process */
        raft_node_barrier(all->node->raft, w);
}

/* A broker without a vote may have caught up with a voter that lags, hence the barrier. */
void tls_listeners_settle(struct tls_listeners *all,
                          void (*done)(void *ctx, enum err e, const char *why), void *ctx)
{
    all->on_settled = done;
    all->on_settled_ctx = ctx;
    all->barrier = (struct barrier_wait){.loop = all->node->meta_loop, .done = on_barrier};
    raft_node_barrier(all->node->raft, &all->barrier);
}
