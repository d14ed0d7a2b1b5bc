/* broker/config/config_store.c -- the static values and the place where each was set. */
#include "broker/config/config_sources.h"

#include <stdarg.h>
#include <stdio.h>

const char *config_keep(struct config_store *s, struct str text)
{
    char *copy = arena_alloc(&s->arena, (size_t)MAX(text.len, 0) + 1);

    CHECK(copy != NULL);
    if (text.len > 0)
        memcpy(copy, text.ptr, (size_t)text.len);
    return copy;
}

void config_warn(struct config_store *s, enum log_level level, const char *fmt, ...)
{
    struct config_warning *w = arena_alloc(&s->arena, sizeof *w);
    char text[1024];
    va_list args;

    CHECK(w != NULL);
    va_start(args, fmt);
    vsnprintf(text, sizeof text, fmt, args);
    va_end(args);
    w->level = level;
    w->text = config_keep(s, str_from(text));
    *s->warnings_end = w;
    s->warnings_end = &w->next;
}

const struct config_static_value *config_static_of(const struct config *c,
                                                   const struct config_key *k)
{
    CHECK(k != NULL);
    return &c->store->values[k - config_broker_keys];
}

const struct config_static_value *config_static(const struct config *c, const char *name)
{
    return config_static_of(c, config_key_find(str_from(name)));
}

struct str config_static_text(const struct config *c, const char *name)
{
    return str_from(config_static(c, name)->text);
}

bool config_is_set(const struct config *c, const char *name)
{
    return config_static(c, name)->origin != ORIGIN_DEFAULT;
}

int64_t config_static_number(const struct config *c, const char *name)
{
    int64_t v = 0;

    CHECK(config_parse_integer(CONFIG_TYPE_LONG, config_static_text(c, name), &v));
    return v;
}

bool config_static_bool(const struct config *c, const char *name)
{
    return str_eq_nocase(config_static_text(c, name), "true");
}

const char *config_source_name(const struct config *c, const struct config_static_value *v,
                               char out[256])
{
    if (v->origin == ORIGIN_FILE)
        snprintf(out, 256, "%s:%d", c->store->file, v->line);
    else if (v->origin == ORIGIN_ENVIRONMENT)
        snprintf(out, 256, "%s", v->variable);
    else
        snprintf(out, 256, "%s", v->origin == ORIGIN_OVERRIDE ? "command line" : "");
    return out;
}

const char *config_value_where(const struct config *c, const struct config_static_value *v,
                               const char *name, char out[512])
{
    char source[256];

    snprintf(out, 512, "%s%s%s", config_source_name(c, v, source),
             v->origin == ORIGIN_DEFAULT ? "" : ": ", name);
    return out;
}

const char *config_where(const struct config *c, const char *name, char out[512])
{
    return config_value_where(c, config_static(c, name), name, out);
}
