/* broker/schemas/avro_value.c -- the JSON values inside a schema: defaults and properties. */
#include <math.h>
#include <stdlib.h>

#include "broker/schemas/avro_number.h"
#include "broker/schemas/avro_type.h"

/* For all defaults of a schema. Unions of records can make the check exponential. */
#define DEFAULT_STEPS_MAX 2000000

static bool has_only(struct str text, const char *allowed)
{
    for (int32_t i = 0; i < text.len; i++) {
        if (text.ptr[i] == '\0' || strchr(allowed, text.ptr[i]) == NULL)
            return false;
    }
    return true;
}

bool avro_value_real(const struct json_node *n, enum avro_kind kind, double *out)
{
    if (n->kind != JSON_NODE_NUMBER && n->kind != JSON_NODE_STRING)
        return false;
    if (!has_only(n->text, "0123456789+-.eE") && !str_eq_lit(n->text, "NaN") &&
        !str_eq_lit(n->text, "Infinity") && !str_eq_lit(n->text, "-Infinity"))
        return false;

    size_t size = (size_t)n->text.len;
    char small[64], *end = NULL;
    char *text = size < sizeof small ? small : xmalloc(size + 1);

    memcpy(text, n->text.ptr, size);
    text[size] = '\0';
    *out = kind == AVRO_FLOAT ? strtof(text, &end) : strtod(text, &end);

    bool is_whole = size > 0 && end == text + size;

    if (text != small)
        free(text);
    return is_whole;
}

bool avro_value_copy_real(struct arena *a, const struct json_node *from, struct json_node *to)
{
    char text[AVRO_NUMBER_SIZE];
    double value = 0;

    if (!avro_value_real(from, AVRO_DOUBLE, &value))
        return false;
    to->kind = isfinite(value) ? JSON_NODE_NUMBER : JSON_NODE_STRING;
    return arena_str(a, str_from(avro_number_format(value, false, text)), &to->text);
}

/* Java keeps an integer of any size, and reads every other number as a double. */
static bool copy_number(struct arena *a, const struct json_node *from, struct json_node *to)
{
    if (!has_only(from->text, "-0123456789"))
        return avro_value_copy_real(a, from, to);
    return arena_str(a, str_eq_lit(from->text, "-0") ? STR_LIT("0") : from->text, &to->text);
}

static bool copy(struct arena *a, const struct json_node *from, struct json_node *to, int depth)
{
    *to = (struct json_node){.kind = from->kind, .count = from->count, .text = STR_NULL};
    if (depth > SCHEMA_DEPTH_MAX || !arena_str(a, from->key, &to->key))
        return false;
    if (from->kind == JSON_NODE_NUMBER)
        return copy_number(a, from, to);
    if (from->kind == JSON_NODE_STRING)
        return arena_str(a, from->text, &to->text);
    if (from->count == 0)
        return true;
    to->children = arena_array(a, (size_t)from->count, sizeof *to->children);
    for (int32_t i = 0; i < from->count; i++) {
        if (to->children == NULL || !copy(a, &from->children[i], &to->children[i], depth + 1))
            return false;
    }
    return true;
}

enum err avro_value_copy(struct arena *a, const struct json_node *from, struct json_node *to)
{
    return copy(a, from, to, 0) ? ERR_NONE : ERR_TOO_LARGE;
}

bool avro_value_eq(const struct json_node *a, const struct json_node *b)
{
    if (a == NULL || b == NULL)
        return a == b;

    struct buffer left, right;

    buffer_init(&left, AVRO_MEMORY_BYTES_MAX);
    buffer_init(&right, AVRO_MEMORY_BYTES_MAX);
    json_node_print(a, JSON_NODE_SORTED, &left);
    json_node_print(b, JSON_NODE_SORTED, &right);

    bool is_equal = str_eq(buffer_str(&left), buffer_str(&right));

    buffer_deinit(&right);
    buffer_deinit(&left);
    return is_equal;
}

struct budget {
    int64_t steps;
    int depth; /* its limit ends a default that contains itself */
};

static bool fits(const struct avro_type *t, const struct json_node *n, struct budget *b);
static bool has_valid_default(const struct avro_field *f, struct budget *b);

/* A field that the default lacks takes its own default. Unknown members are ignored. */
static bool fits_record(const struct avro_type *t, const struct json_node *n, struct budget *b)
{
    bool *is_given = xcalloc((size_t)t->count + 1, sizeof *is_given);
    bool is_valid = ++b->depth <= SCHEMA_DEPTH_MAX;

    b->steps -= t->count;
    for (int32_t i = 0; is_valid && i < n->count; i++) {
        int32_t at = avro_index_find(&t->index, n->children[i].key);

        b->steps -= 1 + n->children[i].key.len / 64;
        is_valid = b->steps >= 0 && (at < 0 || fits(t->fields[at].type, &n->children[i], b));
        if (at >= 0)
            is_given[at] = true;
    }
    for (int32_t i = 0; is_valid && i < t->count; i++) {
        const struct avro_field *f = &t->fields[i];

        is_valid = is_given[i] || (f->default_value != NULL && has_valid_default(f, b));
    }
    b->depth--;
    free(is_given);
    return is_valid;
}

static bool fits_elements(const struct avro_type *t, const struct json_node *n, struct budget *b)
{
    bool is_valid = ++b->depth <= SCHEMA_DEPTH_MAX;

    for (int32_t i = 0; is_valid && i < n->count; i++)
        is_valid = fits(t->element, &n->children[i], b);
    b->depth--;
    return is_valid;
}

/* As in Java, a default may fit any branch of a union, and any string fits an enum or a fixed. */
static bool fits(const struct avro_type *t, const struct json_node *n, struct budget *b)
{
    int64_t number = 0;

    if (--b->steps < 0)
        return false;
    switch (t->kind) {
    case AVRO_NULL:
        return n->kind == JSON_NODE_NULL;
    case AVRO_BOOLEAN:
        return n->kind == JSON_NODE_TRUE || n->kind == JSON_NODE_FALSE;
    case AVRO_INT:
    case AVRO_LONG:
        return n->text.len <= 20 && json_node_int64(n, &number) &&
               (t->kind == AVRO_LONG || number == (int32_t)number);
    case AVRO_FLOAT:
    case AVRO_DOUBLE:
        return n->kind == JSON_NODE_NUMBER;
    case AVRO_ARRAY:
        return n->kind == JSON_NODE_ARRAY && fits_elements(t, n, b);
    case AVRO_MAP:
        return n->kind == JSON_NODE_OBJECT && fits_elements(t, n, b);
    case AVRO_RECORD:
        return n->kind == JSON_NODE_OBJECT && fits_record(t, n, b);
    case AVRO_UNION:
        for (int32_t i = 0; i < t->count && b->steps >= 0; i++) {
            if (fits(t->branches[i], n, b))
                return true;
        }
        return false;
    default:
        return n->kind == JSON_NODE_STRING;
    }
}

static bool has_valid_default(const struct avro_field *f, struct budget *b)
{
    bool is_real = f->type->kind == AVRO_FLOAT || f->type->kind == AVRO_DOUBLE;

    /* The parser has left a string here only for NaN and the infinities. */
    if (f->default_value == NULL || (is_real && f->default_value->kind == JSON_NODE_STRING))
        return true;
    return fits(f->type, f->default_value, b);
}

bool avro_value_check_defaults(const struct avro_schema *s, struct errmsg *why)
{
    struct budget b = {DEFAULT_STEPS_MAX, 0};

    for (int32_t id = 0; id < s->named_count; id++) {
        const struct avro_type *t = s->named[id];

        for (int32_t i = 0; t->kind == AVRO_RECORD && !t->is_imported && i < t->count; i++) {
            const struct avro_field *f = &t->fields[i];
            bool needs_null = f->default_value != NULL && f->default_value->kind == JSON_NODE_NULL;

            if (has_valid_default(f, &b))
                continue;
            errmsg_set(why, "The default of the field %.*s of %.*s %s the type %.*s.%s",
                       AVRO_SHOWN(f->name), AVRO_SHOWN(t->full_name),
                       b.steps < 0 ? "takes too many steps to compare with" : "does not fit",
                       AVRO_SHOWN(f->type->full_name),
                       needs_null ? " To allow null, use a union with \"null\"." : "");
            return false;
        }
    }
    return true;
}
