#include "broker/lab/canon.h"

#include <jansson.h>

#include "broker/text/rows.h"

#define EXACT_MAX 9007199254740992.0 /* 2^53 */

void canon_init(struct canon *c, struct identity identity, const char *const *ignored)
{
    static const char *const none[] = {NULL};

    c->identity = identity;
    c->ignored = ignored != NULL ? ignored : none;
    buffer_init(&c->key, INT32_MAX);
    buffer_init(&c->value, INT32_MAX);
}

void canon_deinit(struct canon *c)
{
    buffer_deinit(&c->value);
    buffer_deinit(&c->key);
}

static struct str text_of(const struct buffer *b)
{
    return b->size > 0 ? buffer_str(b) : STR_EMPTY;
}

/* ---- JSON; jansson limits the depth of these recursions ---- */

/* Returns NULL, or the integer that replaces `value`. */
static json_t *unify_numbers(json_t *value) /* NOLINT(misc-no-recursion): see above */
{
    double number = json_real_value(value);
    json_t *whole;

    for (size_t i = 0; i < json_array_size(value); i++)
        if ((whole = unify_numbers(json_array_get(value, i))) != NULL)
            json_array_set_new(value, i, whole);
    for (void *at = json_object_iter(value); at != NULL; at = json_object_iter_next(value, at))
        if ((whole = unify_numbers(json_object_iter_value(at))) != NULL)
            json_object_iter_set_new(value, at, whole);
    if (!json_is_real(value) || number < -EXACT_MAX || number > EXACT_MAX)
        return NULL;
    return (double)(json_int_t)number == number ? json_integer((json_int_t)number) : NULL;
}

/* Returns NULL unless it is an object or an array. jansson overlooks some zero bytes. */
static json_t *parse(struct str text)
{
    if (text.len <= 0 || memchr(text.ptr, 0, (size_t)text.len) != NULL)
        return NULL;

    json_t *tree = json_loadb(text.ptr, (size_t)text.len, JSON_ALLOW_NUL, NULL);

    unify_numbers(tree);
    return tree;
}

/* A path leads through arrays into each of their elements. A name may have dots itself. */
static void remove_field(json_t *value, const char *path) /* NOLINT(misc-no-recursion): see above */
{
    for (size_t i = 0; i < json_array_size(value); i++)
        remove_field(json_array_get(value, i), path);
    if (!json_is_object(value))
        return;
    json_object_del(value, path);
    for (const char *dot = strchr(path, '.'); dot != NULL; dot = strchr(dot + 1, '.'))
        remove_field(json_object_getn(value, path, (size_t)(dot - path)), dot + 1);
}

static int add_piece(const char *piece, size_t size, void *out)
{
    buffer_add(out, piece, size);
    return 0;
}

static struct str dump(const json_t *tree, struct buffer *out)
{
    buffer_truncate(out, 0);
    json_dump_callback(tree, add_piece, out, JSON_COMPACT | JSON_SORT_KEYS | JSON_ENCODE_ANY);
    return text_of(out);
}

/* ---- columns ---- */

struct columns {
    struct str rest;
    char separator; /* 0 until one is found */
    int32_t number; /* of the column that was taken last */
};

static bool next_column(struct columns *c, struct str *column)
{
    bool has_quotes = c->rest.len > 0 && c->rest.ptr[0] == '"', is_quoted = false;

    if (str_is_null(c->rest))
        return false;
    *column = c->rest;
    c->rest = STR_NULL;
    c->number++;
    for (int32_t i = 0; i < column->len; i++) {
        char x = column->ptr[i];

        is_quoted ^= has_quotes && x == '"';
        if (!is_quoted &&
            (c->separator != 0 ? x == c->separator : x == '\t' || x == '|' || x == ',')) {
            c->separator = x;
            c->rest = (struct str){column->ptr + i + 1, column->len - i - 1};
            column->len = i;
        }
    }
    return true;
}

static bool is_ignored(const struct canon *c, int32_t column)
{
    int32_t number;

    for (const char *const *name = c->ignored; *name != NULL; name++)
        if (parse_int32(str_from(*name), &number) && number == column)
            return true;
    return false;
}

static struct str without_ignored_columns(struct canon *c, struct str text)
{
    struct columns all = {.rest = text};
    struct str column;

    if (c->ignored[0] == NULL || text.len <= 0)
        return text;
    buffer_truncate(&c->value, 0);
    while (next_column(&all, &column)) {
        if (!is_ignored(c, all.number))
            buffer_add_str(&c->value, column);
        if (!str_is_null(all.rest))
            buffer_add_char(&c->value, all.separator);
    }
    return text_of(&c->value);
}

static struct str first_column(struct canon *c, struct str line)
{
    struct columns all = {.rest = line};
    struct str column;

    do {
        if (!next_column(&all, &column))
            return STR_NULL;
    } while (is_ignored(c, all.number));
    if (column.len < 2 || column.ptr[0] != '"' || column.ptr[column.len - 1] != '"')
        return column;
    buffer_truncate(&c->key, 0);
    for (int32_t i = 1; i < column.len - 1; i += column.ptr[i] == '"' ? 2 : 1)
        buffer_add_char(&c->key, column.ptr[i]);
    return text_of(&c->key);
}

/* ---- rows ---- */

/* It removes the ignored fields from `tree`, which is NULL if the text is not JSON. */
static struct str value_of(struct canon *c, struct str text, json_t *tree)
{
    if (tree == NULL)
        return without_ignored_columns(c, text);
    for (const char *const *name = c->ignored; *name != NULL; name++)
        remove_field(tree, *name);
    return dump(tree, &c->value);
}

struct canon_row canon_of_record(struct canon *c, struct bytes key, struct bytes value)
{
    struct canon_row row = {{(const char *)key.ptr, key.len}, {(const char *)value.ptr, value.len}};
    json_t *key_tree = parse(row.key), *tree = parse(row.value);

    if (key_tree != NULL)
        row.key = dump(key_tree, &c->key);
    row.value = value_of(c, row.value, tree);
    json_decref(tree);
    json_decref(key_tree);
    return row;
}

static struct str first_field(struct canon *c, json_t *tree)
{
    const json_t *first = json_is_array(tree) ? json_array_get(tree, 0)
                                              : json_object_iter_value(json_object_iter(tree));

    if (first == NULL || json_is_null(first))
        return STR_NULL;
    if (!json_is_string(first))
        return dump(first, &c->key);
    buffer_truncate(&c->key, 0);
    buffer_add_str(&c->key, row_value_text(first));
    return text_of(&c->key);
}

struct canon_row canon_of_line(struct canon *c, struct str line)
{
    json_t *tree = parse(line);
    struct canon_row row = {STR_NULL, value_of(c, line, tree)};
    struct record r = {.value = {(const uint8_t *)line.ptr, line.len}};

    if (c->identity.kind == IDENTITY_JSON)
        row.key = identity_read(&c->identity, &r, &c->key);
    if (str_is_null(row.key))
        row.key = tree != NULL ? first_field(c, tree) : first_column(c, line);
    json_decref(tree);
    return row;
}

/* ---- differences ---- */

/* While nothing differs, `name` has the path of the two values. */
/* NOLINTNEXTLINE(misc-no-recursion): jansson limits the depth */
static void compare_trees(json_t *a, json_t *b, struct buffer *name, int64_t *count)
{
    if (json_is_array(a) && json_is_array(b) && json_array_size(a) == json_array_size(b)) {
        for (size_t i = 0; i < json_array_size(a); i++)
            compare_trees(json_array_get(a, i), json_array_get(b, i), name, count);
        return;
    }
    if (!json_is_object(a) || !json_is_object(b)) {
        *count += !json_equal(a, b);
        return;
    }
    for (int side = 0; side < 2; side++) {
        json_t *own = side == 0 ? a : b;

        for (void *at = json_object_iter(own); at != NULL; at = json_object_iter_next(own, at)) {
            const char *field = json_object_iter_key(at);
            size_t size = name->size;

            if (side == 1 && json_object_get(a, field) != NULL)
                continue;
            if (*count == 0)
                buffer_printf(name, "%s%s", size > 0 ? "." : "", field);
            compare_trees(json_object_get(a, field), json_object_get(b, field), name, count);
            if (*count == 0)
                buffer_truncate(name, size);
        }
    }
}

static int64_t compare_columns(struct str a, struct str b, struct buffer *name)
{
    struct columns left = {.rest = a}, right = {.rest = b};
    struct str x, y;
    int64_t count = 0;

    while (next_column(&left, &x) && next_column(&right, &y))
        if (!str_eq(x, y) && count++ == 0)
            buffer_printf(name, "%d", left.number);
    return left.number > 1 && left.number == right.number && str_is_null(right.rest) ? count : 0;
}

int64_t canon_differences(struct str a, struct str b, struct buffer *name)
{
    json_t *left = parse(a), *right = parse(b);
    int64_t count = 0;

    if (left != NULL && right != NULL)
        compare_trees(left, right, name, &count);
    else if (left == NULL && right == NULL)
        count = compare_columns(a, b, name);
    json_decref(right);
    json_decref(left);
    return name->size > 0 ? count : 0;
}
