#include "broker/client/security.h"

#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <time.h>
#include <unistd.h>

#include "broker/config/config_keys.h"
#include "broker/os/cli_machine.h"
#include "broker/os/lines.h"
#include "broker/security/kerberos_login.h"
#include "broker/security/sasl_client.h"
#include "broker/tls/tls_context.h"
#include "broker/tls/tls_http.h"
#include "broker/client/settings.h"
#include "protocol/base/utf8.h"

/* Far more than a properties file and a JAAS file can need. */
#define ARENA_BYTES_MAX ((size_t)64 << 20)
#define TOKEN_RETRY_MS  1000 /* after a fetch has failed */

/* A secret keeps the bytes of its file (TF2 and TF4 in text_file.h). An editor shows neither a byte
 * order mark nor a code page, so the error names the key. */
static void mention_encoding(const struct client_security *s, struct errmsg *why)
{
    const struct errmsg cause = *why;

    for (size_t i = 0; s->settings != NULL && i < s->settings->count; i++) {
        const struct property *p = &s->settings->items[i];

        if (strstr(p->value, LINES_UTF8_MARK) != NULL)
            errmsg_set(why,
                       "%.300s; %.80s has a byte order mark, so save its file as UTF-8 without one",
                       cause.text, p->key);
        else if (!utf8_is_valid(str_from(p->value)))
            errmsg_set(why, "%.300s; %.80s is not UTF-8, so save its file as UTF-8", cause.text,
                       p->key);
    }
}

/* A client's defaults are those of a broker. */
static struct str tls_value(void *ctx, const char *key)
{
    const struct client_security *s = ctx;
    struct str value = client_settings_value(s->settings, key);

    return str_is_null(value) ? str_from(config_key_find(str_from(key))->default_value) : value;
}

static enum err load_tls(struct client_security *s, struct errmsg *why)
{
    struct tls_settings settings;

    tls_settings_init(&settings, tls_value, s);

    enum err e = tls_settings_read_files(&settings, why);

    if (e == ERR_NONE)
        e = tls_context_new(&settings, &s->tls, why);
    if (e != ERR_NONE)
        mention_encoding(s, why);
    tls_settings_deinit(&settings);
    (void)signal(SIGPIPE, SIG_IGN); /* OpenSSL writes to the socket without MSG_NOSIGNAL */
    return e;
}

/* A client has no keys of single mechanisms. */
static const char *sasl_value(const struct sasl_source *source, const char *mechanism,
                              const char *key)
{
    const struct client_security *s = source->ctx;
    struct str value = client_settings_value(s->settings, key);

    (void)mechanism;
    return str_is_null(value) ? NULL : arena_printf(source->arena, "%.*s", STR_ARG(value)).ptr;
}

static const char *sasl_place(const struct sasl_source *source, const char *mechanism,
                              const char *key, char out[512])
{
    (void)source;
    (void)mechanism;
    (void)snprintf(out, 512, "%s", key);
    return out;
}

static int64_t unix_ms(void)
{
    struct timespec t;

    (void)clock_gettime(CLOCK_REALTIME, &t);
    return (int64_t)t.tv_sec * 1000 + t.tv_nsec / 1000000;
}

static bool fetch_token(const struct client_security *s)
{
    struct client_token *t = s->token;
    char *text = NULL;
    enum err e =
        oauth_fetch_token(s->env, tls_http_call, &s->login, s->cancelled, &text, &t->failure);
    int64_t now_ms = unix_ms();

    t->renew_unix_ms = now_ms + TOKEN_RETRY_MS;
    if (e != ERR_NONE)
        return false;
    free(t->text);
    *t = (struct client_token){
        .text = text, .renew_unix_ms = now_ms + oauth_token_renewal_ms(&s->login, text, now_ms)};
    return true;
}

const char *client_security_token(const struct client_security *s)
{
    if (s->token == NULL)
        return NULL;
    if (unix_ms() >= s->token->renew_unix_ms)
        (void)fetch_token(s);
    return s->token->text;
}

void client_security_login_failed(const struct client_security *s, struct errmsg *why)
{
    struct errmsg cause = *why;

    mention_encoding(s, why);
    if (s->token == NULL || s->token->renew_unix_ms == INT64_MAX)
        return;
    if (s->token->failure.text[0] == '\0')
        s->token->renew_unix_ms = 0;
    else
        errmsg_set(why, "%.150s; a new token cannot be fetched: %.300s", cause.text,
                   s->token->failure.text);
}

static enum err load_sasl(struct client_security *s, struct errmsg *why)
{
    const struct sasl_source source = {.value = sasl_value,
                                       .where = sasl_place,
                                       .ctx = s,
                                       .variables = (const char *const *)environ,
                                       .files = &cli_config_files,
                                       .arena = &s->arena};

    arena_init(&s->arena, ARENA_BYTES_MAX);
    if (sasl_read_login(&source, "sasl.mechanism", &s->login, why) != ERR_NONE)
        return ERR_CONFIG;
    s->key_cache = arena_alloc(&s->arena, sizeof *s->key_cache);
    if (s->login.mechanism == SASL_GSSAPI)
        return kerberos_login_new(&s->login.kerberos, &s->kerberos, why);
    if (s->login.mechanism != SASL_OAUTHBEARER)
        return ERR_NONE;
    (void)signal(SIGPIPE, SIG_IGN); /* libevent writes to the socket without MSG_NOSIGNAL */
    s->token = arena_alloc(&s->arena, sizeof *s->token);
    CHECK(s->token != NULL);
    return ERR_NONE;
}

enum err client_security_load_without_token(struct client_security *s,
                                            const struct client_settings *settings,
                                            struct errmsg *why)
{
    struct str name = client_settings_value(settings, "security.protocol");
    int protocol = str_is_null(name) ? SECURITY_PLAINTEXT : security_protocol_find(name);

    client_security_deinit(s);
    s->settings = settings;
    if (protocol < 0) {
        errmsg_set(why, "security.protocol: expected PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL");
        return ERR_CONFIG;
    }
    if (security_protocol_has_sasl(protocol) && load_sasl(s, why) != ERR_NONE)
        return ERR_CONFIG;
    s->protocol = (enum security_protocol)protocol;
    return security_protocol_has_tls(protocol) ? load_tls(s, why) : ERR_NONE;
}

enum err client_security_load(struct client_security *s, const struct client_settings *settings,
                              struct errmsg *why)
{
    enum err e = client_security_load_without_token(s, settings, why);

    if (e != ERR_NONE || s->token == NULL || fetch_token(s))
        return e;
    *why = s->token->failure;
    mention_encoding(s, why);
    return ERR_CONFIG;
}

void client_security_deinit(struct client_security *s)
{
    kerberos_login_unref(s->kerberos);
    tls_context_unref(s->tls);
    if (s->token != NULL)
        free(s->token->text);
    arena_deinit(&s->arena);
    *s = (struct client_security){0};
}
