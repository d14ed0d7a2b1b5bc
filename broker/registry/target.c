#include "broker/registry/target.h"

#include <strings.h>

/* Takes the text up to the separator, and the separator. */
static struct str take_until(struct str *rest, char separator)
{
    const char *end = rest->len > 0 ? memchr(rest->ptr, separator, (size_t)rest->len) : NULL;
    struct str taken = end != NULL ? (struct str){rest->ptr, (int32_t)(end - rest->ptr)} : *rest;

    *rest = end != NULL ? (struct str){end + 1, rest->len - taken.len - 1} : STR_EMPTY;
    return taken;
}

static int hex_value(char c)
{
    if (c >= '0' && c <= '9')
        return c - '0';
    return (c | 0x20) >= 'a' && (c | 0x20) <= 'f' ? (c | 0x20) - 'a' + 10 : -1;
}

static bool decode(struct arena *a, struct str text, char plus, struct str *out)
{
    *out = text;
    if (memchr(text.ptr, '%', (size_t)text.len) == NULL &&
        memchr(text.ptr, '+', (size_t)text.len) == NULL)
        return true;

    char *decoded = arena_alloc(a, (size_t)text.len);
    int32_t size = 0;

    for (int32_t at = 0; decoded != NULL && at < text.len; at++) {
        if (text.ptr[at] != '%') {
            decoded[size++] = (char)(text.ptr[at] == '+' ? plus : text.ptr[at]);
            continue;
        }
        if (at + 2 >= text.len || hex_value(text.ptr[at + 1]) < 0 ||
            hex_value(text.ptr[at + 2]) < 0)
            return false;
        decoded[size++] = (char)(16 * hex_value(text.ptr[at + 1]) + hex_value(text.ptr[at + 2]));
        at += 2;
    }
    *out = (struct str){decoded, size};
    return decoded != NULL;
}

bool call_target_parse(struct arena *a, struct str text, struct call_target *out)
{
    struct str path = take_until(&text, '?');

    out->segment_count = 0;
    out->parameter_count = 0;
    while (path.len > 0) {
        struct str segment = take_until(&path, '/');

        if (segment.len > 0 && (out->segment_count == TARGET_SEGMENTS_MAX ||
                                !decode(a, segment, '+', &out->segments[out->segment_count++])))
            return false;
    }
    while (text.len > 0) {
        struct str value = take_until(&text, '&');
        struct str name = take_until(&value, '=');
        int index = out->parameter_count++;

        if (index == TARGET_PARAMETERS_MAX || !decode(a, name, ' ', &out->parameters[index].name) ||
            !decode(a, value, ' ', &out->parameters[index].value))
            return false;
    }
    return true;
}

struct str call_target_parameter(const struct call_target *t, const char *name, int index)
{
    for (int i = 0; i < t->parameter_count; i++) {
        if (str_eq_lit(t->parameters[i].name, name) && index-- == 0)
            return t->parameters[i].value;
    }
    return STR_NULL;
}

bool call_target_flag(const struct call_target *t, const char *name)
{
    struct str value = call_target_parameter(t, name, 0);

    return value.len == 4 && strncasecmp(value.ptr, "true", 4) == 0;
}
