/* broker/config/config_listeners.c -- listeners, advertised listeners and voters, as people
 * configure them.
 *
 * [H38] A listener is NAME://host:port: the name in any case, IPv6 in brackets, an empty host for
 * all addresses, port 0 for any free one. Its protocol is what listener.security.protocol.map says
 * of the name; without a map a name that is a protocol means itself, and the controller's names
 * mean PLAINTEXT.
 *
 * [H27] A node is told of the quorum by controller.quorum.voters, or by
 * controller.quorum.bootstrap.servers alone, or not at all. Only voters that the list names form a
 * cluster; where nothing but the node itself is named it is one of one voter. Any other node joins.
 */
#include "broker/config/config_keys.h"

#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <strings.h>

#include "broker/config/config_listener_keys.h"
#include "broker/config/config_tls.h"

static enum err bad(const struct config *c, const char *key, struct errmsg *why, const char *fmt,
                    ...) __attribute__((format(printf, 4, 5)));

/* "file:line: key: " and the rest. */
static enum err bad(const struct config *c, const char *key, struct errmsg *why, const char *fmt,
                    ...)
{
    char where[512], rest[512];
    va_list args;

    va_start(args, fmt);
    vsnprintf(rest, sizeof rest, fmt, args);
    va_end(args);
    errmsg_set(why, "%s: %s", config_where(c, key, where), rest);
    return ERR_CONFIG;
}

static bool copy_upper(char *out, size_t size, struct str s)
{
    if (s.len <= 0 || (size_t)s.len >= size)
        return false;
    for (int32_t i = 0; i < s.len; i++) {
        char ch = s.ptr[i];

        if (!((ch >= 'a' && ch <= 'z') || (ch >= 'A' && ch <= 'Z') || (ch >= '0' && ch <= '9') ||
              ch == '_' || ch == '-' || ch == '.'))
            return false;
        out[i] = ch >= 'a' && ch <= 'z' ? (char)(ch - 32) : ch;
    }
    out[s.len] = '\0';
    return true;
}

/* NAME://host:port */
static bool parse_endpoint(struct str text, char name[64], char host[256], int *port)
{
    const char *mark = text.len > 0 ? memmem(text.ptr, (size_t)text.len, "://", 3) : NULL;

    if (mark == NULL)
        return false;

    int32_t name_size = (int32_t)(mark - text.ptr);

    return copy_upper(name, 64, (struct str){text.ptr, name_size}) &&
           config_parse_host_port((struct str){mark + 3, text.len - name_size - 3}, host, 256,
                                  port);
}

static bool is_any_address(const char *host)
{
    return strcmp(host, "0.0.0.0") == 0 || strcmp(host, "::") == 0 ||
           strcmp(host, "0:0:0:0:0:0:0:0") == 0;
}

static bool is_loopback(const char *host)
{
    return strcasecmp(host, "localhost") == 0 || strncmp(host, "127.", 4) == 0 ||
           strcmp(host, "::1") == 0;
}

static bool list_has(struct str list, const char *name)
{
    struct str item;

    while (config_list_next(&list, &item))
        if (str_eq_nocase(item, name))
            return true;
    return false;
}

/* ---- the protocol of a listener's name ---- */

static enum err protocol_of(const struct config *c, struct listener_config *l, struct errmsg *why)
{
    struct str map = config_static_text(c, "listener.security.protocol.map"), item;
    bool found = false;
    int protocol = -1;

    while (config_list_next(&map, &item)) {
        const char *colon = item.len > 0 ? memchr(item.ptr, ':', (size_t)item.len) : NULL;
        struct str name = item, value = item;

        if (colon == NULL) {
            if (item.len == 0)
                continue;
            return bad(c, "listener.security.protocol.map", why,
                       "found %.*s, expected NAME:PROTOCOL", STR_ARG(item));
        }
        name.len = (int32_t)(colon - item.ptr);
        value = config_trim((struct str){colon + 1, item.len - name.len - 1});
        if (security_protocol_find(value) < 0)
            return bad(c, "listener.security.protocol.map", why,
                       "found the protocol %.*s, expected one of PLAINTEXT, SSL, SASL_PLAINTEXT, "
                       "SASL_SSL",
                       STR_ARG(value));
        if (str_eq_nocase(config_trim(name), l->name)) {
            protocol = security_protocol_find(value);
            found = true;
        }
    }
    if (!found && l->controller && !config_is_set(c, "listener.security.protocol.map"))
        protocol = SECURITY_PLAINTEXT;
    if (protocol < 0)
        return bad(c, "listeners", why,
                   "found the listener %s, expected a protocol for it in "
                   "listener.security.protocol.map",
                   l->name);
    if (!l->controller && config_static_bool(c, "tls.enable"))
        protocol = security_protocol_has_sasl(protocol) ? SECURITY_SASL_SSL : SECURITY_SSL;
    l->security_protocol = (int16_t)protocol;
    return ERR_NONE;
}

/* ---- listeners ---- */

/* Two listeners collide when one address would have to be bound twice. An IPv4 and an IPv6
 * literal never do. */
static bool collide(const struct listener_config *a, const struct listener_config *b)
{
    bool a_any = a->host[0] == '\0' || is_any_address(a->host);
    bool b_any = b->host[0] == '\0' || is_any_address(b->host);

    if (a->port == 0 || a->port != b->port)
        return false;
    if (a->host[0] != '\0' && b->host[0] != '\0' &&
        (strchr(a->host, ':') == NULL) != (strchr(b->host, ':') == NULL))
        return false;
    return a_any || b_any || strcasecmp(a->host, b->host) == 0;
}

static enum err add_listener(struct config *c, struct str text, struct errmsg *why)
{
    struct listener_config *l = &c->listeners[c->listener_count];

    if (c->listener_count == CONFIG_LISTENERS_MAX)
        return bad(c, "listeners", why, "expected at most %d", CONFIG_LISTENERS_MAX);
    *l = (struct listener_config){0};
    if (!parse_endpoint(text, l->name, l->host, &l->port))
        return bad(c, "listeners", why, "found %.*s, expected NAME://host:port", STR_ARG(text));
    l->controller = list_has(config_static_text(c, "controller.listener.names"), l->name);
    for (int i = 0; i < c->listener_count; i++) {
        if (strcmp(c->listeners[i].name, l->name) == 0)
            return bad(c, "listeners", why, "found %s twice, expected different names", l->name);
        if (collide(&c->listeners[i], l))
            return bad(c, "listeners", why,
                       "%s and %s would bind the same port %d, expected different ones",
                       c->listeners[i].name, l->name, l->port);
    }
    c->listener_count++;
    return protocol_of(c, l, why);
}

/* Without `listeners`: one for clients and, on loopback, the controller's first name. */
static const char *default_listeners(struct config *c)
{
    struct str names = config_static_text(c, "controller.listener.names"), first;
    char text[512];

    if (!config_is_set(c, "controller.listener.names") || !config_list_next(&names, &first) ||
        first.len == 0 || first.len > 63)
        return config_static_text(c, "listeners").ptr;
    snprintf(text, sizeof text, "PLAINTEXT://:9092,%.*s://127.0.0.1:9093", STR_ARG(first));
    return config_keep(c->store, str_from(text));
}

static struct listener_config *find_listener(struct config *c, const char *name)
{
    for (int i = 0; i < c->listener_count; i++)
        if (strcasecmp(c->listeners[i].name, name) == 0)
            return &c->listeners[i];
    return NULL;
}

static struct listener_config *first_client_listener(struct config *c)
{
    for (int i = 0; i < c->listener_count; i++)
        if (!c->listeners[i].controller)
            return &c->listeners[i];
    return NULL;
}

/* The flags --host and --port, and their variables, move the first client listener unless a
 * stronger source has set `listeners`. */
static enum err apply_host_and_port(struct config *c, struct errmsg *why)
{
    const struct config_static_value *host = config_static(c, "host");
    const struct config_static_value *port = config_static(c, "port");
    enum config_origin listeners = config_static(c, "listeners")->origin;
    struct listener_config *l = first_client_listener(c);

    if (l == NULL)
        return ERR_NONE;
    if (host->text != NULL && host->origin >= listeners) {
        struct str h = str_from(host->text);

        if (h.len >= 2 && h.ptr[0] == '[' && h.ptr[h.len - 1] == ']')
            h = (struct str){h.ptr + 1, h.len - 2};
        for (int32_t i = 0; i < h.len; i++)
            if (!config_is_host_char(h.ptr[i]))
                return bad(c, "host", why, "found %s, expected a host name or an address",
                           host->text);
        if ((size_t)h.len >= sizeof l->host)
            return bad(c, "host", why, "expected at most %zu characters", sizeof l->host - 1);
        memcpy(l->host, h.ptr, (size_t)h.len);
        l->host[h.len] = '\0';
        if (is_any_address(l->host))
            l->host[0] = '\0'; /* advertised as this machine's name */
    }
    if (port->text != NULL && port->origin >= listeners)
        l->port = (int)config_static_number(c, "port");
    for (int i = 0; i < c->listener_count; i++)
        if (&c->listeners[i] != l && collide(&c->listeners[i], l))
            return bad(c, "port", why, "%s and %s would bind the same port %d",
                       c->listeners[i].name, l->name, l->port);
    return ERR_NONE;
}

/* ---- advertised listeners ---- */

static enum err set_advertised(struct config *c, struct str text, struct errmsg *why)
{
    char name[64], host[256];
    int port;

    if (!parse_endpoint(text, name, host, &port))
        return bad(c, "advertised.listeners", why, "found %.*s, expected NAME://host:port",
                   STR_ARG(text));

    struct listener_config *l = find_listener(c, name);

    if (l == NULL)
        return bad(c, "advertised.listeners", why,
                   "found the listener %s, expected one that is defined in listeners", name);
    if (l->advertised_host[0] != '\0')
        return bad(c, "advertised.listeners", why, "found %s twice, expected each name once", name);
    snprintf(l->advertised_host, sizeof l->advertised_host, "%s",
             host[0] != '\0' ? host : c->store->hostname);
    l->advertised_port = port;
    return ERR_NONE;
}

static enum err advertise(struct config *c, struct errmsg *why)
{
    struct str list = config_static_text(c, "advertised.listeners"), item;
    bool plain_default = !config_is_set(c, "listeners") && !config_is_set(c, "host");

    while (list.len > 0 && config_list_next(&list, &item)) {
        enum err err = set_advertised(c, item, why);

        if (err != ERR_NONE)
            return err;
    }
    for (int i = 0; i < c->listener_count; i++) {
        struct listener_config *l = &c->listeners[i];
        const char *host = l->host;

        if (l->advertised_host[0] == '\0') {
            if (host[0] == '\0' || (l->controller && is_any_address(host)))
                host = plain_default ? "localhost" : c->store->hostname;
            snprintf(l->advertised_host, sizeof l->advertised_host, "%s", host);
            l->advertised_port = l->port;
        }
        if (!l->controller && is_any_address(l->advertised_host))
            return bad(c, "advertised.listeners", why,
                       "%s would tell clients to connect to %s, which is not a routable address; "
                       "add advertised.listeners=%s://HOST:%d with the name by which clients reach "
                       "this machine",
                       l->name, l->advertised_host, l->name, l->port);
    }
    return ERR_NONE;
}

/* ---- which listener carries replication ---- */

static enum err choose_inter_broker(struct config *c, struct errmsg *why)
{
    struct str name = config_static_text(c, "inter.broker.listener.name");
    struct listener_config *l;
    char upper[64];
    int clients = 0;
    int protocol = security_protocol_find(config_static_text(c, "security.inter.broker.protocol"));

    for (int i = 0; i < c->listener_count; i++)
        clients += !c->listeners[i].controller;
    if (name.len > 0) {
        if (config_is_set(c, "security.inter.broker.protocol"))
            return bad(c, "inter.broker.listener.name", why,
                       "expected only one of it and security.inter.broker.protocol; remove one of "
                       "the two keys");
        l = copy_upper(upper, sizeof upper, name) ? find_listener(c, upper) : NULL;
        if (l == NULL || l->controller)
            return bad(c, "inter.broker.listener.name", why,
                       "found %.*s, expected the name of a client listener", STR_ARG(name));
    } else if (protocol != SECURITY_PLAINTEXT) {
        l = find_listener(c, security_protocol_name(protocol));
        if (l == NULL || l->controller || l->security_protocol != protocol)
            return bad(c, "security.inter.broker.protocol", why,
                       "found %s, expected a client listener with that name and protocol; to use a "
                       "listener of another name, set inter.broker.listener.name instead",
                       security_protocol_name(protocol));
    } else {
        l = clients == 1 ? first_client_listener(c) : find_listener(c, "PLAINTEXT");
        if (l == NULL || l->controller)
            return bad(c, "listeners", why,
                       "%d client listeners and none is named PLAINTEXT; set "
                       "inter.broker.listener.name to the one that followers should use",
                       clients);
    }
    l->inter_broker = true;
    return ERR_NONE;
}

/* ---- how the controllers are reached ---- */

/* Whether listener.security.protocol.map has an entry for the name. */
static bool is_mapped(const struct config *c, const char *name)
{
    struct str map = config_static_text(c, "listener.security.protocol.map"), item;

    while (config_list_next(&map, &item)) {
        const char *colon = item.len > 0 ? memchr(item.ptr, ':', (size_t)item.len) : NULL;

        if (colon != NULL &&
            str_eq_nocase(config_trim((struct str){item.ptr, (int32_t)(colon - item.ptr)}), name))
            return true;
    }
    return false;
}

/* A broker without a controller listener uses the first of controller.listener.names. */
static enum err resolve_controller_protocol(struct config *c, struct errmsg *why)
{
    const struct listener_config *own = config_controller_listener(c);
    struct str names = config_static_text(c, "controller.listener.names"), first;
    struct listener_config l = {.controller = true};

    /* Only one is opened, so the protection of another would be ignored. */
    for (int i = 0; i < c->listener_count; i++)
        if (own != NULL && c->listeners[i].controller &&
            c->listeners[i].security_protocol != own->security_protocol)
            return bad(c, "controller.listener.names", why,
                       "%s and %s have different security protocols, but a node opens only one "
                       "controller listener; to move it to TLS, see controller.plaintext.mode",
                       own->name, c->listeners[i].name);
    if (own != NULL)
        l = *own;
    else if (config_list_next(&names, &first) && copy_upper(l.name, sizeof l.name, first) &&
             is_mapped(c, l.name) && protocol_of(c, &l, why) != ERR_NONE)
        return ERR_CONFIG;
    memcpy(c->store->controller_name, l.name, sizeof l.name);
    c->store->controller_protocol = l.security_protocol;
    return ERR_NONE;
}

/* ---- process.roles ---- */

static bool has_only_role(const struct config *c, const char *role, const char *other)
{
    struct str roles = config_static_text(c, "process.roles");

    return list_has(roles, role) && !list_has(roles, other);
}

/* A file that says process.roles=controller and has a client listener has always started a node
 * that is a broker too. That node may hold replicas, so it stays a broker. */
static enum err resolve_roles(struct config *c, struct errmsg *why)
{
    const struct listener_config *client = first_client_listener(c);
    bool asks_for_controller = has_only_role(c, "controller", "broker");
    char where[512];

    if (client == NULL && (!asks_for_controller || c->listener_count == 0))
        return bad(c, "listeners", why,
                   "expected at least one listener that controller.listener.names does not name; "
                   "only a node with process.roles=controller needs none");
    c->controller_only = client == NULL;
    if (asks_for_controller && client != NULL)
        config_warn(c->store, LOG_WARN,
                    "%s: this node is also a broker, because it has the client listener %s; for "
                    "a dedicated controller, set listeners to the controller listener alone",
                    config_where(c, "process.roles", where), client->name);
    if (c->controller_only && c->adopt_log_dirs)
        return bad(c, "process.roles", why,
                   "a dedicated controller holds no replicas, so it cannot use --adopt-log-dirs");
    return ERR_NONE;
}

enum err config_resolve_listeners(struct config *c, struct errmsg *why)
{
    struct str list = config_static_text(c, "listeners"), item;
    bool any_controller = false;
    enum err err;

    if (!config_is_set(c, "listeners"))
        list = str_from(default_listeners(c));
    while (config_list_next(&list, &item)) {
        err = add_listener(c, item, why);
        if (err != ERR_NONE)
            return err;
        any_controller |= c->listeners[c->listener_count - 1].controller;
    }
    err = resolve_roles(c, why);
    if (err != ERR_NONE)
        return err;
    /* A file for a broker alone has the controller's name, but its listener elsewhere. */
    if (!any_controller && config_is_set(c, "controller.listener.names") &&
        list_has(config_static_text(c, "process.roles"), "controller"))
        return bad(c, "controller.listener.names", why,
                   "found %.*s, expected at least one that is defined in listeners",
                   STR_ARG(config_static_text(c, "controller.listener.names")));
    err = apply_host_and_port(c, why);
    if (err == ERR_NONE)
        err = advertise(c, why);
    if (err == ERR_NONE)
        err = resolve_controller_protocol(c, why);
    if (err == ERR_NONE && !c->controller_only)
        err = choose_inter_broker(c, why);
    return err;
}

/* ---- voters ---- */

static bool names_this_machine(const struct config *c, const char *host)
{
    if (is_loopback(host) || strcasecmp(host, c->store->hostname) == 0)
        return true;
    for (int i = 0; i < c->listener_count; i++)
        if (strcasecmp(host, c->listeners[i].host) == 0 ||
            strcasecmp(host, c->listeners[i].advertised_host) == 0)
            return true;
    return false;
}

const struct listener_config *config_controller_listener(const struct config *c)
{
    for (int i = 0; i < c->listener_count; i++)
        if (c->listeners[i].controller)
            return &c->listeners[i];
    return NULL;
}

/* id@host:port */
static enum err add_voter(struct config *c, struct str text, struct errmsg *why)
{
    const char *key = "controller.quorum.voters";
    const char *at = text.len > 0 ? memchr(text.ptr, '@', (size_t)text.len) : NULL;
    int v = c->voter_count;

    if (v == CONFIG_VOTERS_MAX)
        return bad(c, key, why, "expected at most %d voters", CONFIG_VOTERS_MAX);
    if (at == NULL ||
        !parse_int32((struct str){text.ptr, (int32_t)(at - text.ptr)}, &c->voters[v].node_id) ||
        c->voters[v].node_id < 0 ||
        !config_parse_host_port((struct str){at + 1, text.len - (int32_t)(at - text.ptr) - 1},
                                c->voters[v].host, sizeof c->voters[v].host, &c->voters[v].port) ||
        c->voters[v].host[0] == '\0')
        return bad(c, key, why, "found %.*s, expected id@host:port", STR_ARG(text));
    for (int i = 0; i < v; i++)
        if (c->voters[i].node_id == c->voters[v].node_id)
            return bad(c, key, why, "found node %d twice, expected each once",
                       (int)c->voters[v].node_id);
    c->voter_count++;
    return ERR_NONE;
}

/* [H25] Whoever reaches the controller's port of a node that takes peers from other hosts can
 * rewrite the cluster: so peers elsewhere need a secret. */
static enum err check_peers_protected(const struct config *c, const char *key, struct errmsg *why)
{
    for (int i = 0; i < c->voter_count; i++) {
        if (c->voters[i].node_id == c->node_id || is_loopback(c->voters[i].host))
            continue;
        if (c->cluster_secret != NULL || c->allow_insecure_peers ||
            config_tls_authenticates_peers(c))
            continue;
        return bad(c, key, why,
                   "names the remote host %s, but without a secret any client of the controller "
                   "port could change the cluster; add the line cluster.secret=SECRET, the same on "
                   "each node, or allow.insecure.peers=true (as variables: KAFKA_CLUSTER_SECRET, "
                   "KAFKA_ALLOW_INSECURE_PEERS)",
                   c->voters[i].host);
    }
    return ERR_NONE;
}

/* The other voters dial what the list says of this one: it must listen there. */
static enum err check_own_voter(const struct config *c, int self, struct errmsg *why)
{
    const char *key = "controller.quorum.voters";
    const struct listener_config *l = config_controller_listener(c);

    if (l == NULL)
        return bad(c, key, why,
                   "names %d voters, but this node has no controller listener; add one for port %d "
                   "to listeners, with a name from controller.listener.names",
                   c->voter_count, c->voters[self].port);
    if (l->port != c->voters[self].port && l->advertised_port != c->voters[self].port)
        return bad(c, key, why,
                   "says that this node is reached at port %d, but its controller listener %s is "
                   "on port %d",
                   c->voters[self].port, l->name, l->port);
    for (int i = 0; i < c->voter_count; i++)
        for (int k = 0; k < i; k++)
            if (c->voters[i].port == c->voters[k].port &&
                strcasecmp(c->voters[i].host, c->voters[k].host) == 0)
                return bad(c, key, why, "gives node %d and node %d the same address %s:%d",
                           (int)c->voters[k].node_id, (int)c->voters[i].node_id, c->voters[i].host,
                           c->voters[i].port);
    for (int i = 0; i < c->voter_count; i++) {
        if (is_loopback(c->voters[i].host))
            continue;
        if (is_loopback(c->voters[self].host))
            return bad(c, key, why, "names this node by %s, where the voter on %s cannot reach it",
                       c->voters[self].host, c->voters[i].host);
        if (is_loopback(l->host))
            return bad(c, key, why,
                       "names voters on other machines, which cannot reach the controller listener "
                       "%s on %s; set listeners=...,%s://:%d",
                       l->name, l->host, l->name, l->port);
    }
    return ERR_NONE;
}

static enum err resolve_voter_list(struct config *c, struct str list, struct errmsg *why)
{
    const char *key = "controller.quorum.voters";
    int self = -1;
    struct str item;
    enum err err;

    while (config_list_next(&list, &item)) {
        err = add_voter(c, item, why);
        if (err != ERR_NONE)
            return err;
        if (c->voters[c->voter_count - 1].node_id == c->node_id)
            self = c->voter_count - 1;
    }
    err = check_peers_protected(c, key, why);
    if (err != ERR_NONE)
        return err;
    c->is_alone = self >= 0 && c->voter_count == 1;
    if (self < 0 || c->is_alone)
        return ERR_NONE;
    c->hears_peers = true;
    return check_own_voter(c, self, why);
}

static const char *loopback_address(const char *host)
{
    if (strcasecmp(host, "localhost") == 0)
        return "127.0.0.1";
    return strncmp(host, "127.", 4) == 0 ? host : NULL;
}

/* Nodes on one machine may share a port if each listens on a loopback address of its own. */
static bool is_other_loopback(const struct listener_config *l, const char *host)
{
    const char *bound = l != NULL ? loopback_address(l->host) : NULL;
    const char *named = loopback_address(host);

    return bound != NULL && named != NULL && strcmp(bound, named) != 0 &&
           strcasecmp(host, l->advertised_host) != 0;
}

/* Whoever answers at the others has a cluster, or will have: this node joins it and forms none. */
static enum err resolve_bootstrap_servers(struct config *c, struct str list, struct errmsg *why)
{
    const char *key = "controller.quorum.bootstrap.servers";
    const struct listener_config *l = config_controller_listener(c);
    /* A controller on the machine of a broker without a controller listener is another node. */
    bool may_be_named = l != NULL || !has_only_role(c, "broker", "controller");
    struct str item;
    char host[256];
    int port;

    while (config_list_next(&list, &item)) {
        if (!config_parse_host_port(item, host, sizeof host, &port) || host[0] == '\0')
            return bad(c, key, why, "found %.*s, expected host:port", STR_ARG(item));
        if (may_be_named && names_this_machine(c, host) && !is_other_loopback(l, host) &&
            (l == NULL || l->port == 0 || port == l->port || port == l->advertised_port))
            continue;
        if (c->voter_count == CONFIG_VOTERS_MAX)
            return bad(c, key, why, "expected at most %d servers", CONFIG_VOTERS_MAX);
        c->voters[c->voter_count].node_id = CONFIG_VOTER_ANY;
        c->voters[c->voter_count].port = port;
        snprintf(c->voters[c->voter_count++].host, sizeof host, "%s", host);
    }
    return check_peers_protected(c, key, why);
}

enum err config_resolve_voters(struct config *c, struct errmsg *why)
{
    struct str voters = config_static_text(c, "controller.quorum.voters");
    struct str servers = config_static_text(c, "controller.quorum.bootstrap.servers");
    const struct listener_config *l = config_controller_listener(c);

    /* One that nobody asked for would only take its port from another node here. */
    c->hears_peers = l != NULL && config_is_set(c, "listeners");
    if (voters.len > 0)
        return resolve_voter_list(c, voters, why);
    if (servers.len > 0) {
        enum err err = resolve_bootstrap_servers(c, servers, why);

        if (err != ERR_NONE || c->voter_count > 0)
            return err;
    }
    c->is_alone = true;
    c->voters[0].node_id = c->node_id;
    snprintf(c->voters[0].host, sizeof c->voters[0].host, "%s",
             l != NULL ? l->advertised_host : "localhost");
    c->voters[0].port = l != NULL ? l->advertised_port : 0;
    c->voter_count = 1;
    return ERR_NONE;
}
