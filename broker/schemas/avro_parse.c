/* broker/schemas/avro_parse.c -- reads an Avro schema by the rules of Java Avro 1.12.
 *
 * Confluent checks namespaces and defaults only in new schemas, so registries hold schemas that
 * break those rules. Such a schema is parsed, and gets a flaw (schema_flaw()).
 */
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <strings.h>

#include "broker/schemas/avro_type.h"

#define FIXED_BYTES_MAX (INT32_MAX - 8) /* as in Java */
#define REFERENCE_BYTES 128             /* what each use of a named type counts, besides its name */

/* Where the parser is. */
struct scope {
    struct str space;
    struct str type_name, field_name; /* for messages; each may be empty */
    int depth;
};

struct parser {
    struct avro_schema *schema;
    struct scope scope;
    bool is_import;
    struct avro_named *newest;
    size_t reference_bytes; /* of all uses of named types, with their namespaces */
    const struct avro_type *primitives[AVRO_STRING + 1]; /* those without properties are shared */
    enum err error;
    struct errmsg *why, flaw;
};

static const char *const type_keys[] = {"type",    "name",   "namespace", "doc",
                                        "aliases", "fields", "size",      "symbols",
                                        "items",   "values", NULL};
static const char *const field_keys[] = {"type",    "name",  "doc", "aliases",
                                         "default", "order", NULL};

static const struct avro_type *parse_type(struct parser *p, const struct json_node *n);

/* ---- errors and memory ---- */

/* Keeps the first error, and returns false. */
PRINTF(3, 4) static bool fail(struct parser *p, enum err e, const char *fmt, ...)
{
    const struct scope *at = &p->scope;
    char reason[300];
    va_list args;

    if (p->error != ERR_NONE)
        return false;
    p->error = e;
    va_start(args, fmt);
    (void)vsnprintf(reason, sizeof reason, fmt, args);
    va_end(args);
    utf8_trim(reason);
    if (at->field_name.len > 0)
        errmsg_set(p->why, "%s (in the field %.*s of %.*s).", reason, AVRO_SHOWN(at->field_name),
                   AVRO_SHOWN(at->type_name));
    else if (at->type_name.len > 0)
        errmsg_set(p->why, "%s (in %.*s).", reason, AVRO_SHOWN(at->type_name));
    else
        errmsg_set(p->why, "%s.", reason);
    return false;
}

static bool fail_memory(struct parser *p)
{
    return fail(p, ERR_TOO_LARGE, "The parsed schema exceeds the limit of %zu MiB",
                AVRO_MEMORY_BYTES_MAX >> 20);
}

static void *take(struct parser *p, int32_t count, size_t size)
{
    void *memory = arena_array(&p->schema->arena, (size_t)count, size);

    if (memory == NULL)
        fail_memory(p);
    return memory;
}

static bool keep(struct parser *p, struct str text, struct str *out)
{
    return arena_str(&p->schema->arena, text, out) || fail_memory(p);
}

static bool keep_value(struct parser *p, const struct json_node *from, struct json_node *to)
{
    return avro_value_copy(&p->schema->arena, from, to) == ERR_NONE ||
           fail(p, ERR_TOO_LARGE, "The value of \"%.*s\" is too large, or deeper than %d levels",
                AVRO_SHOWN(from->key), SCHEMA_DEPTH_MAX);
}

/* Returns the null string if the member is missing or is no string. */
static struct str text_of(const struct json_node *object, const char *key)
{
    const struct json_node *n = json_node_get(object, key);

    return n != NULL && n->kind == JSON_NODE_STRING ? n->text : STR_NULL;
}

/* ---- names ---- */

static bool is_identifier(struct str name, bool allows_unicode)
{
    for (int32_t i = 0; i < name.len; i++) {
        uint8_t c = (uint8_t)name.ptr[i];
        bool is_letter = (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z') || c == '_';

        if (!is_letter && !(i > 0 && c >= '0' && c <= '9') && !(allows_unicode && c >= 0x80))
            return false;
    }
    return name.len > 0;
}

#define NAME_RULE "must begin with a letter or _, and have only ASCII letters, digits and _"

static void note_flaw(struct parser *p, const char *what, struct str name)
{
    if (!p->is_import && p->flaw.text[0] == '\0')
        errmsg_set(&p->flaw, "%s \"%.*s\" " NAME_RULE ".", what, AVRO_SHOWN(name));
}

static bool check_name(struct parser *p, struct str name)
{
    if (name.len > AVRO_NAME_BYTES_MAX)
        return fail(p, ERR_TOO_LARGE, "A name has more than %d bytes", AVRO_NAME_BYTES_MAX);
    if (!is_identifier(name, true))
        return fail(p, ERR_MALFORMED, "The name \"%.*s\" " NAME_RULE, AVRO_SHOWN(name));
    if (!is_identifier(name, false))
        note_flaw(p, "The name", name);
    return true;
}

static void check_namespace(struct parser *p, struct str space)
{
    for (int32_t start = 0, at = 0; space.len > 0 && at <= space.len; at++) {
        if (at < space.len && space.ptr[at] != '.')
            continue;
        if (!is_identifier((struct str){space.ptr + start, at - start}, false))
            note_flaw(p, "Each part of the namespace", space);
        start = at + 1;
    }
}

/* If `name` has a dot, moves the part before its last dot to `space`. */
static void split_name(struct str *space, struct str *name)
{
    const char *dot = name->len > 0 ? memrchr(name->ptr, '.', (size_t)name->len) : NULL;

    if (dot != NULL) {
        *space = (struct str){name->ptr, (int32_t)(dot - name->ptr)};
        *name = (struct str){dot + 1, name->len - space->len - 1};
    }
}

static bool keep_full_name(struct parser *p, struct str space, struct str name, struct str *out)
{
    char joined[AVRO_NAME_BYTES_MAX];
    struct str full_name = avro_join(space, name, joined);

    if (str_is_null(full_name))
        return fail(p, ERR_TOO_LARGE, "The full name of %.*s has more than %d bytes",
                    AVRO_SHOWN(name), AVRO_NAME_BYTES_MAX);
    return keep(p, full_name, out);
}

/* Returns the type of that name. If there is none yet, adds one that is still undefined. */
static struct avro_type *mention(struct parser *p, struct str space, struct str name)
{
    struct avro_named *named = avro_find_named(p->schema, space, name);

    if (named != NULL)
        return &named->type;
    named = take(p, 1, sizeof *named);
    if (named == NULL || !keep_full_name(p, space, name, &named->type.full_name))
        return NULL;

    struct avro_type *t = &named->type;

    t->kind = AVRO_UNDEFINED;
    t->id = p->schema->named_count++;
    t->space = STR_EMPTY;
    t->name = t->full_name;
    split_name(&t->space, &t->name);
    hmap_insert_text(&p->schema->by_name, &named->node, t->full_name);
    named->previous = p->newest;
    p->newest = named;
    return t;
}

static struct avro_type *new_type(struct parser *p, enum avro_kind kind)
{
    struct avro_type *t = take(p, 1, sizeof *t);

    if (t != NULL)
        *t = (struct avro_type){
            .kind = kind, .full_name = avro_kind_name(kind), .logical = STR_NULL};
    return t;
}

/* A short name is looked up in the current namespace and then in none. If neither is defined, the
 * name must be defined later in the current namespace. */
static const struct avro_type *parse_reference(struct parser *p, struct str name)
{
    enum avro_kind kind = avro_kind_of(name);

    if (kind <= AVRO_STRING) {
        if (p->primitives[kind] == NULL)
            p->primitives[kind] = new_type(p, kind);
        return p->primitives[kind];
    }

    bool is_full = name.len > 0 && memchr(name.ptr, '.', (size_t)name.len) != NULL;
    struct str space = is_full ? STR_EMPTY : p->scope.space;

    /* Some generators write ".X" for the X without a namespace, as a definition may. */
    if (is_full && memrchr(name.ptr, '.', (size_t)name.len) == name.ptr)
        split_name(&space, &name);
    /* A short name in a long namespace costs far more time than its text suggests. */
    p->reference_bytes += REFERENCE_BYTES + (size_t)(space.len + name.len);
    if (p->reference_bytes > AVRO_MEMORY_BYTES_MAX) {
        fail_memory(p);
        return NULL;
    }

    const struct avro_named *named = avro_find_named(p->schema, space, name);

    if (named == NULL || named->type.kind == AVRO_UNDEFINED)
        named = avro_find_named(p->schema, STR_EMPTY, name);
    if (named != NULL && named->type.kind != AVRO_UNDEFINED)
        return &named->type;
    return mention(p, space, name);
}

/* ---- attributes ---- */

static bool is_property(struct str key, const char *const *reserved, bool is_enum)
{
    for (; *reserved != NULL; reserved++) {
        if (str_eq_lit(key, *reserved))
            return false;
    }
    return !is_enum || !str_eq_lit(key, "default");
}

static bool parse_properties(struct parser *p, const struct json_node *n,
                             const char *const *reserved, bool is_enum,
                             const struct json_node **out)
{
    int32_t count = 0;

    for (int32_t i = 0; i < n->count; i++)
        count += is_property(n->children[i].key, reserved, is_enum);
    if (count == 0)
        return true;

    struct json_node *object = take(p, count + 1, sizeof *object);

    if (object == NULL)
        return false;
    *object = (struct json_node){JSON_NODE_OBJECT, 0, object + 1, STR_NULL, STR_NULL};
    *out = object;
    for (int32_t i = 0; i < n->count; i++) {
        if (is_property(n->children[i].key, reserved, is_enum) &&
            !keep_value(p, &n->children[i], &object->children[object->count++]))
            return false;
    }
    return true;
}

static bool parse_type_properties(struct parser *p, const struct json_node *n, struct avro_type *t)
{
    if (!parse_properties(p, n, type_keys, t->kind == AVRO_ENUM, &t->properties))
        return false;
    avro_set_logical(t);
    return true;
}

/* Java stores the alias ".x" as "x", which then lies in the type's namespace. */
static bool keep_type_alias(struct parser *p, struct str name, struct str *out)
{
    struct str space = STR_EMPTY;

    split_name(&space, &name);
    if (!is_identifier(name, false))
        note_flaw(p, "The alias", name);
    return keep_full_name(p, space.len > 0 ? space : p->scope.space, name, out);
}

/* A repeated alias is dropped. */
static bool parse_aliases(struct parser *p, const struct json_node *owner, bool of_type,
                          struct avro_index *out)
{
    const struct json_node *list = json_node_get(owner, "aliases");

    if (list == NULL)
        return true;
    if (list->kind != JSON_NODE_ARRAY)
        return fail(p, ERR_MALFORMED, "\"aliases\" must be an array of strings");

    struct avro_entry *entries = take(p, list->count, sizeof *entries);

    if (entries == NULL)
        return false;
    for (int32_t i = 0; i < list->count; i++) {
        const struct json_node *alias = &list->children[i];

        if (alias->kind != JSON_NODE_STRING)
            return fail(p, ERR_MALFORMED, "\"aliases\" must be an array of strings");
        if (!(of_type ? keep_type_alias : keep)(p, alias->text, &entries[i].name))
            return false;
        entries[i].position = i;
    }
    avro_index_sort(&(struct avro_index){entries, list->count});
    *out = (struct avro_index){entries, 0};
    for (int32_t i = 0; i < list->count; i++) {
        if (out->count == 0 || !str_eq(entries[out->count - 1].name, entries[i].name))
            entries[out->count++] = entries[i];
    }
    return true;
}

static void add_to_index(struct avro_type *t, struct str name, int32_t position)
{
    t->index.entries[t->index.count++] = (struct avro_entry){name, position};
}

/* Sorts the index, and refuses a repeated name. The short names of branches may repeat. */
static bool finish_index(struct parser *p, struct avro_type *t, const char *what)
{
    avro_index_sort(&t->index);
    for (int32_t i = 1; i < t->index.count; i++) {
        const struct avro_entry *e = &t->index.entries[i];

        if (e->position < t->count && str_eq(e->name, e[-1].name))
            return fail(p, ERR_MALFORMED, "The %s %.*s occurs twice", what, AVRO_SHOWN(e->name));
    }
    return true;
}

/* ---- records, enums and fixed ---- */

static bool parse_order(struct parser *p, const struct json_node *n, struct avro_field *f)
{
    static const char *const orders[] = {"ascending", "descending", "ignore"};
    struct str order = text_of(n, "order");

    if (json_node_get(n, "order") == NULL)
        return true;
    for (size_t i = 0; i < ARRAY_COUNT(orders); i++) {
        size_t size = strlen(orders[i]);

        if ((size_t)order.len == size && strncasecmp(order.ptr, orders[i], size) == 0) {
            f->order = i > 0 ? orders[i] : NULL;
            return true;
        }
    }
    return fail(p, ERR_MALFORMED, "\"order\" must be ascending, descending or ignore");
}

static bool parse_default(struct parser *p, const struct json_node *n, struct avro_field *f)
{
    const struct json_node *given = json_node_get(n, "default");
    bool is_real = f->type->kind == AVRO_FLOAT || f->type->kind == AVRO_DOUBLE;
    struct json_node *kept = given != NULL ? take(p, 1, sizeof *kept) : NULL;

    if (kept == NULL)
        return given == NULL;
    f->default_value = kept;
    if (is_real && given->kind == JSON_NODE_STRING)
        return avro_value_copy_real(&p->schema->arena, given, kept) ||
               fail(p, ERR_MALFORMED, "The default \"%.*s\" is not a number",
                    AVRO_SHOWN(given->text));
    return keep_value(p, given, kept);
}

static bool parse_field(struct parser *p, const struct json_node *n, struct avro_field *f)
{
    struct str name = text_of(n, "name");
    const struct json_node *type = json_node_get(n, "type");

    if (str_is_null(name))
        return fail(p, ERR_MALFORMED, "Each field must be an object with a \"name\"");
    if (!check_name(p, name) || !keep(p, name, &f->name))
        return false;
    p->scope.field_name = f->name;
    if (type == NULL)
        return fail(p, ERR_MALFORMED, "The \"type\" is missing");
    f->type = parse_type(p, type);
    if (f->type == NULL || !keep(p, text_of(n, "doc"), &f->doc) || !parse_order(p, n, f) ||
        !parse_default(p, n, f) || !parse_aliases(p, n, false, &f->aliases) ||
        !parse_properties(p, n, field_keys, false, &f->properties))
        return false;
    p->scope.field_name = STR_EMPTY;
    return true;
}

static bool parse_fields(struct parser *p, const struct json_node *n, struct avro_type *t)
{
    const struct json_node *list = json_node_get(n, "fields");

    if (list == NULL || list->kind != JSON_NODE_ARRAY)
        return fail(p, ERR_MALFORMED, "A record needs an array \"fields\"");

    struct avro_field *fields = take(p, list->count, sizeof *fields);

    t->index.entries = take(p, list->count, sizeof *t->index.entries);
    if (fields == NULL || t->index.entries == NULL)
        return false;
    t->fields = fields;
    t->count = list->count;
    t->is_error = str_eq_lit(text_of(n, "type"), "error");
    for (int32_t i = 0; i < list->count; i++) {
        if (!parse_field(p, &list->children[i], &fields[i]))
            return false;
        add_to_index(t, fields[i].name, i);
    }
    return finish_index(p, t, "field");
}

static bool parse_symbols(struct parser *p, const struct json_node *n, struct avro_type *t)
{
    const struct json_node *list = json_node_get(n, "symbols");

    if (list == NULL || list->kind != JSON_NODE_ARRAY)
        return fail(p, ERR_MALFORMED, "An enum needs an array \"symbols\"");

    struct str *symbols = take(p, list->count, sizeof *symbols);

    t->index.entries = take(p, list->count, sizeof *t->index.entries);
    if (symbols == NULL || t->index.entries == NULL)
        return false;
    t->symbols = symbols;
    t->count = list->count;
    for (int32_t i = 0; i < list->count; i++) {
        const struct json_node *symbol = &list->children[i];

        if (symbol->kind != JSON_NODE_STRING)
            return fail(p, ERR_MALFORMED, "Each symbol must be a string");
        if (!check_name(p, symbol->text) || !keep(p, symbol->text, &symbols[i]))
            return false;
        add_to_index(t, symbols[i], i);
    }
    if (!finish_index(p, t, "symbol") || !keep(p, text_of(n, "default"), &t->default_symbol))
        return false;
    if (!str_is_null(t->default_symbol) && avro_index_find(&t->index, t->default_symbol) < 0)
        return fail(p, ERR_MALFORMED, "The default \"%.*s\" is not one of the symbols",
                    AVRO_SHOWN(t->default_symbol));
    return true;
}

static bool parse_size(struct parser *p, const struct json_node *n, struct avro_type *t)
{
    const struct json_node *given = json_node_get(n, "size");
    int64_t size = 0;

    if (given == NULL || !json_node_int64(given, &size) || size < 0 || size > FIXED_BYTES_MAX)
        return fail(p, ERR_MALFORMED, "A fixed needs a \"size\" from 0 to %d", FIXED_BYTES_MAX);
    t->count = (int32_t)size;
    return true;
}

static struct avro_type *parse_name(struct parser *p, const struct json_node *n,
                                    enum avro_kind kind)
{
    struct str name = text_of(n, "name"), space = text_of(n, "namespace");

    if (str_is_null(name)) {
        fail(p, ERR_MALFORMED, "The %.*s needs a \"name\"", STR_ARG(avro_kind_name(kind)));
        return NULL;
    }
    if (str_is_null(space))
        space = p->scope.space;
    split_name(&space, &name);
    if (space.len == 0 && avro_kind_of(name) <= AVRO_STRING)
        fail(p, ERR_MALFORMED, "The name %.*s belongs to a primitive type", STR_ARG(name));
    if (p->error != ERR_NONE || !check_name(p, name))
        return NULL;

    struct avro_type *t = mention(p, space, name);

    if (t != NULL)
        check_namespace(p, t->space);
    return t;
}

/* A type may be defined again in the same way. The first definition then counts. */
static const struct avro_type *parse_named(struct parser *p, const struct json_node *n,
                                           enum avro_kind kind)
{
    struct avro_type *known = parse_name(p, n, kind);

    if (known == NULL)
        return NULL;

    const struct scope outer = p->scope;
    struct avro_type t = {.kind = kind,
                          .full_name = known->full_name,
                          .name = known->name,
                          .space = known->space,
                          .default_symbol = STR_NULL,
                          .id = known->id,
                          .is_imported = p->is_import};

    p->scope = (struct scope){t.space, t.full_name, STR_EMPTY, outer.depth};
    if ((kind == AVRO_RECORD && !parse_fields(p, n, &t)) ||
        (kind == AVRO_ENUM && !parse_symbols(p, n, &t)) ||
        (kind == AVRO_FIXED && !parse_size(p, n, &t)) || !keep(p, text_of(n, "doc"), &t.doc) ||
        !parse_type_properties(p, n, &t) || !parse_aliases(p, n, true, &t.aliases))
        return NULL;
    p->scope = outer;
    if (known->kind == AVRO_UNDEFINED)
        *known = t;
    else if (!avro_same_definition(known, &t))
        fail(p, ERR_MALFORMED, "The type %.*s has two different definitions",
             AVRO_SHOWN(t.full_name));
    return p->error == ERR_NONE ? known : NULL;
}

/* ---- other types ---- */

static bool parse_branches(struct parser *p, const struct json_node *n, struct avro_type *t)
{
    t->count = n->count;
    t->branches = take(p, n->count, sizeof(struct avro_type *));
    t->index.entries = take(p, 2 * n->count, sizeof *t->index.entries);
    if (t->branches == NULL || t->index.entries == NULL)
        return false;
    for (int32_t i = 0; i < n->count; i++) {
        if (n->children[i].kind == JSON_NODE_ARRAY)
            return fail(p, ERR_MALFORMED, "A union may not contain a union directly");

        const struct avro_type *branch = parse_type(p, &n->children[i]);

        if (branch == NULL)
            return false;
        t->branches[i] = branch;
        add_to_index(t, branch->full_name, i);
        if (branch->space.len > 0)
            add_to_index(t, branch->name, t->count + i);
    }
    return finish_index(p, t, "union's branch");
}

/* Reads a primitive that is written as an object, an array or a map. */
static const struct avro_type *parse_unnamed(struct parser *p, const struct json_node *n,
                                             enum avro_kind kind)
{
    struct avro_type *t = new_type(p, kind);

    if (t == NULL || !parse_type_properties(p, n, t))
        return NULL;
    if (kind <= AVRO_STRING)
        return t;

    const char *key = kind == AVRO_ARRAY ? "items" : "values";
    const struct json_node *element = json_node_get(n, key);

    if (element == NULL)
        fail(p, ERR_MALFORMED, "The %.*s needs \"%s\"", STR_ARG(t->full_name), key);
    else
        t->element = parse_type(p, element);
    return t->element != NULL ? t : NULL;
}

static const struct avro_type *parse_object(struct parser *p, const struct json_node *n)
{
    struct str name = text_of(n, "type");
    enum avro_kind kind = str_eq_lit(name, "error") ? AVRO_RECORD : avro_kind_of(name);
    const struct avro_type *t = NULL;
    bool nests = avro_nests(kind);

    if (str_is_null(name)) {
        fail(p, ERR_MALFORMED,
             "A type must be a name, an array, or an object whose \"type\" is a "
             "name");
        return NULL;
    }
    if (kind == AVRO_UNDEFINED || kind == AVRO_UNION)
        return parse_reference(p, name);
    p->scope.depth += nests;
    if (p->scope.depth > SCHEMA_DEPTH_MAX)
        fail(p, ERR_TOO_LARGE, "The types are nested deeper than %d levels", SCHEMA_DEPTH_MAX);
    else
        t = kind >= AVRO_RECORD ? parse_named(p, n, kind) : parse_unnamed(p, n, kind);
    p->scope.depth -= nests;
    return t;
}

/* Returns NULL after an error. */
static const struct avro_type *parse_type(struct parser *p, const struct json_node *n)
{
    if (n->kind == JSON_NODE_STRING)
        return parse_reference(p, n->text);
    if (n->kind != JSON_NODE_ARRAY)
        return parse_object(p, n);

    struct avro_type *t = new_type(p, AVRO_UNION);

    return t != NULL && parse_branches(p, n, t) ? t : NULL;
}

/* ---- the whole schema ---- */

static const struct avro_type *parse_text(struct parser *p, struct str text)
{
    const struct avro_named *older = p->newest;
    const struct json_node *document = NULL;
    const struct avro_type *root = NULL, *undefined = NULL;
    struct arena scratch;

    arena_init(&scratch, AVRO_MEMORY_BYTES_MAX);
    p->error = json_node_parse(&scratch, text, JSON_NODE_COMMENTS, &document, p->why);
    if (p->error == ERR_NONE)
        root = parse_type(p, document);
    arena_deinit(&scratch);
    for (const struct avro_named *n = p->newest; n != older; n = n->previous) {
        if (n->type.kind == AVRO_UNDEFINED)
            undefined = &n->type;
    }
    if (undefined != NULL)
        fail(p, ERR_MALFORMED, "The type \"%.*s\" is defined neither here nor in a reference",
             AVRO_SHOWN(undefined->full_name));
    return p->error == ERR_NONE ? root : NULL;
}

static bool parse_import(struct parser *p, const struct schema_import *import)
{
    const struct avro_type *root = parse_text(p, import->text);

    if (root == NULL) {
        const struct errmsg reason = *p->why;

        errmsg_set(p->why, "The reference %.*s is invalid. %s", AVRO_SHOWN(import->name),
                   reason.text);
        return false;
    }
    if (avro_is_named(root))
        mention(p, STR_EMPTY, root->full_name)->is_import_root = true;
    return true;
}

static bool list_named_types(struct parser *p)
{
    struct avro_schema *s = p->schema;
    int32_t alias_count = 0;

    for (const struct avro_named *n = p->newest; n != NULL; n = n->previous)
        alias_count += n->type.aliases.count;
    s->named = take(p, s->named_count, sizeof(struct avro_type *));
    s->by_alias.entries = take(p, alias_count, sizeof *s->by_alias.entries);
    if (s->named == NULL || s->by_alias.entries == NULL)
        return false;
    for (const struct avro_named *n = p->newest; n != NULL; n = n->previous) {
        s->named[n->type.id] = &n->type;
        for (int32_t i = 0; i < n->type.aliases.count; i++)
            s->by_alias.entries[s->by_alias.count++] =
                (struct avro_entry){n->type.aliases.entries[i].name, n->type.id};
    }
    avro_index_sort(&s->by_alias);
    return true;
}

static bool parse_source(struct parser *p, const struct schema_source *source)
{
    struct avro_schema *s = p->schema;

    p->is_import = true;
    for (int32_t i = 0; i < source->import_count; i++) {
        if (!parse_import(p, &source->imports[i]))
            return false;
    }
    p->is_import = false;
    s->root = parse_text(p, source->text);
    if (s->root == NULL || !list_named_types(p))
        return false;
    p->error = avro_print_check(s, p->why);
    if (p->error != ERR_NONE)
        return false;
    if (p->flaw.text[0] == '\0' && avro_value_check_defaults(s, &p->flaw))
        return true;
    s->base.flaw = arena_printf(&s->arena, "%s", p->flaw.text).ptr;
    return s->base.flaw != NULL || fail_memory(p);
}

enum err avro_parse(const struct schema_source *source, struct schema **out, struct errmsg *why)
{
    struct avro_schema *s = xcalloc(1, sizeof *s);
    struct parser p = {.schema = s, .scope.space = STR_EMPTY, .why = why};
    /* The seed depends on the names, so that names cannot be chosen to fall into one bucket. */
    uint64_t seed = hash_bytes(0, source->text.ptr, (size_t)source->text.len);

    for (int32_t i = 0; i < source->import_count; i++)
        seed = hash_bytes(seed, source->imports[i].text.ptr, (size_t)source->imports[i].text.len);
    arena_init(&s->arena, AVRO_MEMORY_BYTES_MAX);
    hmap_init(&s->by_name, seed);
    if (!parse_source(&p, source)) {
        avro_free(&s->base);
        return p.error;
    }
    /* The arena's last block is partly unused. */
    s->base.bytes = sizeof *s + s->arena.bytes_used * 3 / 2 + 4096;
    *out = &s->base;
    return ERR_NONE;
}

void avro_free(struct schema *s)
{
    struct avro_schema *schema = (struct avro_schema *)s;

    hmap_deinit(&schema->by_name);
    arena_deinit(&schema->arena);
    free(schema);
}
