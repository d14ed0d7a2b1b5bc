#include "broker/schemas/json_schema.h"

#include <stdlib.h>

#include "broker/schemas/json_schema_assertion.h"
#include "broker/schemas/json_schema_pattern.h"
#include "broker/schemas/json_schema_validator.h"
#include "protocol/base/utf8.h"

#define SCHEMA_MEMORY_MAX ((size_t)32 << 20) /* for the graph, and the trees of all documents */
#define RECORD_MEMORY_MAX ((size_t)64 << 20)

/* The budget of a record grows with its size and with the schema's, up to about half a second. */
#define STEPS_BASE             20000
#define STEPS_PER_SUBSCHEMA    32
#define STEPS_PER_BYTE         256
#define STEPS_MAX              6000000
#define PATTERN_STEPS_PER_BYTE 10000
#define PATTERN_STEPS_MAX      32000000

static const struct json_schema *json_schema_of(const struct schema *s)
{
    return (const struct json_schema *)s;
}

static void free_schema(struct schema *base)
{
    struct json_schema *s = (struct json_schema *)base;

    json_validator_free(s->validator);
    json_patterns_free(s->patterns);
    arena_deinit(&s->arena);
    free(s);
}

static enum err parse(const struct schema_source *source, struct schema **out, struct errmsg *why)
{
    struct json_schema *s = xcalloc(1, sizeof *s);

    arena_init(&s->arena, SCHEMA_MEMORY_MAX);
    s->patterns = json_patterns_new();

    enum err e = json_schema_parse(s, source, why);

    if (e != ERR_NONE) {
        free_schema(&s->base);
        return e;
    }
    if (s->unusable.len == 0 && (s->validator = json_validator_new(s)) == NULL)
        s->unusable = STR_LIT("its validator would need too much memory");
    s->base.bytes = sizeof *s + s->arena.bytes_used + json_patterns_bytes(s->patterns) +
                    (s->validator != NULL ? json_validator_bytes(s->validator) : 0);
    *out = &s->base;
    return ERR_NONE;
}

static void print(const struct schema *base, enum schema_form form, struct buffer *out)
{
    const struct json_schema *s = json_schema_of(base);

    /* The members of the tree are sorted already. */
    if (form == SCHEMA_FORM_NORMAL || form == SCHEMA_FORM_LOOKUP)
        json_node_print(s->subschemas[0]->json, JSON_NODE_COMPACT, out);
    else
        buffer_add_str(out, s->stored);
}

/* ---- records ---- */

static const struct json_node *first_missing(const struct json_node *object,
                                             const struct json_node *names)
{
    for (int32_t i = 0; names->kind == JSON_NODE_ARRAY && i < names->count; i++) {
        if (json_value_member(object, names->children[i].text) == NULL)
            return &names->children[i];
    }
    return NULL;
}

/* Returns the name of a property that the keyword demands and the object lacks, or NULL. */
static const struct json_node *missing_name(const struct json_violation *v)
{
    const struct json_node *missing = NULL;

    if (v->keyword == NULL)
        return NULL;
    if (v->keyword->id == JSON_KEYWORD_REQUIRED)
        return first_missing(v->value, v->keyword->json);
    if (v->keyword->id != JSON_KEYWORD_DEPENDENT_REQUIRED)
        return NULL;
    for (int32_t i = 0; missing == NULL && i < v->keyword->json->count; i++) {
        const struct json_node *names = &v->keyword->json->children[i];

        if (json_value_member(v->value, names->key) != NULL)
            missing = first_missing(v->value, names);
    }
    return missing;
}

/* The message quotes the schema and the record's keys, but none of the record's values. */
static void add_reason(const struct json_violation *v, struct buffer *out)
{
    const struct json_keyword *k = v->keyword;
    char shown[120];

    if (k == NULL) {
        buffer_add_text(out, " is not allowed by the schema.");
        return;
    }
    json_value_excerpt(k->json, shown, sizeof shown);
    if (k->id == JSON_KEYWORD_TYPE)
        buffer_printf(out, " has the type %s, but the schema demands %s.",
                      json_schema_type_name(json_assertion_type_of(v->value)), shown);
    else if (k->id == JSON_KEYWORD_ONE_OF)
        buffer_printf(out, " does not match exactly one schema of \"oneOf\": %s.", shown);
    else
        buffer_printf(out, " violates \"%.*s\": %s.", STR_ARG(k->json->key), shown);
}

static void describe(const struct json_node *record, const struct json_violation *v,
                     struct errmsg *why)
{
    const struct json_node *missing = missing_name(v);
    struct buffer path, text;

    buffer_init(&path, INT32_MAX);
    buffer_init(&text, INT32_MAX);
    (void)json_value_add_path(record, v->value, &path);
    if (missing != NULL)
        json_value_add_step(missing->text, &path);

    struct str shown = utf8_prefix(buffer_str(&path), 240);

    buffer_printf(&text, "The %s%.*s%s", path.size > 0 ? "field " : "record", STR_ARG(shown),
                  (size_t)shown.len < path.size ? "..." : "");
    if (missing != NULL)
        buffer_add_text(&text, " is required, but missing.");
    else
        add_reason(v, &text);
    errmsg_set(why, "%s", text.ptr);
    buffer_deinit(&text);
    buffer_deinit(&path);
}

static enum err check_record(const struct json_schema *s, const struct json_node *record,
                             int64_t size, struct errmsg *why)
{
    int64_t steps = STEPS_BASE + STEPS_PER_SUBSCHEMA * s->subschema_count + STEPS_PER_BYTE * size;
    struct json_budget budget = {MIN(steps, STEPS_MAX),
                                 MIN(PATTERN_STEPS_PER_BYTE * (size + 100), PATTERN_STEPS_MAX)};
    struct json_violation violation;

    if (json_value_sort_members(record) > SCHEMA_DEPTH_MAX) {
        errmsg_set(why, "The record is more than %d levels deep.", SCHEMA_DEPTH_MAX);
        return ERR_TOO_LARGE;
    }

    enum err e = json_validator_check(s->validator, record, &budget, &violation);

    if (e == ERR_MALFORMED)
        describe(record, &violation, why);
    else if (e != ERR_NONE && budget.pattern_steps < 0)
        errmsg_set(why, "The record's strings are too long for the schema's patterns.");
    else if (e != ERR_NONE)
        errmsg_set(why, "Checking the record takes too many steps, or nests too many subschemas.");
    return e;
}

/* Checks the text unless `s` is NULL, and adds its compact form unless `out` is NULL. */
static enum err read_record(const struct json_schema *s, struct str text, struct buffer *out,
                            struct errmsg *why)
{
    const struct json_node *record = NULL;
    struct arena arena;

    if (s != NULL && s->validator == NULL) {
        errmsg_set(why, "The schema cannot check records, because %.*s.", STR_ARG(s->unusable));
        return ERR_UNSUPPORTED_VERSION;
    }
    arena_init(&arena, RECORD_MEMORY_MAX);

    enum err e = json_node_parse(&arena, text, 0, &record, why);

    /* Checking sorts the members, so the record is printed first. */
    if (e == ERR_NONE && out != NULL)
        json_node_print(record, JSON_NODE_COMPACT, out);
    if (e == ERR_NONE && s != NULL)
        e = check_record(s, record, text.len, why);
    if (e == ERR_NONE && out != NULL && out->overflowed) {
        errmsg_set(why, "The record's JSON has more than %zu bytes.", out->size_max);
        e = ERR_TOO_LARGE;
    }
    arena_deinit(&arena);
    return e;
}

static struct str text_of(struct bytes payload)
{
    return (struct str){(const char *)payload.ptr, payload.len};
}

static enum err validate(const struct schema *s, struct bytes payload, struct errmsg *why)
{
    return read_record(json_schema_of(s), text_of(payload), NULL, why);
}

/* A record is readable without its schema, and so is shown even if it violates the schema. */
static enum err decode(const struct schema *s UNUSED, struct bytes payload, struct buffer *out,
                       struct errmsg *why)
{
    return read_record(NULL, text_of(payload), out, why);
}

static enum err encode(const struct schema *s, struct str message UNUSED, struct str json,
                       struct buffer *out, struct errmsg *why)
{
    return read_record(json_schema_of(s), json, out, why);
}

static bool record_name(const struct schema *s, struct bytes payload UNUSED, struct buffer *out)
{
    const struct json_node *title =
        json_value_member(json_schema_of(s)->subschemas[0]->json, STR_LIT("title"));

    if (title == NULL || title->kind != JSON_NODE_STRING || title->text.len == 0)
        return false;
    buffer_add_str(out, title->text);
    return true;
}

const struct schema_format_ops json_schema_ops = {
    .parse = parse,
    .free = free_schema,
    .print = print,
    .compare = json_schema_compare,
    .validate = validate,
    .decode = decode,
    .encode = encode,
    .record_name = record_name,
};
