#include "broker/tls/tls_http.h"

#include <strings.h>

#include "broker/config/config.h"
#include "broker/tls/tls_context.h"

struct https {
    const struct jaas_option *options;
    struct tls_context *context;
    struct tls_failure failure;
};

static struct str value_of(void *ctx, const char *key)
{
    const struct https *h = ctx;
    const char *value = jaas_option(h->options, key);
    const struct config_key *k = config_key_find(str_from(key));

    return str_from(value != NULL || k == NULL ? value : k->default_value);
}

static enum err make_context(struct str (*value)(void *ctx, const char *key), void *ctx,
                             struct tls_context **out, struct errmsg *why)
{
    struct tls_settings settings;

    tls_settings_init(&settings, value, ctx);

    enum err e = tls_settings_read_files(&settings, why);

    if (e == ERR_NONE)
        e = tls_context_new(&settings, out, why);
    tls_settings_deinit(&settings);
    return e;
}

static SSL *open_tls(void *ctx, const char *host)
{
    struct https *h = ctx;

    return tls_context_open(h->context, host, &h->failure);
}

enum err tls_http_call(const struct jaas_option *options, struct http_call call,
                       struct http_result *out, struct errmsg *why)
{
    struct https h = {.options = options};

    if (strncasecmp(call.url, "https:", strlen("https:")) == 0 &&
        make_context(value_of, &h, &h.context, why) != ERR_NONE)
        return ERR_IO;
    call.open_tls = open_tls;
    call.ctx = &h;

    enum err e = http_client_call(&call, out, why);

    tls_context_unref(h.context);
    return e;
}

static struct str value_with_authorities(void *ca_location, const char *key)
{
    if (strcmp(key, tls_key_name(TLS_TRUSTSTORE_LOCATION)) == 0)
        return str_from(*(const char **)ca_location);
    if (strcmp(key, tls_key_name(TLS_TRUSTSTORE_TYPE)) == 0)
        return STR_LIT("PEM");

    const struct config_key *k = config_key_find(str_from(key));

    return str_from(k != NULL ? k->default_value : NULL);
}

enum err tls_http_context_new(const char *ca_location, struct tls_context **out, struct errmsg *why)
{
    return make_context(value_with_authorities, &ca_location, out, why);
}

SSL *tls_http_open(void *context, const char *host)
{
    return tls_context_open(context, host, NULL);
}
