/* The rules for types, bounds, enums and combinations. */
#include <stdlib.h>

#include "broker/schemas/json_schema_diff.h"

#define SHOWN_SIZE 80

/* Messages are built in functions of their own, so that their buffers do not add to the stack of
 * the recursion. */
#define NOT_INLINED __attribute__((noinline))

/* ---- keywords with a plain value ---- */

enum narrowing { IF_HIGHER, IF_LOWER, IF_DIFFERENT, IF_NO_DIVISOR };

static const struct limit {
    enum json_shape_kind kind;
    enum json_keyword_id id;
    enum narrowing narrowing;
    const char *added, *narrowed;
} limits[] = {
#define LOWER_BOUND(kind, id)                                                                      \
    {                                                                                              \
        JSON_SHAPE_##kind, JSON_KEYWORD_##id, IF_HIGHER, #id "_ADDED", #id "_INCREASED"            \
    }
#define UPPER_BOUND(kind, id)                                                                      \
    {                                                                                              \
        JSON_SHAPE_##kind, JSON_KEYWORD_##id, IF_LOWER, #id "_ADDED", #id "_DECREASED"             \
    }
    LOWER_BOUND(NUMBER, MINIMUM),
    UPPER_BOUND(NUMBER, MAXIMUM),
    LOWER_BOUND(NUMBER, EXCLUSIVE_MINIMUM),
    UPPER_BOUND(NUMBER, EXCLUSIVE_MAXIMUM),
    LOWER_BOUND(STRING, MIN_LENGTH),
    UPPER_BOUND(STRING, MAX_LENGTH),
    LOWER_BOUND(ARRAY, MIN_ITEMS),
    UPPER_BOUND(ARRAY, MAX_ITEMS),
    LOWER_BOUND(ARRAY, MIN_CONTAINS),
    UPPER_BOUND(ARRAY, MAX_CONTAINS),
    LOWER_BOUND(OBJECT, MIN_PROPERTIES),
    UPPER_BOUND(OBJECT, MAX_PROPERTIES),
    {JSON_SHAPE_NUMBER, JSON_KEYWORD_MULTIPLE_OF, IF_NO_DIVISOR, "MULTIPLE_OF_ADDED",
     "MULTIPLE_OF_CHANGED"},
    {JSON_SHAPE_STRING, JSON_KEYWORD_PATTERN, IF_DIFFERENT, "PATTERN_ADDED", "PATTERN_CHANGED"},
    {JSON_SHAPE_ARRAY, JSON_KEYWORD_UNIQUE_ITEMS, IF_DIFFERENT, "UNIQUE_ITEMS_ADDED", NULL},
    {JSON_SHAPE_CONST, JSON_KEYWORD_CONST, IF_DIFFERENT, NULL, "ENUM_ARRAY_CHANGED"},
};

/* Returns the finding's type, or NULL if the reader's value is as wide as the writer's. */
static const char *narrowing_of(struct json_diff *d, const struct limit *l,
                                const struct json_node *w, const struct json_node *r)
{
    int order = json_value_compare(r, w, d->steps_left);

    if (order == 0 || (l->narrowing == IF_HIGHER && order < 0) ||
        (l->narrowing == IF_LOWER && order > 0))
        return NULL;
    if (l->narrowing != IF_NO_DIVISOR)
        return l->narrowed;
    *d->steps_left -= 16;
    if (json_value_is_multiple(w, r))
        return NULL;
    return json_value_is_multiple(r, w) ? "MULTIPLE_OF_EXPANDED" : l->narrowed;
}

/* A trial prints nothing. */
static void show(struct json_diff *d, const struct json_node *n, char out[SHOWN_SIZE])
{
    out[0] = '\0';
    if (!d->is_trial) {
        *d->steps_left -= 20 + 10 * MIN(n->count, 50) + n->text.len / 8;
        json_value_excerpt(n, out, SHOWN_SIZE);
    }
}

NOT_INLINED static void compare_limits(struct json_diff *d, const struct json_shape *w,
                                       const struct json_shape *r)
{
    for (const struct limit *l = limits; l < limits + ARRAY_COUNT(limits); l++) {
        const struct json_keyword *read =
            l->kind == r->kind ? json_schema_keyword(r->schema, l->id) : NULL;

        if (read == NULL)
            continue;

        const struct json_keyword *written = json_schema_keyword(w->schema, l->id);
        const char *type = written ? narrowing_of(d, l, written->json, read->json) : l->added;
        char read_value[SHOWN_SIZE], written_value[SHOWN_SIZE] = "no such restriction";

        if (type == NULL)
            continue;
        show(d, read->json, read_value);
        if (written != NULL)
            show(d, written->json, written_value);
        json_diff_error(d, type, "%s has \"%.*s\": %s, and %s has %s", d->reader,
                        STR_ARG(read->json->key), read_value, d->writer, written_value);
    }
}

static const struct json_node *first_not_in(struct json_diff *d, const struct json_node *values,
                                            const struct json_node *others)
{
    for (int32_t i = 0; i < values->count && json_diff_proceed(d, 1); i++) {
        if (!json_value_is_in(&values->children[i], others, d->steps_left))
            return &values->children[i];
    }
    return NULL;
}

NOT_INLINED static void compare_enums(struct json_diff *d, const struct json_shape *w,
                                      const struct json_shape *r)
{
    const struct json_node *written = json_schema_keyword(w->schema, JSON_KEYWORD_ENUM)->json;
    const struct json_node *read = json_schema_keyword(r->schema, JSON_KEYWORD_ENUM)->json;
    const struct json_node *missing = first_not_in(d, written, read);
    char shown[SHOWN_SIZE];

    if (missing == NULL)
        return;

    bool also_adds = !d->is_trial && first_not_in(d, read, written) != NULL;

    show(d, missing, shown);
    json_diff_error(d, also_adds ? "ENUM_ARRAY_CHANGED" : "ENUM_ARRAY_NARROWED",
                    "the enum of %s lacks the value %s, which %s allows", d->reader, shown,
                    d->writer);
}

/* ---- types ---- */

NOT_INLINED static void report_types(struct json_diff *d, const char *type,
                                     const struct json_shape *w, const struct json_shape *r)
{
    struct buffer written, read;

    buffer_init(&written, INT32_MAX);
    buffer_init(&read, INT32_MAX);
    if (!d->is_trial) {
        json_shape_describe(w, &written);
        json_shape_describe(r, &read);
    }
    json_diff_error(d, type, "%s has %.*s, which does not cover %.*s in %s", d->reader,
                    STR_ARG(buffer_str(&read)), STR_ARG(buffer_str(&written)), d->writer);
    buffer_deinit(&read);
    buffer_deinit(&written);
}

static void compare_demanded_types(struct json_diff *d, const struct json_shape *w,
                                   const struct json_shape *r)
{
    if (r->type == JSON_TYPE_INTEGER && w->type != JSON_TYPE_INTEGER)
        report_types(d, "TYPE_NARROWED", w, r);
    else if (r->type != 0 && w->type == 0)
        json_diff_warning(d, "TYPE_NARROWED", "%s demands the type %s, and %s has no \"type\"",
                          d->reader, json_schema_type_name(r->type), d->writer);
}

/* Kafka Connect has written decimals both as strings and as numbers. */
static bool is_connect_bytes(const struct json_shape *shape)
{
    const struct json_node *type = json_value_member(shape->schema->json, STR_LIT("connect.type"));

    return type != NULL && type->kind == JSON_NODE_STRING && str_eq_lit(type->text, "bytes");
}

/* ---- not, and the keywords that Confluent does not compare ---- */

static void compare_negations(struct json_diff *d, const struct json_shape *w,
                              const struct json_shape *r)
{
    if (!json_diff_fits(d, json_diff_shape(d, json_diff_child(r->schema, JSON_KEYWORD_NOT)),
                        json_diff_shape(d, json_diff_child(w->schema, JSON_KEYWORD_NOT))))
        json_diff_error(d, "NOT_TYPE_EXTENDED", "\"not\" excludes more in %s than in %s", d->reader,
                        d->writer);
}

void json_diff_unchecked(struct json_diff *d, const struct json_subschema *w,
                         const struct json_subschema *r, struct str key)
{
    if (d->is_trial || r == NULL)
        return;

    const struct json_shape *read = json_diff_shape(d, r);
    size_t outside = json_diff_enter(d, key);

    if (w != NULL && json_diff_fits(d, json_diff_shape(d, w), read))
        json_diff_descend(d, json_diff_shape(d, w), read);
    else if (read->kind != JSON_SHAPE_ANYTHING)
        json_diff_warning(d, "UNCHECKED_KEYWORD_CHANGED", "%s may refuse values that %s allows",
                          d->reader, d->writer);
    json_diff_leave(d, outside);
}

static void compare_conditions(struct json_diff *d, const struct json_subschema *w,
                               const struct json_subschema *r)
{
    const struct json_subschema *written = json_diff_child(w, JSON_KEYWORD_IF);
    const struct json_subschema *read = json_diff_child(r, JSON_KEYWORD_IF);

    if (!d->is_trial && json_value_compare(written->json, read->json, d->steps_left) != 0)
        json_diff_warning(d, "UNCHECKED_KEYWORD_CHANGED",
                          "\"if\" differs, so %s may refuse values that %s allows", d->reader,
                          d->writer);
    json_diff_unchecked(d, json_diff_child(w, JSON_KEYWORD_THEN),
                        json_diff_child(r, JSON_KEYWORD_THEN), STR_LIT("then"));
    json_diff_unchecked(d, json_diff_child(w, JSON_KEYWORD_ELSE),
                        json_diff_child(r, JSON_KEYWORD_ELSE), STR_LIT("else"));
}

/* ---- allOf, anyOf and oneOf ---- */

/* `owner` is the combination whose keyword and index name the place. */
static void descend_into_part(struct json_diff *d, const struct json_shape *owner, int32_t part,
                              const struct json_shape *w, const struct json_shape *r)
{
    size_t outside = d->path.size;

    if (owner->keyword != NULL) {
        json_diff_enter(d, owner->keyword->json->key);
        json_diff_enter_index(d, owner->parts[part].index);
    }
    json_diff_descend(d, w, r);
    json_diff_leave(d, outside);
}

/* Only one of the two shapes has parts. Returns whether one suitable part is enough, and fits. */
static bool compare_with_one_part(struct json_diff *d, const struct json_shape *w,
                                  const struct json_shape *r)
{
    bool is_reader = json_shape_has_parts(r);
    const struct json_shape *whole = is_reader ? r : w;

    if (whole->count > 1 && (whole->kind == JSON_SHAPE_ALL_OF) == is_reader)
        return false;
    for (int32_t i = 0; i < whole->count && json_diff_proceed(d, 1); i++) {
        const struct json_shape *part = whole->parts[i].shape;

        if (json_diff_fits(d, is_reader ? w : part, is_reader ? part : r)) {
            descend_into_part(d, whole, i, is_reader ? w : part, is_reader ? part : r);
            return true;
        }
    }
    return false;
}

/* Each part of the shorter list needs a part of the longer one for itself. */
struct matching {
    const struct json_shape *w, *r;
    bool reader_is_shorter;
    int32_t shorter_count, longer_count;
    int32_t *partner; /* for each part of the longer list, or -1 */
    int32_t *seen_in; /* the search that last tried to move that part's partner */
};

static const struct json_shape *written_part(const struct matching *m, int32_t i, int32_t j)
{
    return m->w->parts[m->reader_is_shorter ? j : i].shape;
}

static const struct json_shape *read_part(const struct matching *m, int32_t i, int32_t j)
{
    return m->r->parts[m->reader_is_shorter ? i : j].shape;
}

/* Finds an augmenting path. It starts at the same position, where the partner usually is, and tries
 * the free parts before it moves another part's partner. */
static bool find_partner(struct json_diff *d, struct matching *m, int32_t i, int32_t search)
{
    for (int32_t n = 0; n < 2 * m->longer_count && json_diff_proceed(d, 1); n++) {
        int32_t j = (i + n) % m->longer_count, holder = m->partner[j];
        bool may_move = n >= m->longer_count;

        if ((holder >= 0) != may_move || m->seen_in[j] == search ||
            !json_diff_fits(d, written_part(m, i, j), read_part(m, i, j)))
            continue;
        m->seen_in[j] = search;
        if (++d->depth > JSON_DIFF_DEPTH_MAX)
            *d->steps_left = -1;

        bool is_free = holder < 0 || find_partner(d, m, holder, search);

        d->depth--;
        if (is_free) {
            m->partner[j] = i;
            return true;
        }
    }
    return false;
}

/* Reports why the part does not fit the first free part of its kind, which is the likely edit. */
static void explain_unmatched(struct json_diff *d, const struct matching *m, int32_t i)
{
    for (int32_t n = 0; n < m->longer_count && json_diff_proceed(d, 1); n++) {
        int32_t j = (i + n) % m->longer_count;

        if (m->partner[j] < 0 && written_part(m, i, j)->kind == read_part(m, i, j)->kind) {
            descend_into_part(d, m->r, m->reader_is_shorter ? i : j, written_part(m, i, j),
                              read_part(m, i, j));
            return;
        }
    }
}

static void match_parts(struct json_diff *d, const struct json_shape *w, const struct json_shape *r)
{
    struct matching m = {.w = w,
                         .r = r,
                         .reader_is_shorter = r->count < w->count,
                         .shorter_count = MIN(w->count, r->count),
                         .longer_count = MAX(w->count, r->count)};
    int32_t unmatched = -1;

    m.partner = xcalloc(2 * (size_t)m.longer_count, sizeof *m.partner);
    m.seen_in = m.partner + m.longer_count;
    memset(m.partner, 0xff, 2 * (size_t)m.longer_count * sizeof *m.partner);
    *d->steps_left -= 2 + m.longer_count / 16;
    for (int32_t i = 0; i < m.shorter_count && json_diff_proceed(d, 1); i++) {
        if (find_partner(d, &m, i, i) || unmatched >= 0)
            continue;
        unmatched = i;
        json_diff_error(d, "COMBINED_TYPE_SUBSCHEMAS_CHANGED",
                        "a subschema of %s has no compatible counterpart in %s",
                        m.reader_is_shorter ? d->reader : d->writer,
                        m.reader_is_shorter ? d->writer : d->reader);
    }
    if (unmatched >= 0)
        explain_unmatched(d, &m, unmatched);
    for (int32_t j = 0; !d->is_trial && j < m.longer_count; j++) { /* for the warnings */
        int32_t i = m.partner[j];

        if (i >= 0)
            descend_into_part(d, r, m.reader_is_shorter ? i : j, written_part(&m, i, j),
                              read_part(&m, i, j));
    }
    free(m.partner);
}

static bool may_change_kind(const struct json_shape *w, const struct json_shape *r)
{
    return w->kind == r->kind || r->kind == JSON_SHAPE_ANY_OF ||
           (w->count == 1 && (r->count == 1 || r->kind == JSON_SHAPE_ONE_OF)) ||
           (r->count == 1 && w->kind == JSON_SHAPE_ALL_OF);
}

static void compare_combinations(struct json_diff *d, const struct json_shape *w,
                                 const struct json_shape *r)
{
    if (!may_change_kind(w, r)) {
        report_types(d, "COMBINED_TYPE_CHANGED", w, r);
        return;
    }
    if (r->count > w->count && r->kind == JSON_SHAPE_ALL_OF)
        report_types(d, "PRODUCT_TYPE_EXTENDED", w, r);
    if (r->count < w->count && w->kind != JSON_SHAPE_ALL_OF)
        report_types(d, "SUM_TYPE_NARROWED", w, r);
    match_parts(d, w, r);
}

void json_diff_apply_rules(struct json_diff *d, const struct json_shape *w,
                           const struct json_shape *r)
{
    bool has_parts = json_shape_has_parts(w);

    if (w->kind == JSON_SHAPE_NOTHING || r->kind == JSON_SHAPE_ANYTHING)
        return;
    if (has_parts && json_shape_has_parts(r)) {
        compare_combinations(d, w, r);
        return;
    }
    if (has_parts != json_shape_has_parts(r) && compare_with_one_part(d, w, r))
        return;
    if (w->kind != r->kind) {
        if (json_diff_proceed(d, 2) && !(is_connect_bytes(w) && is_connect_bytes(r)))
            report_types(d, "TYPE_CHANGED", w, r);
        return;
    }
    compare_demanded_types(d, w, r);
    compare_limits(d, w, r);
    if (r->kind == JSON_SHAPE_ENUM)
        compare_enums(d, w, r);
    else if (r->kind == JSON_SHAPE_NOT)
        compare_negations(d, w, r);
    else if (r->kind == JSON_SHAPE_CONDITION)
        compare_conditions(d, w->schema, r->schema);
    else if (r->kind == JSON_SHAPE_OBJECT)
        json_diff_objects(d, w->schema, r->schema);
    else if (r->kind == JSON_SHAPE_ARRAY)
        json_diff_arrays(d, w->schema, r->schema);
}
