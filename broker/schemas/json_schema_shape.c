#include "broker/schemas/json_schema_shape.h"

#include <stdlib.h>

/* Four types, and one part for each of the other kinds of keywords. */
#define PARTS_MAX       16
#define PARTS_SHOWN_MAX 4
#define STEPS_OF_SHAPE  8

static const struct json_shape meaningless = {.kind = JSON_SHAPE_ANYTHING};

static void *allocate(struct json_shapes *shapes, int32_t count, size_t size)
{
    void *memory = arena_array(shapes->arena, (size_t)count, size);

    if (memory == NULL)
        *shapes->steps_left = -1;
    return memory;
}

static const struct json_shape *keep(struct json_shapes *shapes, struct json_shape shape)
{
    struct json_shape *kept = allocate(shapes, 1, sizeof *kept);

    *shapes->steps_left -= STEPS_OF_SHAPE;
    if (kept == NULL)
        return &meaningless;
    *kept = shape;
    return kept;
}

/* A single part stands for itself. */
static const struct json_shape *combine(struct json_shapes *shapes, const struct json_subschema *s,
                                        enum json_shape_kind kind,
                                        const struct json_shape *const *list, int32_t count)
{
    if (count == 1)
        return list[0];
    if (count == 0)
        return keep(shapes, (struct json_shape){.kind = JSON_SHAPE_ANYTHING, .schema = s});

    struct json_part *parts = allocate(shapes, count, sizeof *parts);

    if (parts == NULL)
        return &meaningless;
    for (int32_t i = 0; i < count; i++)
        parts[i] = (struct json_part){list[i], i};
    return keep(shapes,
                (struct json_shape){.kind = kind, .schema = s, .parts = parts, .count = count});
}

static const struct json_shape *shape_of_type(struct json_shapes *shapes,
                                              const struct json_subschema *s, unsigned type)
{
    static const enum json_shape_kind kinds[] = {
        JSON_SHAPE_NULL,   JSON_SHAPE_BOOLEAN, JSON_SHAPE_NUMBER, JSON_SHAPE_NUMBER,
        JSON_SHAPE_STRING, JSON_SHAPE_ARRAY,   JSON_SHAPE_OBJECT};

    return keep(shapes, (struct json_shape){.kind = kinds[__builtin_ctz(type)],
                                            .type = s->types & type,
                                            .schema = s});
}

/* Adds the part for `type`, or the parts that the keywords imply. Returns how many they are. */
static int32_t add_types(struct json_shapes *shapes, const struct json_subschema *s,
                         const struct json_shape **out)
{
    unsigned types = s->types;
    int32_t count = 0;

    for (int32_t i = 0; s->types == 0 && i < s->keyword_count; i++) {
        unsigned implied = json_schema_keyword_types(s->keywords[i].id);

        types |= implied != JSON_TYPE_ANY ? implied & ~(unsigned)JSON_TYPE_INTEGER : 0;
    }
    for (unsigned type = 1; type < JSON_TYPE_ANY; type *= 2) {
        if ((types & type) != 0)
            out[count++] = shape_of_type(shapes, s, type);
    }
    if (s->types == 0)
        return count;
    out[0] = combine(shapes, s, JSON_SHAPE_ANY_OF, out, count);
    return 1;
}

struct listing {
    const struct json_node *written;
    int64_t *steps_left;
};

static int by_text(const void *a, const void *b, void *context)
{
    const struct listing *l = context;
    int32_t i = ((const struct json_part *)a)->index, j = ((const struct json_part *)b)->index;
    int order =
        *l->steps_left < 0 ? 0 : json_value_compare(&l->written[i], &l->written[j], l->steps_left);

    return order != 0 ? order : i - j;
}

static int by_index(const void *a, const void *b)
{
    return ((const struct json_part *)a)->index - ((const struct json_part *)b)->index;
}

static const struct json_shape *shape_of_list(struct json_shapes *shapes,
                                              const struct json_subschema *s,
                                              const struct json_keyword *k,
                                              enum json_shape_kind kind)
{
    struct listing listing = {k->json->children, shapes->steps_left};
    struct json_part *parts = allocate(shapes, k->count, sizeof *parts);
    int32_t count = 1;

    if (parts == NULL)
        return &meaningless;
    for (int32_t i = 0; i < k->count; i++)
        parts[i] = (struct json_part){json_shape_of(shapes, k->schemas[i]), i};
    qsort_r(parts, (size_t)k->count, sizeof *parts, by_text, &listing);
    for (int32_t i = 1; i < k->count; i++) {
        if (json_value_compare(&listing.written[parts[count - 1].index],
                               &listing.written[parts[i].index], shapes->steps_left) != 0)
            parts[count++] = parts[i];
    }
    qsort(parts, (size_t)count, sizeof *parts, by_index);
    return keep(shapes,
                (struct json_shape){
                    .kind = kind, .schema = s, .keyword = k, .parts = parts, .count = count});
}

/* Returns NULL unless the keyword is a part of its own. */
static const struct json_shape *shape_of_keyword(struct json_shapes *shapes,
                                                 const struct json_subschema *s,
                                                 const struct json_keyword *k)
{
    switch (k->id) {
    case JSON_KEYWORD_CONST:
        return keep(shapes, (struct json_shape){.kind = JSON_SHAPE_CONST, .schema = s});
    case JSON_KEYWORD_ENUM:
        return keep(shapes, (struct json_shape){.kind = JSON_SHAPE_ENUM, .schema = s});
    case JSON_KEYWORD_NOT:
        return keep(shapes, (struct json_shape){.kind = JSON_SHAPE_NOT, .schema = s});
    case JSON_KEYWORD_IF:
        return keep(shapes, (struct json_shape){.kind = JSON_SHAPE_CONDITION, .schema = s});
    case JSON_KEYWORD_REF:
    case JSON_KEYWORD_DYNAMIC_REF:
        return json_shape_of(shapes, k->schemas[0]);
    case JSON_KEYWORD_ALL_OF:
        return shape_of_list(shapes, s, k, JSON_SHAPE_ALL_OF);
    case JSON_KEYWORD_ANY_OF:
        return shape_of_list(shapes, s, k, JSON_SHAPE_ANY_OF);
    case JSON_KEYWORD_ONE_OF:
        return shape_of_list(shapes, s, k, JSON_SHAPE_ONE_OF);
    default:
        return NULL;
    }
}

/* The recursion follows only keywords that apply in place, whose depth the parser has bounded. */
static const struct json_shape *make_shape(struct json_shapes *shapes,
                                           const struct json_subschema *s)
{
    const struct json_shape *parts[PARTS_MAX];

    if (s->json->kind == JSON_NODE_FALSE)
        return keep(shapes, (struct json_shape){.kind = JSON_SHAPE_NOTHING, .schema = s});

    int32_t count = add_types(shapes, s, parts);

    for (int32_t i = 0; i < s->keyword_count; i++) {
        parts[count] = shape_of_keyword(shapes, s, &s->keywords[i]);
        count += parts[count] != NULL;
    }
    return combine(shapes, s, JSON_SHAPE_ALL_OF, parts, count);
}

const struct json_shape *json_shape_of(struct json_shapes *shapes, const struct json_subschema *s)
{
    if (shapes->by_index == NULL) {
        *shapes->steps_left -= shapes->schema->subschema_count / 16;
        shapes->by_index =
            allocate(shapes, shapes->schema->subschema_count, sizeof *shapes->by_index);
    }
    if (shapes->by_index == NULL || *shapes->steps_left < 0)
        return &meaningless;
    if (shapes->by_index[s->index] == NULL)
        shapes->by_index[s->index] = make_shape(shapes, s);
    return shapes->by_index[s->index];
}

static const char *name_of(const struct json_shape *shape)
{
    static const char *const names[] = {
        [JSON_SHAPE_ANYTHING] = "any value",
        [JSON_SHAPE_NOTHING] = "no value",
        [JSON_SHAPE_NULL] = "null",
        [JSON_SHAPE_BOOLEAN] = "boolean",
        [JSON_SHAPE_NUMBER] = "number",
        [JSON_SHAPE_STRING] = "string",
        [JSON_SHAPE_ENUM] = "enum",
        [JSON_SHAPE_CONST] = "const",
        [JSON_SHAPE_ARRAY] = "array",
        [JSON_SHAPE_OBJECT] = "object",
        [JSON_SHAPE_NOT] = "not",
        [JSON_SHAPE_CONDITION] = "if",
        [JSON_SHAPE_ALL_OF] = "allOf",
        [JSON_SHAPE_ANY_OF] = "anyOf",
        [JSON_SHAPE_ONE_OF] = "oneOf",
    };

    return shape->type == JSON_TYPE_INTEGER ? "integer" : names[shape->kind];
}

void json_shape_describe(const struct json_shape *shape, struct buffer *out)
{
    bool is_named = shape->keyword != NULL;
    const char *joint = shape->kind == JSON_SHAPE_ALL_OF ? " and " : " or ";

    if (is_named || shape->count == 0)
        buffer_printf(out, "%s%s", name_of(shape), is_named ? "(" : "");
    for (int32_t i = 0; i < MIN(shape->count, PARTS_SHOWN_MAX); i++) {
        buffer_add_text(out, i == 0 ? "" : is_named ? ", " : joint);
        buffer_add_text(out, name_of(shape->parts[i].shape));
    }
    if (shape->count > PARTS_SHOWN_MAX)
        buffer_add_text(out, ", ...");
    if (is_named)
        buffer_add_char(out, ')');
}
