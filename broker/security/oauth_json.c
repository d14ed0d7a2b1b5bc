#include "broker/security/oauth_json.h"

#include <ctype.h>
#include <float.h>
#include <stdio.h>
#include <stdlib.h>

#include "broker/security/sasl_text.h"
#include "protocol/base/utf8.h"

#define MARK            "\xef\xbf\xbf" /* U+FFFF, which is not a character */
#define BYTE_ORDER_MARK "\xef\xbb\xbf"

struct rewriter {
    struct str rest;
    FILE *out;
    int32_t depth;
};

static struct str take(struct rewriter *r, int32_t size)
{
    struct str taken = {r->rest.ptr, size};

    r->rest = (struct str){r->rest.ptr + size, r->rest.len - size};
    return taken;
}

static void put(const struct rewriter *r, struct str text)
{
    if (r->depth <= OAUTH_JSON_DEPTH_MAX)
        (void)fwrite(text.ptr, 1, (size_t)text.len, r->out);
}

static void put_code(const struct rewriter *r, const char *prefix, unsigned code)
{
    if (r->depth <= OAUTH_JSON_DEPTH_MAX)
        (void)fprintf(r->out, "%s%04x", prefix, code);
}

static bool is_one_of(char c, const char *set)
{
    return c != '\0' && strchr(set, c) != NULL;
}

/* The number of bytes at the start of the text that are in the set. */
static int32_t span_of(struct str text, const char *set)
{
    int32_t size = 0;

    while (size < text.len && is_one_of(text.ptr[size], set))
        size++;
    return size;
}

/* ---- strings ---- */

/* The code of the escape \uNNNN that starts `at` bytes into the text, or -1. */
static long unit_at(struct str text, int32_t at)
{
    char digits[5] = "";

    if (text.len - at < 6 || text.ptr[at] != '\\' || text.ptr[at + 1] != 'u')
        return -1;
    memcpy(digits, text.ptr + at + 2, 4);
    return strspn(digits, "0123456789abcdefABCDEF") == 4 ? strtol(digits, NULL, 16) : -1;
}

static void copy_escape(struct rewriter *r)
{
    long unit = unit_at(r->rest, 0), next = unit_at(r->rest, 6);

    if (unit >= 0xd800 && unit < 0xdc00 && next >= 0xdc00 && next < 0xe000) {
        put(r, take(r, 12));
    } else if (unit == 0 || (unit >= 0xd800 && unit < 0xe000)) {
        put_code(r, MARK, (unsigned)unit);
        (void)take(r, 6);
    } else if (unit > 0 || (r->rest.len > 1 && is_one_of(r->rest.ptr[1], "\"\\/bfnrt"))) {
        put(r, take(r, 2));
    } else {
        put_code(r, MARK, (uint8_t)*take(r, 1).ptr);
    }
}

static void copy_string(struct rewriter *r)
{
    put(r, take(r, 1));
    while (r->rest.len > 0 && *r->rest.ptr != '"') {
        uint32_t code = 0;
        int32_t size = utf8_decode(r->rest, &code);

        if (size == 0 || code == 0)
            put_code(r, MARK, (uint8_t)*take(r, 1).ptr);
        else if (code < ' ')
            put_code(r, "\\u", (uint8_t)*take(r, 1).ptr);
        else if (code == '\\')
            copy_escape(r);
        else
            put(r, take(r, size));
    }
    put(r, take(r, MIN(r->rest.len, 1)));
}

/* ---- numbers and structure ---- */

/* What is not a number is copied, and Jansson refuses it. */
static void copy_number(struct rewriter *r)
{
    struct str text = take(r, span_of(r->rest, "+-.0123456789Ee"));
    char *copy = memcpy(xcalloc(1, (size_t)text.len + 1), text.ptr, (size_t)text.len), *end = NULL;
    double value = strtod(copy, &end);
    char printed[32];

    (void)snprintf(printed, sizeof printed, "%.17g", MIN(MAX(value, -DBL_MAX), DBL_MAX));
    put(r, *end == '\0' ? str_from(printed) : text);
    free(copy);
}

static void copy_comma(struct rewriter *r)
{
    struct str comma = take(r, 1);

    (void)take(r, span_of(r->rest, " \t\r\n"));
    if (r->rest.len == 0 || !is_one_of(*r->rest.ptr, "]}"))
        put(r, comma);
}

static void copy_token(struct rewriter *r)
{
    char c = *r->rest.ptr;

    if (c == '"') {
        copy_string(r);
    } else if (c == '-' || isdigit((unsigned char)c)) {
        copy_number(r);
    } else if (c == ',') {
        copy_comma(r);
    } else {
        if (is_one_of(c, "[{") && r->depth == OAUTH_JSON_DEPTH_MAX)
            put(r, STR_LIT("null"));
        r->depth += is_one_of(c, "[{");
        put(r, take(r, 1));
        r->depth -= is_one_of(c, "]}");
    }
}

json_t *oauth_json_parse(struct str text, size_t flags)
{
    char *rewritten = NULL;
    size_t size = 0;
    struct rewriter r = {.rest = text, .out = open_memstream(&rewritten, &size)};

    CHECK(r.out != NULL);
    (void)str_take_prefix(&r.rest, BYTE_ORDER_MARK);
    while (r.rest.len > 0)
        copy_token(&r);
    CHECK(fclose(r.out) == 0);

    json_t *json = json_loadb(rewritten, size, flags | JSON_DECODE_INT_AS_REAL, NULL);

    free(rewritten);
    return json;
}

bool oauth_json_is_intact(const char *string)
{
    return strstr(string, MARK) == NULL;
}
