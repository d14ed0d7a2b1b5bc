#include "broker/security/sasl_text.h"

#include <ctype.h>
#include <openssl/evp.h>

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

bool sasl_take_prefix(struct str *text, const char *prefix)
{
    int32_t size = (int32_t)strlen(prefix);

    if (text->len < size || memcmp(text->ptr, prefix, (size_t)size) != 0)
        return false;
    *text = (struct str){text->ptr + size, text->len - size};
    return true;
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
    if (sasl_take_prefix(&name, "a="))
        *authorization_id = sasl_unescape_name(a, name);
    return authorization_id->len > 0;
}

struct str sasl_unescape_name(struct arena *a, struct str name)
{
    char *text = arena_alloc(a, (size_t)MAX(name.len, 0) + 1);
    int32_t size = 0;

    while (text != NULL && name.len > 0) {
        if (sasl_take_prefix(&name, "=2C")) {
            text[size++] = ',';
        } else if (sasl_take_prefix(&name, "=3D")) {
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

/* ---- base64 ---- */

struct str base64_encode(struct arena *a, struct bytes b)
{
    uint8_t *text = arena_alloc(a, ((size_t)b.len + 2) / 3 * 4 + 1);

    if (text == NULL)
        return STR_NULL;
    return (struct str){(const char *)text, EVP_EncodeBlock(text, b.ptr, b.len)};
}

struct str base64url_encode(struct arena *a, struct bytes b)
{
    struct str text = base64_encode(a, b);
    char *digits = (char *)text.ptr;

    while (text.len > 0 && digits[text.len - 1] == '=')
        digits[--text.len] = '\0';
    for (int32_t i = 0; i < text.len; i++)
        if (digits[i] == '+' || digits[i] == '/')
            digits[i] = digits[i] == '+' ? '-' : '_';
    return text;
}

bool base64_decode(struct arena *a, struct str text, struct bytes *out)
{
    for (int padding = 0; padding < 2 && text.len > 0 && text.ptr[text.len - 1] == '='; padding++)
        text.len--;
    if (text.len < 0 || text.len % 4 == 1)
        return false;

    int32_t padded = (text.len + 3) / 4 * 4;
    uint8_t *digits = arena_alloc(a, (size_t)padded + 1);
    uint8_t *bytes = arena_alloc(a, (size_t)padded / 4 * 3 + 1);

    if (digits == NULL || bytes == NULL)
        return false;
    memset(digits, '=', (size_t)padded);
    for (int32_t i = 0; i < text.len; i++) {
        digits[i] = (uint8_t)text.ptr[i];
        if (digits[i] != '+' && digits[i] != '/' && !(isascii(digits[i]) && isalnum(digits[i])))
            return false;
    }
    *out = (struct bytes){bytes, padded / 4 * 3 - (padded - text.len)};
    return EVP_DecodeBlock(bytes, digits, padded) >= 0;
}

bool base64url_decode(struct arena *a, struct str text, struct bytes *out)
{
    char *digits = text.len >= 0 ? arena_alloc(a, (size_t)text.len + 1) : NULL;
    int32_t count = 0;

    if (digits == NULL)
        return false;
    for (int32_t i = 0; i < text.len; i++) {
        if (text.ptr[i] == '-' || text.ptr[i] == '_')
            digits[count++] = text.ptr[i] == '-' ? '+' : '/';
        else if (!isspace((unsigned char)text.ptr[i]))
            digits[count++] = text.ptr[i];
    }
    return base64_decode(a, (struct str){digits, count}, out);
}
