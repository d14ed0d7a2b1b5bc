/* broker/schemas/json_node.h -- a JSON document as a tree that loses nothing.
 *
 * Members keep their order and numbers keep their text, which Jansson cannot do: it refuses
 * 2^64 - 1, and prints 0.1 with 17 digits. jsoncons does the parsing.
 *
 * Thread: any. Ownership: the tree and its strings lie in the arena.
 */
#ifndef FLUXMQ_BROKER_JSON_NODE_H
#define FLUXMQ_BROKER_JSON_NODE_H

#include "protocol/base/arena.h"
#include "protocol/base/buffer.h"
#include "protocol/base/err.h"

/* Arrays and objects inside each other. */
#define JSON_NODE_DEPTH_MAX 512

enum json_node_kind {
    JSON_NODE_NULL,
    JSON_NODE_FALSE,
    JSON_NODE_TRUE,
    JSON_NODE_NUMBER,
    JSON_NODE_STRING,
    JSON_NODE_ARRAY,
    JSON_NODE_OBJECT,
};

struct json_node {
    enum json_node_kind kind;
    int32_t count;              /* of the children */
    struct json_node *children; /* the elements of an array, or the members of an object */
    struct str key;             /* of a member; otherwise null */
    struct str text;            /* a string's valid UTF-8, or a number as it was written */
};

enum json_node_flag {
    JSON_NODE_COMMENTS = 1, /* both kinds of C's comments are skipped */
    /* NaN, Infinity and -Infinity are numbers, as Python and Java write them. */
    JSON_NODE_NON_FINITE = 2,
};

/* Skips a byte-order mark. If a key is repeated, the member keeps its first place and its last
 * value. Errors: ERR_MALFORMED with line and column, ERR_TOO_LARGE (the depth or the arena). */
MUST_USE enum err json_node_parse(struct arena *a, struct str text, unsigned flags,
                                  const struct json_node **out, struct errmsg *why);

/* Returns NULL if `object` is NULL, is no object or lacks the key. It searches linearly. */
const struct json_node *json_node_get(const struct json_node *object, const char *key);
/* Returns false unless `n` is a number without fraction and exponent that fits. */
MUST_USE bool json_node_int64(const struct json_node *n, int64_t *out);

enum json_node_style {
    JSON_NODE_COMPACT,
    JSON_NODE_SORTED,   /* compact, with the members of each object ordered by key */
    JSON_NODE_INDENTED, /* by two spaces, with one member or element on a line */
};
void json_node_print(const struct json_node *n, enum json_node_style style, struct buffer *out);

#endif
