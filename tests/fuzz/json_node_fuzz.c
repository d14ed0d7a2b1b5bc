/* tests/fuzz/json_node_fuzz.c -- any bytes as JSON, with and without comments and NaN.
 *
 * An accepted document prints as a text that parses and prints as the same text. Jansson accepts
 * what we accept, unless a number or a key exceeds its abilities, and the reverse.
 */
#include <jansson.h>

#include "broker/schemas/json_node.h"

#define INPUT_BYTES_MAX ((size_t)1 << 16)

static enum err reprint(struct str text, unsigned flags, enum json_node_style style,
                        struct buffer *out)
{
    const struct json_node *n;
    struct errmsg why;
    struct arena a;

    arena_init(&a, (size_t)16 << 20);
    buffer_init(out, INT32_MAX);

    enum err e = json_node_parse(&a, text, flags, &n, &why);

    if (e == ERR_NONE)
        json_node_print(n, style, out);
    arena_deinit(&a);
    return e;
}

static enum err check_round_trip(struct str text, unsigned flags, enum json_node_style style)
{
    struct buffer first, second;
    enum err e = reprint(text, flags, style, &first);

    if (e == ERR_NONE) {
        CHECK(reprint(buffer_str(&first), flags, style, &second) == ERR_NONE);
        CHECK(str_eq(buffer_str(&first), buffer_str(&second)));
        buffer_deinit(&second);
    }
    buffer_deinit(&first);
    return e;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct str text = {size > 0 ? (const char *)data : "", (int32_t)MIN(size, INPUT_BYTES_MAX)};
    enum err plain = check_round_trip(text, 0, JSON_NODE_COMPACT);
    enum err extended =
        check_round_trip(text, JSON_NODE_COMMENTS | JSON_NODE_NON_FINITE, JSON_NODE_SORTED);
    json_error_t error;
    json_t *theirs = json_loadb(text.ptr, (size_t)text.len,
                                JSON_DECODE_ANY | JSON_DECODE_INT_AS_REAL | JSON_ALLOW_NUL, &error);

    CHECK(plain != ERR_NONE || extended == ERR_NONE);
    /* Jansson overlooks a zero byte after a number or a word, and refuses a byte-order mark. */
    if (theirs != NULL && memchr(text.ptr, '\0', (size_t)text.len) == NULL)
        CHECK(plain != ERR_MALFORMED);
    if (theirs == NULL && plain == ERR_NONE && text.ptr[0] != '\xef')
        CHECK(json_error_code(&error) == json_error_numeric_overflow ||
              json_error_code(&error) == json_error_null_byte_in_key);
    json_decref(theirs);
    return 0;
}
