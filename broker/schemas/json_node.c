#include "broker/schemas/json_node.h"

#include <stdlib.h>

const struct json_node *json_node_get(const struct json_node *object, const char *key)
{
    if (object == NULL || object->kind != JSON_NODE_OBJECT)
        return NULL;

    struct str wanted = str_from(key);

    for (int32_t i = 0; i < object->count; i++) {
        if (str_eq(object->children[i].key, wanted))
            return &object->children[i];
    }
    return NULL;
}

bool json_node_int64(const struct json_node *n, int64_t *out)
{
    return n != NULL && n->kind == JSON_NODE_NUMBER && parse_int64(n->text, out);
}

static int by_key(const void *a, const void *b)
{
    return str_cmp(((const struct json_node *)a)->key, ((const struct json_node *)b)->key);
}

static void print_value(const struct json_node *n, enum json_node_style style, int depth,
                        struct buffer *out);

static void start_line(enum json_node_style style, int depth, struct buffer *out)
{
    if (style == JSON_NODE_INDENTED)
        buffer_printf(out, "\n%*s", 2 * depth, "");
}

static void print_children(const struct json_node *n, enum json_node_style style, int depth,
                           struct buffer *out)
{
    bool is_object = n->kind == JSON_NODE_OBJECT;
    const struct json_node *children = n->children;
    struct json_node *sorted = NULL;

    if (is_object && style == JSON_NODE_SORTED && n->count > 1) {
        sorted = xcalloc((size_t)n->count, sizeof *sorted);
        memcpy(sorted, children, (size_t)n->count * sizeof *sorted);
        qsort(sorted, (size_t)n->count, sizeof *sorted, by_key);
        children = sorted;
    }
    buffer_add_char(out, is_object ? '{' : '[');
    for (int32_t i = 0; i < n->count && !out->overflowed; i++) {
        if (i > 0)
            buffer_add_char(out, ',');
        start_line(style, depth + 1, out);
        if (is_object) {
            buffer_add_json_string(out, children[i].key);
            buffer_add_text(out, style == JSON_NODE_INDENTED ? ": " : ":");
        }
        print_value(&children[i], style, depth + 1, out);
    }
    if (n->count > 0)
        start_line(style, depth, out);
    buffer_add_char(out, is_object ? '}' : ']');
    free(sorted);
}

static void print_value(const struct json_node *n, enum json_node_style style, int depth,
                        struct buffer *out)
{
    switch (n->kind) {
    case JSON_NODE_NULL:
        buffer_add_text(out, "null");
        break;
    case JSON_NODE_FALSE:
        buffer_add_text(out, "false");
        break;
    case JSON_NODE_TRUE:
        buffer_add_text(out, "true");
        break;
    case JSON_NODE_NUMBER:
        buffer_add_str(out, n->text);
        break;
    case JSON_NODE_STRING:
        buffer_add_json_string(out, n->text);
        break;
    case JSON_NODE_ARRAY:
    case JSON_NODE_OBJECT:
        print_children(n, style, depth, out);
        break;
    }
}

void json_node_print(const struct json_node *n, enum json_node_style style, struct buffer *out)
{
    print_value(n, style, 0, out);
}
