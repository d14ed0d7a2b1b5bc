/* broker/schemas/json_schema_shape.h -- a subschema, split into the parts that are compared.
 *
 * Confluent's verdicts depend on this view. A subschema with several kinds of keywords, such as
 * `type` and `enum`, is an `allOf` of one part for each kind. A list of types is an `anyOf`.
 * Without `type`, keywords such as `properties` imply their type. A reference is its target.
 *
 * Thread: one at a time. Ownership: shapes lie in the arena, and borrow the schema.
 */
#ifndef FLUXMQ_BROKER_JSON_SCHEMA_SHAPE_H
#define FLUXMQ_BROKER_JSON_SCHEMA_SHAPE_H

#include "broker/schemas/json_schema.h"

enum json_shape_kind {
    JSON_SHAPE_ANYTHING,
    JSON_SHAPE_NOTHING,
    JSON_SHAPE_NULL,
    JSON_SHAPE_BOOLEAN,
    JSON_SHAPE_NUMBER,
    JSON_SHAPE_STRING,
    JSON_SHAPE_ENUM,
    JSON_SHAPE_CONST,
    /* The kinds from here on contain other shapes. */
    JSON_SHAPE_ARRAY,
    JSON_SHAPE_OBJECT,
    JSON_SHAPE_NOT,
    JSON_SHAPE_CONDITION,
    /* The kinds from here on have parts. */
    JSON_SHAPE_ALL_OF,
    JSON_SHAPE_ANY_OF,
    JSON_SHAPE_ONE_OF,
};

struct json_shape {
    enum json_shape_kind kind;
    unsigned type; /* the enum json_type that the keyword `type` demands, or 0 */
    const struct json_subschema *schema;
    const struct json_keyword *keyword; /* of a combination that the schema wrote itself */
    struct json_part *parts;            /* without repetitions */
    int32_t count;
};

struct json_part {
    const struct json_shape *shape;
    int32_t index; /* in `keyword` */
};

/* The shapes of one schema, which are made when they are first needed. */
struct json_shapes {
    const struct json_schema *schema;
    struct arena *arena;
    int64_t *steps_left;
    const struct json_shape **by_index;
};

/* If the arena is full, this makes the steps negative and returns a shape without meaning. */
const struct json_shape *json_shape_of(struct json_shapes *shapes, const struct json_subschema *s);
/* Adds a phrase such as "string and enum". */
void json_shape_describe(const struct json_shape *shape, struct buffer *out);

static inline bool json_shape_has_parts(const struct json_shape *shape)
{
    return shape->kind >= JSON_SHAPE_ALL_OF;
}

#endif
