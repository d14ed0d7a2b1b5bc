#include "broker/security/sasl_service.h"

#include <stdio.h>
#include <stdlib.h>

#include "broker/security/kerberos_acceptor.h"
#include "broker/security/key_source.h"
#include "broker/security/sasl_login.h"

#define KAFKA "kafka_server_socket_server_metrics_"

static const struct {
    const char *name, *help;
} event_metrics[SASL_EVENT_COUNT] = {
    [SASL_AUTHENTICATED] = {KAFKA "successful_authentication_total",
                            "Connections that have authenticated"},
    [SASL_AUTHENTICATED_WITHOUT_REAUTH] = {KAFKA "successful_authentication_no_reauth_total",
                                           "Authenticated clients that cannot re-authenticate"},
    [SASL_AUTHENTICATION_FAILED] = {KAFKA "failed_authentication_total",
                                    "Connections whose authentication failed"},
    [SASL_REAUTHENTICATED] = {KAFKA "successful_reauthentication_total",
                              "Successful re-authentications"},
    [SASL_REAUTHENTICATION_FAILED] = {KAFKA "failed_reauthentication_total",
                                      "Failed re-authentications"},
    [SASL_SESSION_EXPIRED] = {KAFKA "expired_connections_killed_count",
                              "Connections closed because their SASL session had expired"},
};

static double read_key_count(void *ctx)
{
    struct jwt_keys *keys = key_source_acquire(ctx);
    int count = keys != NULL ? jwt_keys_count(keys) : 0;

    jwt_keys_unref(keys);
    return count;
}

static double read_fetch_failures(void *ctx)
{
    const struct key_source *s = ctx;

    return (double)refresher_failures(s->refresher);
}

static void register_metrics(struct metrics *m, const char *name, struct sasl_listener *l)
{
    char escaped[2 * METRIC_LABEL_MAX + 1], label[sizeof escaped + sizeof "listener=\"\""];

    (void)snprintf(label, sizeof label, "listener=\"%s\"", metric_label(str_from(name), escaped));
    for (int e = 0; e < SASL_EVENT_COUNT; e++)
        metrics_add(m, METRIC_COUNTER, event_metrics[e].name, label, event_metrics[e].help,
                    &l->events[e]);
    if (l->keys == NULL)
        return;
    metrics_add_callback(m, METRIC_GAUGE, "fluxmq_oauth_keys", label,
                         "Keys that verify OAuth tokens; with 0, no token is accepted",
                         read_key_count, l->keys);
    metrics_add_callback(m, METRIC_COUNTER, "fluxmq_oauth_key_fetch_failures_total", label,
                         "Failed attempts to fetch the keys that verify OAuth tokens",
                         read_fetch_failures, l->keys);
}

static enum err start_kerberos(struct node *n, int index, struct errmsg *why)
{
    const struct listener_config *l = &n->config->listeners[index];
    const struct kerberos_acceptor *sibling = NULL;
    struct errmsg reason;

    for (int i = 0; i < index && sibling == NULL; i++)
        sibling = n->sasl[i].kerberos;
    if (kerberos_acceptor_new(&l->sasl->kerberos, sibling, &n->sasl[index].kerberos, &reason) ==
        ERR_NONE)
        return ERR_NONE;
    errmsg_set(why, "listener %.64s: %.430s", l->name, reason.text);
    return ERR_CONFIG;
}

enum err sasl_service_new(struct node *n, oauth_transport *transport, struct errmsg *why)
{
    const struct config *c = n->config;

    for (int i = 0; i < c->listener_count; i++) {
        const struct sasl_server_settings *s = c->listeners[i].sasl;

        if (s == NULL)
            continue;
        if (n->sasl == NULL)
            n->sasl = xcalloc((size_t)c->listener_count, sizeof *n->sasl);
        if (s->enabled[SASL_OAUTHBEARER] &&
            key_source_new(n->env, n->logger, transport, s, &n->sasl[i].keys, why) != ERR_NONE)
            return ERR_CONFIG;
        if (s->enabled[SASL_GSSAPI] && start_kerberos(n, i, why) != ERR_NONE)
            return ERR_CONFIG;
        register_metrics(n->metrics, c->listeners[i].name, &n->sasl[i]);
    }
    if (c->inter_broker_login == NULL)
        return ERR_NONE;
    return sasl_login_new(n->env, n->logger, transport, c->inter_broker_login, &n->sasl_login, why);
}

void sasl_service_free(struct node *n)
{
    sasl_login_free(n->sasl_login);
    for (int i = 0; n->sasl != NULL && i < n->config->listener_count; i++) {
        key_source_free(n->sasl[i].keys);
        kerberos_acceptor_free(n->sasl[i].kerberos);
    }
    free(n->sasl);
}

struct sasl_listener *sasl_service_listener(const struct node *n, const struct listener_config *l)
{
    return &n->sasl[l - n->config->listeners];
}

/* All workers count here, so counter_add(), which is for one writer, would lose counts. */
void sasl_listener_count(struct sasl_listener *l, enum sasl_event event)
{
    atomic_fetch_add_explicit(&l->events[event].value, 1, memory_order_relaxed);
}
