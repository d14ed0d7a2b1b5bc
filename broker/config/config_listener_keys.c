#include "broker/config/config_listener_keys.h"

#include <stdio.h>
#include <strings.h>

#include "broker/config/config_sources.h"
#include "broker/config/config_tls.h"

#define PREFIX          "listener.name."
#define PREFIX_LEN      ((int32_t)sizeof PREFIX - 1)
#define SCOPE_BYTES_MAX 128

static const char *const protocol_names[] = {"PLAINTEXT", "SSL", "SASL_PLAINTEXT", "SASL_SSL"};

const char *security_protocol_name(int protocol)
{
    CHECK(protocol >= 0 && (size_t)protocol < ARRAY_COUNT(protocol_names));
    return protocol_names[protocol];
}

int security_protocol_find(struct str name)
{
    for (size_t i = 0; i < ARRAY_COUNT(protocol_names); i++)
        if (str_eq_nocase(name, protocol_names[i]))
            return (int)i;
    return -1;
}

int config_parse_mapping(struct str item, struct str *name)
{
    const char *colon = item.len > 0 ? memchr(item.ptr, ':', (size_t)item.len) : NULL;

    *name = STR_EMPTY;
    if (colon == NULL)
        return -1;

    int32_t size = (int32_t)(colon - item.ptr);

    *name = config_trim((struct str){item.ptr, size});
    return security_protocol_find(config_trim((struct str){colon + 1, item.len - size - 1}));
}

const char *config_controller_name(const struct config *c)
{
    return c->store->controller_name;
}

int config_controller_protocol(const struct config *c)
{
    return c->store->controller_protocol;
}

/* ---- names ---- */

static bool is_security_key(const struct config_key *k)
{
    return strncmp(k->name, "ssl.", 4) == 0 || strncmp(k->name, "sasl.", 5) == 0 ||
           strcmp(k->name, "connections.max.reauth.ms") == 0 ||
           strcmp(k->name, "principal.builder.class") == 0;
}

bool config_is_listener_limit(const struct config_key *k)
{
    return strcmp(k->name, "max.connections") == 0 ||
           strcmp(k->name, "max.connection.creation.rate") == 0;
}

const struct config_key *config_listener_key_find(struct str name, struct str *scope)
{
    if (name.len <= PREFIX_LEN || memcmp(name.ptr, PREFIX, PREFIX_LEN) != 0)
        return NULL;
    for (int32_t dot = PREFIX_LEN + 1; dot < MIN(name.len, PREFIX_LEN + SCOPE_BYTES_MAX); dot++) {
        if (name.ptr[dot] != '.')
            continue;

        const struct config_key *k =
            config_key_find((struct str){name.ptr + dot + 1, name.len - dot - 1});

        if (k != NULL && (is_security_key(k) || config_is_listener_limit(k))) {
            *scope = (struct str){name.ptr + PREFIX_LEN, dot - PREFIX_LEN};
            return k;
        }
    }
    return NULL;
}

/* ---- loading ---- */

enum err config_set_listener_value(struct config *c, const struct config_key *k,
                                   const struct config_setting *setting, struct errmsg *why)
{
    struct config_store *s = c->store;
    struct config_listener_setting **at = &s->listener_settings;

    while (*at != NULL && strcasecmp((*at)->name, setting->key) < 0)
        at = &(*at)->next;
    if (*at == NULL || strcasecmp((*at)->name, setting->key) != 0) {
        if (s->listener_setting_count == CONFIG_LISTENER_SETTINGS_MAX) {
            errmsg_set(why, "%.200s: expected at most %d settings of single listeners",
                       setting->key, CONFIG_LISTENER_SETTINGS_MAX);
            return ERR_CONFIG;
        }

        struct config_listener_setting *added = arena_alloc(&s->arena, sizeof *added);

        CHECK(added != NULL);
        *added = (struct config_listener_setting){
            .name = config_keep(s, str_from(setting->key)), .key = k, .next = *at};
        *at = added;
        s->listener_setting_count++;
    }
    config_warn_if_replaced(c, (*at)->name, &(*at)->value, setting);
    (*at)->value = setting->from;
    (*at)->value.text = config_keep(s, config_trim(str_from(setting->value)));
    s->after_secret = k->sensitive;
    return ERR_NONE;
}

/* ---- looking up ---- */

static const char *full_name(const char *listener, const char *mechanism, const char *key,
                             char out[256])
{
    (void)snprintf(out, 256, PREFIX "%s.%s%s%s", listener, mechanism != NULL ? mechanism : "",
                   mechanism != NULL ? "." : "", key);
    return out;
}

static const struct config_listener_setting *find_setting(const struct config *c, const char *name)
{
    const struct config_listener_setting *s = c->store->listener_settings;

    while (s != NULL && strcasecmp(s->name, name) != 0)
        s = s->next;
    return s;
}

/* `resource` is a node's id, or empty for the cluster. */
static struct str dynamic_value(const struct image *i, const char *resource, const char *name)
{
    const struct config_entry *entries = NULL;
    int32_t count = 0;

    (void)image_config_entries(i, CONFIG_BROKER, str_from(resource), &entries, &count);
    for (int32_t n = 0; n < count; n++)
        if (str_eq_nocase(entries[n].key, name))
            return config_trim(entries[n].value);
    return STR_NULL;
}

struct str config_listener_own_value(const struct config *c, const struct image *i,
                                     const char *listener, const char *mechanism, const char *key)
{
    const struct config_key *k = config_key_find(str_from(key));
    struct str v = STR_NULL;
    char name[256], self[16];

    (void)full_name(listener, mechanism, key, name);
    (void)snprintf(self, sizeof self, "%d", (int)c->node_id);
    if (i != NULL && (config_tls_key_is_dynamic(k) || config_is_listener_limit(k))) /* DY1 */
        v = dynamic_value(i, self, name);
    if (i != NULL && str_is_null(v) && config_is_listener_limit(k))
        v = dynamic_value(i, "", name);
    if (!str_is_null(v))
        return v;

    const struct config_listener_setting *s = find_setting(c, name);

    return s != NULL ? str_from(s->value.text) : STR_NULL;
}

struct str config_listener_value(const struct config *c, const struct image *i,
                                 const char *listener, const char *mechanism, const char *key)
{
    struct str v = config_listener_own_value(c, i, listener, mechanism, key);

    if (str_is_null(v) && mechanism != NULL)
        v = config_listener_own_value(c, i, listener, NULL, key);
    return str_is_null(v) ? config_value(c, i, key) : v;
}

int64_t config_listener_limit(const struct config *c, const struct image *i, const char *listener,
                              const char *key)
{
    struct str v = config_listener_own_value(c, i, listener, NULL, key);
    int64_t limit = 0;

    return v.len > 0 && config_parse_integer(CONFIG_TYPE_INT, v, &limit) && limit >= 0 ? limit
                                                                                       : INT32_MAX;
}

const char *config_listener_where(const struct config *c, const char *listener,
                                  const char *mechanism, const char *key, char out[512])
{
    char name[256];
    const struct config_listener_setting *s =
        find_setting(c, full_name(listener, mechanism, key, name));

    if (s == NULL)
        s = find_setting(c, full_name(listener, NULL, key, name));
    return s != NULL ? config_value_where(c, &s->value, s->name, out) : config_where(c, key, out);
}
