#include "broker/config/config_tls.h"

#include "broker/config/config_authorizer.h"
#include "broker/config/config_keys.h"
#include "broker/config/config_listener_keys.h"
#include "broker/config/config_registry.h"

enum controller_plaintext config_controller_plaintext(const struct config *c)
{
    struct str mode = config_static_text(c, "controller.plaintext.mode");

    return str_eq_lit(mode, "accept")    ? CONTROLLER_PLAINTEXT_ACCEPT
           : str_eq_lit(mode, "connect") ? CONTROLLER_PLAINTEXT_CONNECT
                                         : CONTROLLER_PLAINTEXT_OFF;
}

bool config_metrics_uses_tls(const struct config *c)
{
    return c->metrics_port >= 0 &&
           str_eq_lit(config_static_text(c, "metrics.security.protocol"), "SSL");
}

bool config_tls_allows_kernel(const struct config *c)
{
    return str_eq_nocase(config_value(c, NULL, "tls.kernel.enable"), "true");
}

struct str config_tls_client_auth(const struct config *c, const char *listener, bool inherits)
{
    return inherits ? config_listener_value(c, NULL, listener, NULL, "ssl.client.auth")
                    : config_listener_own_value(c, NULL, listener, NULL, "ssl.client.auth");
}

static bool is_set_for(const struct config *c, const char *listener, const char *key)
{
    return config_listener_value(c, NULL, listener, NULL, key).len > 0;
}

bool config_tls_authenticates_peers(const struct config *c)
{
    const char *name = config_controller_name(c);

    /* Without a trust store, any public authority could vouch for a peer. */
    if (config_controller_protocol(c) != SECURITY_SSL ||
        config_controller_plaintext(c) != CONTROLLER_PLAINTEXT_OFF ||
        !(is_set_for(c, name, "ssl.truststore.location") ||
          is_set_for(c, name, "ssl.truststore.certificates")))
        return false;
    return config_controller_listener(c) == NULL ||
           str_eq_nocase(config_tls_client_auth(c, name, true), "required");
}

bool config_tls_admits_peer(const struct config *c, const char *user)
{
    return c->cluster_secret != NULL || c->allow_insecure_peers ||
           !config_tls_authenticates_peers(c) ||
           config_static_text(c, "authorizer.class.name").len <= 0 ||
           (user != NULL && config_is_super_user(c, user));
}

bool config_tls_key_is_dynamic(const struct config_key *k)
{
    return strncmp(k->name, "ssl.keystore.", 13) == 0 ||
           strncmp(k->name, "ssl.truststore.", 15) == 0 || strncmp(k->name, "ssl.key.", 8) == 0 ||
           strcmp(k->name, "ssl.certificate.location") == 0;
}

/* ---- loading ---- */

static bool has_key(const struct config *c, const char *listener, struct errmsg *why)
{
    if (is_set_for(c, listener, "ssl.keystore.location") ||
        is_set_for(c, listener, "ssl.keystore.key") || is_set_for(c, listener, "ssl.key.location"))
        return true;
    errmsg_set(why,
               "the listener %s uses TLS but has no private key; set ssl.keystore.location, or "
               "ssl.certificate.location and ssl.key.location (the flags --tls-cert and --tls-key)",
               listener);
    return false;
}

static void warn_of_client_auth(const struct config *c, const struct listener_config *l)
{
    char place[512];

    if (l->security_protocol == SECURITY_SASL_SSL &&
        str_is_null(config_tls_client_auth(c, l->name, false)) &&
        !str_eq_nocase(config_tls_client_auth(c, l->name, true), "none"))
        config_warn(
            c->store, LOG_WARN,
            "%s: does not apply to the SASL_SSL listener %s, as in Kafka; to ask its clients "
            "for certificates, set the key with that listener's prefix",
            config_where(c, "ssl.client.auth", place), l->name);
}

/* Kafka ignores its keys if no listener uses TLS. The flags are a request for TLS, though. */
static enum err check_without_tls(const struct config *c, struct errmsg *why)
{
    static const char *const flags[] = {"ssl.certificate.location", "ssl.key.location"};
    char place[512];

    for (size_t i = 0; i < ARRAY_COUNT(flags); i++) {
        if (config_static_text(c, flags[i]).len > 0) {
            errmsg_set(why, "%.300s: no listener uses TLS; add --enable-tls, or an SSL listener",
                       config_where(c, flags[i], place));
            return ERR_CONFIG;
        }
    }
    return ERR_NONE;
}

static enum err check_plaintext_mode(const struct config *c, struct errmsg *why)
{
    char place[512];

    if (config_controller_plaintext(c) == CONTROLLER_PLAINTEXT_OFF)
        return ERR_NONE;
    config_where(c, "controller.plaintext.mode", place);
    if (!security_protocol_has_tls(config_controller_protocol(c))) {
        errmsg_set(why,
                   "%.300s: the controller listener does not use TLS; map it to SSL in "
                   "listener.security.protocol.map",
                   place);
        return ERR_CONFIG;
    }
    config_warn(c->store, LOG_WARN,
                "%s: the controller listener still allows connections without TLS; remove the key "
                "when all nodes connect with TLS",
                place);
    return ERR_NONE;
}

enum err config_resolve_tls(const struct config *c, struct errmsg *why)
{
    bool any = config_metrics_uses_tls(c);

    if (any && !has_key(c, CONFIG_METRICS_LISTENER, why))
        return ERR_CONFIG;
    if (config_registry_uses_tls(c) && !has_key(c, CONFIG_REGISTRY_LISTENER, why))
        return ERR_CONFIG;
    any |= config_registry_uses_tls(c);
    any |= security_protocol_has_tls(config_controller_protocol(c));
    for (int i = 0; i < c->listener_count; i++) {
        const struct listener_config *l = &c->listeners[i];

        if (!security_protocol_has_tls(l->security_protocol))
            continue;
        if (!has_key(c, l->name, why))
            return ERR_CONFIG;
        warn_of_client_auth(c, l);
        any = true;
    }
    if (!any && check_without_tls(c, why) != ERR_NONE)
        return ERR_CONFIG;
    return check_plaintext_mode(c, why);
}
