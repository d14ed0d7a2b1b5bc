#include "broker/config/config_console.h"

#include "broker/config/config_keys.h"
#include "broker/config/config_listener_keys.h"

bool config_console_is_on(const struct config *c, bool is_loopback)
{
    struct str value = config_trim(config_value(c, NULL, "console.enable"));

    return str_eq_nocase(value, "true") || (is_loopback && str_eq_nocase(value, "auto"));
}

/* As in Kafka, only a listener's own ssl.client.auth applies to SASL_SSL. */
static struct str client_auth_of(const struct config *c, const struct listener_config *l)
{
    if (l->security_protocol == SECURITY_SASL_SSL)
        return config_listener_own_value(c, NULL, l->name, NULL, "ssl.client.auth");
    if (l->security_protocol == SECURITY_SSL)
        return config_listener_value(c, NULL, l->name, NULL, "ssl.client.auth");
    return STR_NULL;
}

bool config_listener_requires_certificate(const struct config *c, const struct listener_config *l)
{
    return str_eq_nocase(client_auth_of(c, l), "required");
}

bool config_listener_has_only_kerberos(const struct config *c, const struct listener_config *l)
{
    return security_protocol_has_sasl(l->security_protocol) &&
           str_eq_lit(config_trim(
                          config_listener_value(c, NULL, l->name, NULL, "sasl.enabled.mechanisms")),
                      "GSSAPI");
}

/* The console takes the first listener with the highest rank. */
static int rank_of(const struct config *c, const struct listener_config *l)
{
    enum {
        OPEN,
        OPEN_INTER_BROKER,
        CERTIFICATE_OPTIONAL,
        CERTIFICATE,
        KERBEROS,
        SASL_INTER_BROKER,
        SASL
    };

    if (config_listener_requires_certificate(c, l))
        return CERTIFICATE;
    if (config_listener_has_only_kerberos(c, l))
        return KERBEROS;
    /* The inter-broker listener may know no users but the brokers. */
    if (security_protocol_has_sasl(l->security_protocol))
        return l->inter_broker ? SASL_INTER_BROKER : SASL;
    if (str_eq_nocase(client_auth_of(c, l), "requested"))
        return CERTIFICATE_OPTIONAL;
    /* Only the inter-broker addresses are sure to be reachable from a node. */
    return l->inter_broker ? OPEN_INTER_BROKER : OPEN;
}

const struct listener_config *config_console_listener(const struct config *c)
{
    struct str name = config_trim(config_value(c, NULL, "console.listener.name"));
    const struct listener_config *best = NULL;

    for (int i = 0; i < c->listener_count; i++) {
        const struct listener_config *l = &c->listeners[i];

        if (l->controller || (name.len > 0 && !str_eq_nocase(name, l->name)))
            continue;
        if (best == NULL || rank_of(c, l) > rank_of(c, best))
            best = l;
    }
    return best;
}

enum err config_check_console(const struct config *c, struct errmsg *why)
{
    struct str name = config_trim(config_value(c, NULL, "console.listener.name"));

    if (name.len <= 0 || c->controller_only || config_console_listener(c) != NULL)
        return ERR_NONE;
    errmsg_set(why,
               "console.listener.name: found %.*s, expected the name of one of this node's "
               "listeners for clients",
               MIN(name.len, 64), name.ptr);
    return ERR_CONFIG;
}
