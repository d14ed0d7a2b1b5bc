#include "broker/links/link_schema_source.h"

#include <stdio.h>

#include "broker/config/config_keys.h"
#include "broker/links/link_source.h"
#include "broker/text/words.h"
#include "protocol/base/base64.h"

#define ARENA_BYTES_MAX ((size_t)64 << 20)
#define REQUEST_MS      15000
#define URLS_MAX        16

/* Confluent's clients take these keys with and without the prefix. */
static struct str value_of(const struct link_schema_source *s, const char *key)
{
    char prefixed[128];

    (void)snprintf(prefixed, sizeof prefixed, "schema.registry.%s", key);

    struct str value = client_settings_value(&s->settings, prefixed);

    return str_is_null(value) && strncmp(key, "ssl.", 4) != 0
               ? client_settings_value(&s->settings, key)
               : value;
}

static bool read_file(struct link_schema_source *s, struct str dir, const char *name,
                      struct errmsg *why)
{
    char path[LINK_PATH_BYTES_MAX];

    if (!link_source_find(dir, name, path, why) ||
        !client_settings_add_file(&s->settings, path, why) ||
        !client_settings_resolve(&s->settings, why))
        return false;
    link_source_anchor_paths(&s->settings, path);
    return true;
}

static bool check_url(struct str *url, const char *place, struct errmsg *why)
{
    enum registry_url verdict = registry_source_check_url(url);

    if (verdict == REGISTRY_URL_HAS_LOGIN)
        errmsg_set(why,
                   "%s must not hold credentials; put them into the link's file as "
                   "basic.auth.user.info=USER:PASSWORD",
                   place);
    else if (verdict == REGISTRY_URL_MALFORMED)
        errmsg_set(why, "%s must be a URL without a query, such as http://registry:8081", place);
    return verdict == REGISTRY_URL_VALID;
}

static bool choose_url(struct link_schema_source *s, struct str list, const char *place,
                       unsigned turn, struct errmsg *why)
{
    struct str urls[URLS_MAX], url;
    unsigned count = 0;

    while (count < URLS_MAX && words_split(&list, ',', &url)) {
        url = config_trim(url);
        if (url.len == 0)
            continue;
        if (!check_url(&url, place, why))
            return false;
        urls[count++] = url;
    }
    if (count == 0) {
        errmsg_set(why, "%s is missing; add it, or run `fluxmq link alter --no-schemas`", place);
        return false;
    }
    s->registry.url = arena_printf(&s->arena, "%.*s", STR_ARG(urls[turn % count]));
    return true;
}

static bool is_token(struct str text)
{
    for (int32_t i = 0; i < text.len; i++)
        if ((unsigned char)text.ptr[i] <= ' ' || (unsigned char)text.ptr[i] > '~')
            return false;
    return text.len > 0;
}

static bool check_origin(const struct link_schema_source *s, const char *key, const char *allowed,
                         struct errmsg *why)
{
    struct str origin = value_of(s, key);

    if (origin.len <= 0 || str_eq_nocase(origin, allowed))
        return true;
    errmsg_set(why, "%s in the link's file must be %s", key, allowed);
    return false;
}

static bool read_login(struct link_schema_source *s, struct errmsg *why)
{
    struct str pair = value_of(s, "basic.auth.user.info"), token = value_of(s, "bearer.auth.token");

    if (!check_origin(s, "basic.auth.credentials.source", "USER_INFO", why) ||
        !check_origin(s, "bearer.auth.credentials.source", "STATIC_TOKEN", why))
        return false;
    if (pair.len > 0 && memchr(pair.ptr, ':', (size_t)pair.len) == NULL) {
        errmsg_set(why, "basic.auth.user.info in the link's file must be USER:PASSWORD");
        return false;
    }
    if (token.len > 0 && (pair.len > 0 || !is_token(token))) {
        errmsg_set(why, "bearer.auth.token in the link's file must be only a token, and the file "
                        "must not also have basic.auth.user.info");
        return false;
    }
    if (pair.len > 0)
        token = base64_encode(&s->arena, (struct bytes){(const uint8_t *)pair.ptr, pair.len});
    if (token.len > 0)
        s->registry.authorization =
            arena_printf(&s->arena, "%s %.*s", pair.len > 0 ? "Basic" : "Bearer", STR_ARG(token))
                .ptr;
    return true;
}

static struct str tls_value(void *ctx, const char *key)
{
    const struct link_schema_source *s = ctx;
    struct str value = value_of(s, key);

    return str_is_null(value) ? str_from(config_key_find(str_from(key))->default_value) : value;
}

static bool load_tls(struct link_schema_source *s, struct errmsg *why)
{
    struct tls_settings settings;
    struct errmsg cause = {""};

    tls_settings_init(&settings, tls_value, s);

    bool ok = tls_settings_read_files(&settings, &cause) == ERR_NONE &&
              tls_context_new(&settings, &s->registry.tls, &cause) == ERR_NONE;

    tls_settings_deinit(&settings);
    if (!ok)
        errmsg_set(why, "%.400s; check the keys schema.registry.ssl.* in the link's file",
                   cause.text);
    return ok;
}

bool link_schema_source_init(struct link_schema_source *s, struct str dir,
                             const struct link_settings *link, unsigned turn, struct errmsg *why)
{
    *s = (struct link_schema_source){
        .registry = {.timeout_ms = REQUEST_MS,
                     .trust_setting = "schema.registry.ssl.truststore.location in the link's file",
                     .login_setting = "the link a file with this URL as schema.registry.url, and "
                                      "with basic.auth.user.info or bearer.auth.token"},
        .settings = {.arena = &s->arena, .keeps_registry_keys = true}};
    arena_init(&s->arena, ARENA_BYTES_MAX);

    bool ok = link->source_config.len == 0
                  ? choose_url(s, link->schema_source, "the URL of --schemas", turn, why)
                  : read_file(s, dir, link->source_config.ptr, why) &&
                        choose_url(s, value_of(s, "url"), "schema.registry.url in the link's file",
                                   turn, why) &&
                        read_login(s, why);

    return ok && (!registry_source_is_https(s->registry.url) || load_tls(s, why));
}

void link_schema_source_deinit(struct link_schema_source *s)
{
    tls_context_unref(s->registry.tls);
    arena_deinit(&s->arena);
    *s = (struct link_schema_source){0};
}
