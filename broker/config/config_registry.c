#include "broker/config/config_registry.h"

#include <strings.h>

#include "broker/config/config_authorizer.h"
#include "broker/config/config_console.h"
#include "broker/config/config_keys.h"
#include "broker/config/config_listener_keys.h"
#include "broker/config/config_sources.h"
#include "broker/config/config_tls.h"

#define LISTENER_KEY "schema.registry.listener"
#define PROTOCOL_KEY "schema.registry.security.protocol"
#define SASL_KEY     "schema.registry.sasl.listener.name"

bool config_registry_uses_tls(const struct config *c)
{
    return security_protocol_has_tls(c->registry.security_protocol);
}

bool config_registry_authenticates(const struct config *c)
{
    int protocol = c->registry.security_protocol;

    return security_protocol_has_sasl(protocol) ||
           (protocol == SECURITY_SSL &&
            str_eq_nocase(config_tls_client_auth(c, CONFIG_REGISTRY_LISTENER, true), "required"));
}

static bool is_any_address(const char *host)
{
    return host[0] == '\0' || strcmp(host, "0.0.0.0") == 0 || strcmp(host, "::") == 0;
}

static bool is_loopback(const char *host)
{
    return strcasecmp(host, "localhost") == 0 || strcmp(host, "::1") == 0 ||
           (strncmp(host, "127.", 4) == 0 && host[strspn(host, "0123456789.")] == '\0');
}

static bool clashes_with(const struct registry_config *r, const char *host, int port)
{
    return r->port != 0 && r->port == port &&
           (is_any_address(r->host) || is_any_address(host) || strcasecmp(r->host, host) == 0);
}

static enum err check_clashes(const struct config *c, struct errmsg *why)
{
    const struct registry_config *r = &c->registry;
    const char *other =
        clashes_with(r, c->metrics_host, c->metrics_port) ? "metrics.listener" : NULL;
    char place[512];

    (void)config_where(c, LISTENER_KEY, place);
    for (const struct listener_config *l = c->listeners; l < c->listeners + c->listener_count;
         l++) {
        if (clashes_with(r, l->host, l->port))
            other = l->name;
        if (strcasecmp(l->name, CONFIG_REGISTRY_LISTENER) == 0) {
            errmsg_set(why,
                       "%.300s: the schema registry's listener is named " CONFIG_REGISTRY_LISTENER
                       "; give the one in `listeners` another name",
                       place);
            return ERR_CONFIG;
        }
    }
    if (other == NULL)
        return ERR_NONE;
    errmsg_set(why,
               "%.300s: the schema registry and %s would bind the same port %d, expected "
               "different ones",
               place, other, r->port);
    return ERR_CONFIG;
}

static enum err resolve_protocol(struct config *c, struct errmsg *why)
{
    int protocol = security_protocol_find(config_static_text(c, PROTOCOL_KEY));
    struct errmsg reason = {""};
    char place[512];

    c->registry.security_protocol = MAX(protocol, (int)SECURITY_PLAINTEXT);
    if (c->controller_only)
        errmsg_set(&reason, "a controller cannot tell how the brokers authenticate their clients");
    for (const struct listener_config *l = c->listeners; l < c->listeners + c->listener_count; l++)
        if (!l->controller && l->security_protocol != SECURITY_PLAINTEXT)
            errmsg_set(&reason, "the listener %s uses %s", l->name,
                       security_protocol_name(l->security_protocol));
    if (protocol >= 0 || reason.text[0] == '\0')
        return ERR_NONE;
    errmsg_set(why,
               "%.180s: " PROTOCOL_KEY " must be set, because %.120s; choose SASL_SSL for HTTPS "
               "with logins, SSL, SASL_PLAINTEXT, or PLAINTEXT for HTTP without logins",
               config_where(c, LISTENER_KEY, place), reason.text);
    return ERR_CONFIG;
}

/* The inter-broker listener may know no users but the brokers, so another one comes first. */
static enum err resolve_sasl_listener(struct config *c, struct errmsg *why)
{
    struct str name = config_static_text(c, SASL_KEY);
    const struct listener_config *best = NULL;
    char place[512];

    for (const struct listener_config *l = c->listeners; l < c->listeners + c->listener_count; l++)
        if (!l->controller && security_protocol_has_sasl(l->security_protocol) &&
            !config_listener_has_only_kerberos(c, l) &&
            (name.len <= 0 || str_eq_nocase(name, l->name)) && (best == NULL || best->inter_broker))
            best = l;
    c->registry.sasl_listener = best;
    if (name.len <= 0)
        return ERR_NONE;
    (void)config_where(c, SASL_KEY, place);
    if (!security_protocol_has_sasl(c->registry.security_protocol))
        errmsg_set(why,
                   "%.300s: the schema registry would ask for no login; set " PROTOCOL_KEY
                   " to SASL_SSL",
                   place);
    else if (best == NULL)
        errmsg_set(why,
                   "%.300s: found %.*s, expected the name of one of this node's SASL listeners "
                   "that has a mechanism other than GSSAPI",
                   place, MIN(name.len, 64), name.ptr);
    else
        return ERR_NONE;
    return ERR_CONFIG;
}

static void warn_of_exposure(const struct config *c)
{
    const struct listener_config *l = c->listeners, *end = l + c->listener_count;
    char place[512];

    (void)config_where(c, PROTOCOL_KEY, place);
    if (c->registry.security_protocol == SECURITY_SASL_PLAINTEXT && !is_loopback(c->registry.host))
        config_warn(c->store, LOG_WARN,
                    "%s: clients of the schema registry send their passwords unencrypted, also "
                    "those of SCRAM users; use SASL_SSL",
                    place);
    while (l < end && (l->controller || !(security_protocol_has_sasl(l->security_protocol) ||
                                          config_listener_requires_certificate(c, l))))
        l++;
    if (l < end && !config_registry_authenticates(c))
        config_warn(c->store, LOG_WARN,
                    "%s: the listener %s authenticates its clients, but the schema registry does "
                    "not, so %s; use SASL_SSL",
                    place, l->name,
                    config_has_authorizer(c) ? "its clients have the rights of User:ANONYMOUS"
                                             : "every client may change and delete schemas");
}

enum err config_resolve_registry(struct config *c, struct errmsg *why)
{
    struct registry_config *r = &c->registry;
    struct str text = config_static_text(c, LISTENER_KEY);
    char place[512];

    if (text.len <= 0 || str_eq_nocase(text, "none"))
        return ERR_NONE;
    if (!config_parse_host_port(text, r->host, sizeof r->host, &r->port)) {
        errmsg_set(why, "%.300s: found %.*s, expected host:port, or none",
                   config_where(c, LISTENER_KEY, place), MIN(text.len, 100), text.ptr);
        return ERR_CONFIG;
    }
    r->is_on = true;
    if (check_clashes(c, why) != ERR_NONE || resolve_protocol(c, why) != ERR_NONE ||
        resolve_sasl_listener(c, why) != ERR_NONE)
        return ERR_CONFIG;
    warn_of_exposure(c);
    return ERR_NONE;
}
