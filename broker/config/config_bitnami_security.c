/* broker/config/config_bitnami_security.c -- the stores and logins that Bitnami's variables give.
 */
#include "broker/config/config_bitnami.h"

#include <ctype.h>
#include <stdlib.h>

#include "broker/config/config_listener_keys.h"
#include "broker/config/config_sources.h"
#include "broker/config/jaas_lookup.h"

#define JAAS_KEY   "sasl.jaas.config"
#define SEPARATORS ",; \t\n"

struct login {
    const char *user, *password; /* `password` is NULL if its variable is not set */
    bool is_used;
};

struct setup {
    struct config *c;
    const struct config_arguments *a;
    struct errmsg *why;
    struct login clients[BITNAMI_USERS_MAX], broker, controller;
    int client_count;
};

static const char *variable(const struct setup *s, const char *name)
{
    return config_variable(s->a, name);
}

/* BN1. `value` may be NULL. */
static void derive(struct setup *s, const char *key, const char *value, const char *source)
{
    if (value != NULL && !config_is_set(s->c, key))
        s->c->store->values[config_key_index(str_from(key))] = (struct config_static_value){
            .text = value, .origin = ORIGIN_ENVIRONMENT, .variable = source};
}

static bool is_from_image(const struct config *c, const char *key)
{
    const struct config_static_value *v = config_static(c, key);

    return v->origin == ORIGIN_ENVIRONMENT &&
           strncmp(v->variable, BITNAMI_PREFIX, strlen(BITNAMI_PREFIX)) == 0;
}

/* ---- TLS ---- */

static bool has(const struct setup *s, const char *listener, const char *key)
{
    return config_listener_value(s->c, NULL, listener, NULL, key).len > 0;
}

/* If `key` is not set, gives it the path of a file in the folder of certificates. */
static bool derive_file(struct setup *s, const char *key, const char *file)
{
    const char *path = config_bitnami_find_file(s->c, s->a, file);

    derive(s, key, path, "Bitnami's folder of certificates");
    if (path == NULL)
        errmsg_set(s->why,
                   "a listener uses TLS, but %s is neither in /bitnami/kafka/config nor in "
                   "/opt/bitnami/kafka/config; mount it there, check KAFKA_TLS_TYPE, or set %s",
                   file, key);
    return path != NULL;
}

static bool derive_key_store(struct setup *s, bool is_pem)
{
    if (!is_pem)
        return derive_file(s, "ssl.keystore.location", "certs/kafka.keystore.jks");
    return derive_file(s, "ssl.key.location", "certs/kafka.keystore.key") &&
           derive_file(s, "ssl.certificate.location", "certs/kafka.keystore.pem");
}

static bool secure_with_tls(struct setup *s, const char *listener, int protocol, bool *by_image)
{
    const char *type = variable(s, "KAFKA_TLS_TYPE"), *source = "KAFKA_CERTIFICATE_PASSWORD";
    bool is_pem = str_eq_nocase(str_from(type), "PEM");

    if (type != NULL && !is_pem && !str_eq_nocase(str_from(type), "JKS")) {
        errmsg_set(s->why, "KAFKA_TLS_TYPE: found %.40s, expected JKS or PEM", type);
        return false;
    }
    if (!has(s, listener, "ssl.keystore.location") && !has(s, listener, "ssl.keystore.key") &&
        !has(s, listener, "ssl.key.location")) {
        if (!derive_key_store(s, is_pem))
            return false;
        *by_image = true;
    }
    if (!*by_image)
        return true;
    derive(s, "ssl.key.password", variable(s, source), source);
    if (!is_pem) {
        derive(s, "ssl.keystore.password", variable(s, source), source);
        derive(s, "ssl.truststore.password", variable(s, source), source);
    }
    if (protocol == SECURITY_SSL)
        derive(s, "ssl.client.auth", "required", "the default of KAFKA_TLS_CLIENT_AUTH");
    /* Without a trust store, any public authority could vouch for a client. */
    return has(s, listener, "ssl.truststore.location") ||
           has(s, listener, "ssl.truststore.certificates") ||
           derive_file(s, "ssl.truststore.location",
                       is_pem ? "certs/kafka.truststore.pem" : "certs/kafka.truststore.jks");
}

static bool secure_listeners_with_tls(struct setup *s)
{
    const struct config *c = s->c;
    int controller = config_controller_protocol(c);
    /* A node whose listeners and stores come from its file keeps Kafka's defaults. */
    bool by_image =
        is_from_image(c, "listeners") || is_from_image(c, "listener.security.protocol.map");

    for (const struct listener_config *l = c->listeners; l < c->listeners + c->listener_count; l++)
        if (security_protocol_has_tls(l->security_protocol) &&
            !secure_with_tls(s, l->name, l->security_protocol, &by_image))
            return false;
    return !by_image || !security_protocol_has_tls(controller) ||
           secure_with_tls(s, config_controller_name(c), controller, &by_image);
}

/* ---- reading the logins ---- */

/* Returns NULL at the end of the list. */
static const char *next_word(struct setup *s, const char **list)
{
    if (*list == NULL)
        return NULL;

    const char *word = *list + strspn(*list, SEPARATORS);
    size_t size = strcspn(word, SEPARATORS);

    *list = word + size;
    return size > 0 ? config_keep(s->c->store, (struct str){word, (int32_t)size}) : NULL;
}

static bool read_clients(struct setup *s)
{
    const char *users = variable(s, "KAFKA_CLIENT_USERS");
    const char *passwords = variable(s, "KAFKA_CLIENT_PASSWORDS");

    for (;;) {
        struct login l = {.user = next_word(s, &users), .password = next_word(s, &passwords)};

        if (l.user == NULL && l.password == NULL)
            return true;
        if (l.user == NULL || l.password == NULL || s->client_count == BITNAMI_USERS_MAX) {
            errmsg_set(s->why,
                       "KAFKA_CLIENT_USERS and KAFKA_CLIENT_PASSWORDS: expected as many users as "
                       "passwords, and at most %d; commas, semicolons and blanks separate them",
                       BITNAMI_USERS_MAX);
            return false;
        }
        s->clients[s->client_count++] = l;
    }
}

static struct login read_login(struct setup *s, const char *user, const char *otherwise,
                               const char *password)
{
    struct login l = {.user = otherwise};

    if (variable(s, user) != NULL)
        l.user = config_keep(s->c->store, str_from(variable(s, user)));
    if (variable(s, password) != NULL) /* BN2 */
        l.password = config_keep(s->c->store, str_from(variable(s, password)));
    return l;
}

static bool read_logins(struct setup *s)
{
    static const char *const passwords[] = {"KAFKA_CLIENT_PASSWORDS", "KAFKA_INTER_BROKER_PASSWORD",
                                            "KAFKA_CONTROLLER_PASSWORD"};

    /* A placeholder that stayed would become a password that anyone can guess. */
    for (size_t i = 0; i < ARRAY_COUNT(passwords); i++) {
        const char *value = variable(s, passwords[i]);
        const char *open = value != NULL ? strstr(value, "${") : NULL;

        if (open != NULL && strchr(open, '}') != NULL) {
            errmsg_set(s->why, "%s: a ${...} is not replaced here; use %s_FILE instead",
                       passwords[i], passwords[i]);
            return false;
        }
    }
    s->broker = read_login(s, "KAFKA_INTER_BROKER_USER", "user", passwords[1]);
    s->controller = read_login(s, "KAFKA_CONTROLLER_USER", "controller_user", passwords[2]);
    return read_clients(s);
}

/* ---- JAAS lines and SCRAM users ---- */

static void write_quoted(FILE *out, const char *prefix, const char *text)
{
    (void)fprintf(out, "\"%s", prefix);
    for (; *text != '\0'; text++)
        (void)fprintf(out, "%s%c", strchr("\"\\\n\r", *text) != NULL ? "\\" : "",
                      *text == '\n'   ? 'n'
                      : *text == '\r' ? 'r'
                                      : *text);
    (void)fputc('"', out);
}

static void write_user(FILE *out, struct login *l)
{
    (void)fputc(' ', out);
    write_quoted(out, "user_", l->user);
    (void)fputc('=', out);
    write_quoted(out, "", l->password);
    l->is_used = true;
}

/* `own` is this node's login, or NULL. */
static bool set_line(struct setup *s, const char *listener, enum sasl_mechanism m,
                     struct login *own, const char *source)
{
    char key[256], *line = NULL;
    size_t size = 0;
    FILE *out = open_memstream(&line, &size);

    CHECK(out != NULL);
    (void)fprintf(out, "%s required", jaas_module_class(m));
    for (int i = 0; m == SASL_PLAIN && own != &s->controller && i < s->client_count; i++)
        write_user(out, &s->clients[i]);
    if (own != NULL) {
        (void)fputs(" username=", out);
        write_quoted(out, "", own->user);
        (void)fputs(" password=", out);
        write_quoted(out, "", own->password);
        own->is_used = true;
    }
    if (own != NULL && m == SASL_PLAIN)
        write_user(out, own);
    (void)fputc(';', out);
    CHECK(fclose(out) == 0);
    (void)snprintf(key, sizeof key, "listener.name.%s.%s." JAAS_KEY, listener,
                   sasl_mechanism_name(m));
    for (char *p = key; *p != '\0'; p++)
        *p = (char)tolower((unsigned char)*p);

    struct config_setting setting = {
        .key = key, .value = line, .from = {.origin = ORIGIN_ENVIRONMENT, .variable = source}};
    enum err err = config_set(s->c, &setting, s->why);

    free(line);
    return err == ERR_NONE;
}

/* BN1 */
static bool lacks_line(const struct setup *s, const char *listener, enum sasl_mechanism m)
{
    return config_listener_own_value(s->c, NULL, listener, sasl_mechanism_name(m), JAAS_KEY).len <=
               0 &&
           !jaas_file_is_named(s->a->variables);
}

/* A later login of the same name replaces an earlier one, as in a JAAS line. */
static void add_scram_user(struct setup *s, enum sasl_mechanism m, struct login *l)
{
    struct config_scram_user **at = &s->c->store->scram_users;

    while (*at != NULL && ((*at)->mechanism != m || strcmp((*at)->name, l->user) != 0))
        at = &(*at)->next;
    if (*at == NULL)
        *at = arena_alloc(&s->c->store->arena, sizeof **at);
    CHECK(*at != NULL);
    (*at)->mechanism = m;
    (*at)->name = l->user;
    (*at)->password = l->password;
    l->is_used = true;
}

/* Whether `key` names PLAIN or a SCRAM mechanism. */
static bool logs_in_with(const struct setup *s, const char *listener, const char *key,
                         enum sasl_mechanism *m)
{
    return sasl_mechanism_find(config_listener_value(s->c, NULL, listener, NULL, key), m) &&
           *m != SASL_OAUTHBEARER && *m != SASL_GSSAPI;
}

static bool refuse_login(struct setup *s, const char *listener, const char *variables)
{
    errmsg_set(s->why, "the listener %s uses SASL, and fluxmq has no default password; set %s",
               listener, variables);
    return false;
}

static bool secure_listener(struct setup *s, const struct listener_config *l, enum sasl_mechanism m)
{
    enum sasl_mechanism between = SASL_OAUTHBEARER;
    bool logs_in = l->inter_broker &&
                   logs_in_with(s, l->name, "sasl.mechanism.inter.broker.protocol", &between) &&
                   between == m;

    if (!lacks_line(s, l->name, m))
        return true;
    if (m == SASL_PLAIN && s->client_count == 0 && (!logs_in || s->broker.password == NULL))
        return refuse_login(s, l->name, "KAFKA_CLIENT_USERS and KAFKA_CLIENT_PASSWORDS");
    if (logs_in && s->broker.password != NULL)
        return set_line(s, l->name, m, &s->broker, "KAFKA_INTER_BROKER_PASSWORD");
    if (logs_in && config_controller_listener(s->c) != NULL && is_from_image(s->c, "listeners"))
        return refuse_login(s, l->name, "KAFKA_INTER_BROKER_USER and KAFKA_INTER_BROKER_PASSWORD");
    return m != SASL_PLAIN || set_line(s, l->name, m, NULL, "KAFKA_CLIENT_PASSWORDS");
}

static bool secure_controller(struct setup *s)
{
    const char *name = config_controller_name(s->c);
    enum sasl_mechanism m = SASL_PLAIN;

    if (!security_protocol_has_sasl(config_controller_protocol(s->c)) ||
        s->c->cluster_secret != NULL ||
        !logs_in_with(s, name, "sasl.mechanism.controller.protocol", &m) || !lacks_line(s, name, m))
        return true;
    if (s->controller.password == NULL)
        return refuse_login(s, name, "KAFKA_CONTROLLER_PASSWORD or KAFKA_CLUSTER_SECRET");
    return set_line(s, name, m, &s->controller, "KAFKA_CONTROLLER_PASSWORD");
}

/* A dedicated controller has no listener for these users, but it may be the node that forms the
 * cluster. */
static void add_scram_users(struct setup *s, enum sasl_mechanism m)
{
    const struct config *c = s->c;
    enum sasl_mechanism between = SASL_PLAIN;
    const char *inter_broker = "";
    bool is_enabled =
        c->controller_only &&
        config_list_has(config_static_text(c, "sasl.enabled.mechanisms"), sasl_mechanism_name(m));

    for (const struct listener_config *l = c->listeners; l < c->listeners + c->listener_count;
         l++) {
        is_enabled |= !l->controller && config_listener_has_mechanism(c, l, m);
        inter_broker = l->inter_broker ? l->name : inter_broker;
    }
    for (int i = 0; is_enabled && i < s->client_count; i++)
        add_scram_user(s, m, &s->clients[i]);
    if (is_enabled && s->broker.password != NULL &&
        logs_in_with(s, inter_broker, "sasl.mechanism.inter.broker.protocol", &between) &&
        between == m)
        add_scram_user(s, m, &s->broker);
}

static bool secure_listeners_with_sasl(struct setup *s)
{
    const struct config *c = s->c;

    if (!config_uses_sasl(c) && !(c->controller_only && variable(s, "KAFKA_CLIENT_USERS") != NULL))
        return true;
    if (!read_logins(s))
        return false;
    derive(s, "sasl.enabled.mechanisms", "PLAIN,SCRAM-SHA-256,SCRAM-SHA-512",
           "the default of KAFKA_CFG_SASL_ENABLED_MECHANISMS");
    for (const struct listener_config *l = c->listeners; l < c->listeners + c->listener_count; l++)
        for (int m = SASL_PLAIN; !l->controller && m <= SASL_SCRAM_SHA_512; m++)
            if (config_listener_has_mechanism(c, l, (enum sasl_mechanism)m) &&
                !secure_listener(s, l, (enum sasl_mechanism)m))
                return false;
    add_scram_users(s, SASL_SCRAM_SHA_256);
    add_scram_users(s, SASL_SCRAM_SHA_512);
    return secure_controller(s);
}

/* ---- the whole ---- */

static void warn_if_unused(struct setup *s, const char *name, bool is_used, const char *reason)
{
    if (!is_used && variable(s, name) != NULL)
        config_warn(s->c->store, LOG_WARN, "%s: has no effect, because %s", name, reason);
}

static void warn_of_unused_variables(struct setup *s)
{
    const struct config *c = s->c;
    const struct config_static_value *key_password = config_static(c, "ssl.key.password");
    const char *source = "KAFKA_CERTIFICATE_PASSWORD";
    const char *reason = !config_uses_sasl(c)
                             ? "no listener uses SASL, so clients need no password; see "
                               "listener.security.protocol.map"
                         : jaas_file_is_named(s->a->variables)
                             ? "a JAAS file takes its place"
                             : "no listener uses that login, or another setting takes its place";

    warn_if_unused(s, "KAFKA_CLIENT_PASSWORDS", s->clients[0].is_used || c->controller_only,
                   reason);
    warn_if_unused(s, "KAFKA_CLIENT_USERS", variable(s, "KAFKA_CLIENT_PASSWORDS") != NULL, reason);
    warn_if_unused(s, "KAFKA_INTER_BROKER_PASSWORD", s->broker.is_used || c->controller_only,
                   reason);
    warn_if_unused(s, "KAFKA_CONTROLLER_PASSWORD", s->controller.is_used, reason);
    warn_if_unused(s, source,
                   key_password->variable != NULL && strcmp(key_password->variable, source) == 0,
                   "no listener uses TLS with Bitnami's stores, or ssl.key.password is set");
    warn_if_unused(s, "KAFKA_TLS_TYPE", config_uses_tls(c),
                   "no listener uses TLS; see listener.security.protocol.map");
    for (int i = 0; s->broker.is_used && i < s->client_count; i++)
        if (strcmp(s->clients[i].user, s->broker.user) == 0 &&
            strcmp(s->clients[i].password, s->broker.password) != 0)
            config_warn(c->store, LOG_WARN,
                        "KAFKA_CLIENT_USERS: names the inter-broker user, whose password replaces "
                        "the client's; set KAFKA_INTER_BROKER_USER to another name");
    if (c->store->scram_users != NULL)
        config_warn(c->store, LOG_INFO,
                    "the SCRAM users of Bitnami's variables are created only when the cluster is "
                    "formed; after that, change them with `fluxmq user`");
}

/* Older images refuse a plaintext listener unless this variable allows it. */
static bool check_plaintext(struct setup *s)
{
    struct str allow = str_from(variable(s, "ALLOW_PLAINTEXT_LISTENER"));
    const struct config *c = s->c;

    if (!str_eq_nocase(allow, "no") && !str_eq_nocase(allow, "false") && !str_eq_lit(allow, "0"))
        return true;
    for (const struct listener_config *l = c->listeners; l < c->listeners + c->listener_count;
         l++) {
        if (l->controller || l->security_protocol != SECURITY_PLAINTEXT)
            continue;
        errmsg_set(
            s->why,
            "ALLOW_PLAINTEXT_LISTENER forbids the plaintext listener %s; give it another "
            "protocol in KAFKA_CFG_LISTENER_SECURITY_PROTOCOL_MAP, or set the variable to yes",
            l->name);
        return false;
    }
    return true;
}

enum err config_bitnami_secure(struct config *c, const struct config_arguments *a,
                               struct errmsg *why)
{
    struct setup s = {.c = c, .a = a, .why = why};
    bool is_image = config_bitnami_is_used(a) || variable(&s, "KAFKA_CLIENT_USERS") != NULL ||
                    variable(&s, "KAFKA_INTER_BROKER_PASSWORD") != NULL ||
                    variable(&s, "KAFKA_CONTROLLER_PASSWORD") != NULL ||
                    variable(&s, "KAFKA_CERTIFICATE_PASSWORD") != NULL ||
                    variable(&s, "KAFKA_TLS_TYPE") != NULL;

    if (is_image &&
        (!check_plaintext(&s) || !secure_listeners_with_tls(&s) || !secure_listeners_with_sasl(&s)))
        return ERR_CONFIG;
    warn_of_unused_variables(&s);
    return ERR_NONE;
}

const struct config_scram_user *config_scram_users(const struct config *c)
{
    return c->store->scram_users;
}
