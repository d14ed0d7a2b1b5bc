/* broker/config/config_parse.c -- turns the text of a setting into values. */
#include "broker/config/config_keys.h"

#include <math.h>
#include <stdio.h>
#include <strings.h>

/* What Java's String.trim() takes away. */
struct str config_trim(struct str s)
{
    while (s.len > 0 && (unsigned char)s.ptr[0] <= ' ') {
        s.ptr++;
        s.len--;
    }
    while (s.len > 0 && (unsigned char)s.ptr[s.len - 1] <= ' ')
        s.len--;
    return s;
}

bool config_list_next(struct str *rest, struct str *item)
{
    if (rest->len < 0)
        return false;

    const char *comma = rest->len > 0 ? memchr(rest->ptr, ',', (size_t)rest->len) : NULL;

    if (comma == NULL) {
        *item = config_trim(*rest);
        rest->len = -1;
        return true;
    }
    *item = config_trim((struct str){rest->ptr, (int32_t)(comma - rest->ptr)});
    rest->len -= (int32_t)(comma - rest->ptr) + 1;
    rest->ptr = comma + 1;
    return true;
}

bool config_list_has(struct str list, const char *word)
{
    struct str item;

    while (config_list_next(&list, &item))
        if (str_eq_lit(item, word))
            return true;
    return false;
}

bool str_eq_nocase(struct str a, const char *b)
{
    size_t n = strlen(b);

    return a.len >= 0 && (size_t)a.len == n && strncasecmp(a.ptr, b, n) == 0;
}

/* Java's parsers take a leading '+' too. */
struct str config_skip_plus(struct str s)
{
    if (s.len > 1 && s.ptr[0] == '+' && s.ptr[1] != '-') {
        s.ptr++;
        s.len--;
    }
    return s;
}

bool config_parse_double(struct str text, double *out)
{
    char last = text.len > 0 ? text.ptr[text.len - 1] : '\0';

    if (last == 'd' || last == 'D' || last == 'f' || last == 'F')
        text.len--; /* Java's literal suffixes */
    return parse_double(config_skip_plus(text), out) && isfinite(*out);
}

bool config_parse_integer(enum config_type type, struct str text, int64_t *out)
{
    if (!parse_int64(config_skip_plus(text), out))
        return false;
    if (type == CONFIG_TYPE_INT)
        return *out >= INT32_MIN && *out <= INT32_MAX;
    if (type == CONFIG_TYPE_SHORT)
        return *out >= INT16_MIN && *out <= INT16_MAX;
    return true;
}

bool config_parse_replica(struct str text, int32_t *partition, int32_t *broker)
{
    const char *colon = text.len > 0 ? memchr(text.ptr, ':', (size_t)text.len) : NULL;

    if (colon == NULL)
        return false;

    int32_t before = (int32_t)(colon - text.ptr);

    return parse_int32((struct str){text.ptr, before}, partition) &&
           parse_int32((struct str){colon + 1, text.len - before - 1}, broker) && *partition >= 0 &&
           *broker >= 0;
}

bool config_is_host_char(char c)
{
    return (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z') || (c >= '0' && c <= '9') || c == '-' ||
           c == '_' || c == '.' || c == '%' || c == ':';
}

bool config_parse_host_port(struct str text, char *host, size_t host_size, int *port)
{
    struct str h = text;
    int32_t v, colon = text.len - 1;

    while (colon >= 0 && text.ptr[colon] != ':')
        colon--;
    if (colon < 0 || !parse_int32((struct str){text.ptr + colon + 1, text.len - colon - 1}, &v) ||
        v < 0 || v > 65535)
        return false;
    h.len = colon;
    if (h.len >= 2 && h.ptr[0] == '[' && h.ptr[h.len - 1] == ']') {
        h.ptr++;
        h.len -= 2;
    } else if (h.len > 0 && memchr(h.ptr, ':', (size_t)h.len) != NULL) {
        return false; /* an IPv6 address without brackets: which colon ends it? */
    }
    for (int32_t i = 0; i < h.len; i++)
        if (!config_is_host_char(h.ptr[i]))
            return false;
    if ((size_t)h.len >= host_size)
        return false;
    memcpy(host, h.ptr, (size_t)h.len);
    host[h.len] = '\0';
    *port = v;
    return true;
}

bool config_parse_host_limit(struct str text, char host[256], int32_t *limit)
{
    const char *colon = text.len > 0 ? memrchr(text.ptr, ':', (size_t)text.len) : NULL;

    if (colon == NULL)
        return false;

    int32_t size = (int32_t)(colon - text.ptr);
    struct str name = config_trim((struct str){text.ptr, size});

    if (name.len > 2 && name.ptr[0] == '[' && name.ptr[name.len - 1] == ']' &&
        memchr(name.ptr, ':', (size_t)name.len) != NULL)
        name = (struct str){name.ptr + 1, name.len - 2};
    if (name.len <= 0 || name.len > 253 || /* the longest that DNS has */
        !parse_int32(config_trim((struct str){colon + 1, text.len - size - 1}), limit) ||
        *limit < 0)
        return false;
    for (int32_t i = 0; i < name.len; i++)
        if (!config_is_host_char(name.ptr[i]))
            return false;
    (void)snprintf(host, 256, "%.*s", STR_ARG(name));
    return true;
}
