#include "broker/security/sasl_text.h"

#include <ctype.h>

struct str sasl_take_field(struct str *rest, char separator)
{
    struct str field = *rest;
    const char *end = rest->len > 0 ? memchr(rest->ptr, separator, (size_t)rest->len) : NULL;

    if (end == NULL) {
        *rest = STR_NULL;
        return field;
    }
    field.len = (int32_t)(end - field.ptr);
    *rest = (struct str){end + 1, rest->len - field.len - 1};
    return field;
}

/* "y" says that the client could bind the channel but believes that the server cannot. */
bool sasl_take_gs2_header(struct str *rest, struct arena *a, struct str *authorization_id)
{
    struct str binding = sasl_take_field(rest, ','), name = sasl_take_field(rest, ',');

    *authorization_id = STR_EMPTY;
    if (str_is_null(*rest) || !(str_eq_lit(binding, "n") || str_eq_lit(binding, "y")))
        return false;
    if (name.len == 0)
        return true;
    if (str_take_prefix(&name, "a="))
        *authorization_id = sasl_unescape_name(a, name);
    return authorization_id->len > 0;
}

struct str sasl_unescape_name(struct arena *a, struct str name)
{
    char *text = arena_alloc(a, (size_t)MAX(name.len, 0) + 1);
    int32_t size = 0;

    while (text != NULL && name.len > 0) {
        if (str_take_prefix(&name, "=2C")) {
            text[size++] = ',';
        } else if (str_take_prefix(&name, "=3D")) {
            text[size++] = '=';
        } else if (*name.ptr == '=' || *name.ptr == '\0') {
            return STR_NULL;
        } else {
            text[size++] = *name.ptr++;
            name.len--;
        }
    }
    return text != NULL ? (struct str){text, size} : STR_NULL;
}

struct str sasl_escape_name(struct arena *a, struct str name)
{
    char *text = arena_alloc(a, (size_t)name.len * 3 + 1), *at = text;

    if (text == NULL)
        return STR_NULL;
    for (int32_t i = 0; i < name.len; i++) {
        if (name.ptr[i] == ',' || name.ptr[i] == '=')
            at = stpcpy(at, name.ptr[i] == ',' ? "=2C" : "=3D");
        else
            *at++ = name.ptr[i];
    }
    return (struct str){text, (int32_t)(at - text)};
}

bool sasl_is_visible(struct str text)
{
    for (int32_t i = 0; i < text.len; i++)
        if (text.ptr[i] <= ' ' || text.ptr[i] > '~')
            return false;
    return text.len > 0;
}
