#include "protocol/base/base64.h"

#include <ctype.h>

static const char alphabet[] = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";

struct str base64_write(struct bytes b, char *out)
{
    char *at = out;

    for (int64_t i = 0; i < b.len; i += 3) {
        int64_t left = b.len - i;
        uint32_t group = (uint32_t)b.ptr[i] << 16 | (left > 1 ? (uint32_t)b.ptr[i + 1] << 8 : 0) |
                         (left > 2 ? b.ptr[i + 2] : 0U);

        memset(at, '=', 4);
        for (int k = 0; k < 4 && k <= left; k++)
            at[k] = alphabet[group >> (18 - 6 * k) & 63];
        at += 4;
    }
    *at = '\0';
    return (struct str){out, (int32_t)(at - out)};
}

struct str base64_encode(struct arena *a, struct bytes b)
{
    char *text = arena_alloc(a, BASE64_TEXT_SIZE(MAX(b.len, 0)));

    return text != NULL ? base64_write(b, text) : STR_NULL;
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

/* Returns -1 for a character outside the alphabet. */
static int value_of(char c)
{
    if (c >= 'A' && c <= 'Z')
        return c - 'A';
    if (c >= 'a' && c <= 'z')
        return c - 'a' + 26;
    if (c >= '0' && c <= '9')
        return c - '0' + 52;
    return c == '+' ? 62 : c == '/' ? 63 : -1;
}

bool base64_decode(struct arena *a, struct str text, struct bytes *out)
{
    for (int padding = 0; padding < 2 && text.len > 0 && text.ptr[text.len - 1] == '='; padding++)
        text.len--;
    if (text.len < 0 || text.len % 4 == 1)
        return false;

    uint8_t *bytes = arena_alloc(a, (size_t)text.len / 4 * 3 + 3);
    uint32_t bits = 0;
    int32_t size = 0;

    if (bytes == NULL)
        return false;
    for (int32_t i = 0; i < text.len; i++) {
        int value = value_of(text.ptr[i]);

        if (value < 0)
            return false;
        bits = (bits & 63) << 6 | (uint32_t)value;
        if (i % 4 > 0) /* each digit of a group but the first completes a byte */
            bytes[size++] = (uint8_t)(bits >> (6 - 2 * (i % 4)) & 255);
    }
    *out = (struct bytes){bytes, size};
    return true;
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
