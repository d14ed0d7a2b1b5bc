/* broker/schemas/avro_print.c -- prints an Avro schema as Java's Schema.toString() does.
 *
 * A named type is written out at its first use, and by its name from then on. The normal form is
 * Confluent's: it sorts properties and aliases, and writes defaults by the type of their field.
 */
#include <math.h>
#include <stdlib.h>

#include "broker/schemas/avro_number.h"
#include "broker/schemas/avro_type.h"

enum progress { UNSEEN, OPEN, PRINTED };

struct printer {
    const struct avro_schema *schema;
    struct buffer *out;
    bool is_normal, is_resolved;
    uint8_t *progress; /* an enum progress for each id */
    int depth;
    /* For avro_print_check(). */
    bool is_too_deep;
    const struct avro_type *unnameable;
};

static void print_type(struct printer *p, const struct avro_type *t, struct str space);

static void print_key(struct printer *p, struct str key)
{
    buffer_add_char(p->out, ',');
    buffer_add_json_string(p->out, key);
    buffer_add_char(p->out, ':');
}

static void print_text_member(struct printer *p, const char *key, struct str text)
{
    if (str_is_null(text))
        return;
    print_key(p, str_from(key));
    buffer_add_json_string(p->out, text);
}

static void print_separator(struct printer *p, int32_t position)
{
    if (position > 0)
        buffer_add_char(p->out, ',');
}

/* The members of an object by their keys. The caller frees `entries`. */
static struct avro_index sorted_members(const struct json_node *n)
{
    struct avro_index index = {xcalloc((size_t)n->count + 1, sizeof *index.entries), n->count};

    for (int32_t i = 0; i < n->count; i++)
        index.entries[i] = (struct avro_entry){n->children[i].key, i};
    avro_index_sort(&index);
    return index;
}

/* ---- defaults, properties and aliases ---- */

static void print_normal_value(struct printer *p, const struct json_node *n,
                               const struct avro_type *t);

static void print_normal_object(struct printer *p, const struct json_node *n,
                                const struct avro_type *t)
{
    struct avro_index members = sorted_members(n);

    buffer_add_char(p->out, '{');
    for (int32_t i = 0; i < n->count; i++) {
        const struct json_node *member = &n->children[members.entries[i].position];
        int32_t field = t->kind == AVRO_RECORD ? avro_index_find(&t->index, member->key) : -1;

        print_separator(p, i);
        buffer_add_json_string(p->out, member->key);
        buffer_add_char(p->out, ':');
        if (t->kind == AVRO_MAP || field >= 0)
            print_normal_value(p, member, field >= 0 ? t->fields[field].type : t->element);
        else
            json_node_print(member, JSON_NODE_SORTED, p->out);
    }
    buffer_add_char(p->out, '}');
    free(members.entries);
}

static void print_normal_value(struct printer *p, const struct json_node *n,
                               const struct avro_type *t)
{
    char text[AVRO_NUMBER_SIZE];
    double value = 0;

    if (t->kind == AVRO_UNION && t->count > 0)
        t = t->branches[0];
    if (n->kind == JSON_NODE_NUMBER && (t->kind == AVRO_FLOAT || t->kind == AVRO_DOUBLE) &&
        avro_value_real(n, t->kind, &value) && isfinite(value)) {
        buffer_add_text(p->out, avro_number_format(value, t->kind == AVRO_FLOAT, text));
    } else if (n->kind == JSON_NODE_ARRAY && t->kind == AVRO_ARRAY) {
        buffer_add_char(p->out, '[');
        for (int32_t i = 0; i < n->count; i++) {
            print_separator(p, i);
            print_normal_value(p, &n->children[i], t->element);
        }
        buffer_add_char(p->out, ']');
    } else if (n->kind == JSON_NODE_OBJECT) {
        print_normal_object(p, n, t);
    } else {
        json_node_print(n, JSON_NODE_SORTED, p->out);
    }
}

/* In the normal form, the properties of a logical type come before the others. */
static bool is_logical_property(const struct avro_type *t, struct str key)
{
    return t != NULL && !str_is_null(t->logical) &&
           (str_eq_lit(key, "logicalType") || (t->precision > 0 && str_eq_lit(key, "precision")) ||
            (t->scale > 0 && str_eq_lit(key, "scale")));
}

/* `t` is NULL for the properties of a field. */
static void print_properties(struct printer *p, const struct json_node *n,
                             const struct avro_type *t)
{
    if (n == NULL || p->out->overflowed)
        return;
    if (!p->is_normal) {
        for (int32_t i = 0; i < n->count; i++) {
            print_key(p, n->children[i].key);
            json_node_print(&n->children[i], JSON_NODE_COMPACT, p->out);
        }
        return;
    }

    struct avro_index members = sorted_members(n);

    for (int pass = 0; pass < 2; pass++) {
        for (int32_t i = 0; i < n->count; i++) {
            const struct json_node *member = &n->children[members.entries[i].position];

            if (is_logical_property(t, member->key) != (pass == 0))
                continue;
            print_key(p, member->key);
            json_node_print(member, JSON_NODE_SORTED, p->out);
        }
    }
    free(members.entries);
}

/* Returns the name without `space`, unless it has another namespace or is the name of a kind. */
static struct str relative_name(struct str full_name, struct str space)
{
    int32_t start = space.len + 1;

    if (space.len == 0 || full_name.len < start || full_name.ptr[space.len] != '.' ||
        memcmp(full_name.ptr, space.ptr, (size_t)space.len) != 0)
        return full_name;

    struct str name = {full_name.ptr + start, full_name.len - start};
    bool is_short = memchr(name.ptr, '.', (size_t)name.len) == NULL;

    return is_short && avro_kind_of(name) == AVRO_UNDEFINED ? name : full_name;
}

static int by_position(const void *a, const void *b)
{
    return ((const struct avro_entry *)a)->position - ((const struct avro_entry *)b)->position;
}

static void print_aliases(struct printer *p, const struct avro_index *aliases, struct str space)
{
    if (aliases->count == 0 || p->out->overflowed)
        return;

    size_t count = (size_t)aliases->count;
    struct avro_entry *entries = xcalloc(count, sizeof *entries);

    memcpy(entries, aliases->entries, count * sizeof *entries);
    if (!p->is_normal)
        qsort(entries, count, sizeof *entries, by_position);
    buffer_add_text(p->out, ",\"aliases\":[");
    for (int32_t i = 0; i < aliases->count; i++) {
        print_separator(p, i);
        buffer_add_json_string(p->out, relative_name(entries[i].name, space));
    }
    buffer_add_char(p->out, ']');
    free(entries);
}

/* ---- types ---- */

/* Whether a parser of the printed text would know the whole definition at this point. */
static bool is_defined(const struct printer *p, const struct avro_named *n)
{
    return n != NULL &&
           (p->progress[n->type.id] == PRINTED || (n->type.is_imported && !p->is_resolved));
}

static void print_reference(struct printer *p, const struct avro_type *t, struct str space)
{
    struct str name = relative_name(t->full_name, space);

    /* Inside the definition of a.X, a parser prefers a complete X without a namespace. Java prints
     * the short name nevertheless, and so changes the schema. */
    if (p->progress[t->id] == OPEN && is_defined(p, avro_find_named(p->schema, STR_EMPTY, name)))
        name = t->full_name;
    /* Avro has no way to write "the X without a namespace" where X means another type. */
    if (t->space.len == 0 && space.len > 0 &&
        (!is_defined(p, avro_find_named(p->schema, STR_EMPTY, name)) ||
         is_defined(p, avro_find_named(p->schema, space, name))))
        p->unnameable = t;
    if (!p->out->overflowed)
        buffer_add_json_string(p->out, name);
}

static void print_field(struct printer *p, const struct avro_field *f, struct str space)
{
    buffer_add_text(p->out, "{\"name\":");
    buffer_add_json_string(p->out, f->name);
    buffer_add_text(p->out, ",\"type\":");
    print_type(p, f->type, space);
    if (p->out->overflowed)
        return;
    print_text_member(p, "doc", f->doc);
    if (f->default_value != NULL) {
        buffer_add_text(p->out, ",\"default\":");
        if (p->is_normal)
            print_normal_value(p, f->default_value, f->type);
        else
            json_node_print(f->default_value, JSON_NODE_COMPACT, p->out);
    }
    print_text_member(p, "order", str_from(f->order));
    print_aliases(p, &f->aliases, STR_EMPTY);
    print_properties(p, f->properties, NULL);
    buffer_add_char(p->out, '}');
}

static void print_definition(struct printer *p, const struct avro_type *t, struct str space)
{
    p->progress[t->id] = OPEN;
    print_text_member(p, "name", t->name);
    if (!str_eq(t->space, space))
        print_text_member(p, "namespace", t->space);
    if (t->doc.len > 0 || !p->is_normal)
        print_text_member(p, "doc", t->doc);
    if (t->kind == AVRO_FIXED) {
        buffer_printf(p->out, ",\"size\":%d", t->count);
    } else {
        buffer_add_text(p->out, t->kind == AVRO_ENUM ? ",\"symbols\":[" : ",\"fields\":[");
        for (int32_t i = 0; i < t->count; i++) {
            print_separator(p, i);
            if (t->kind == AVRO_ENUM)
                buffer_add_json_string(p->out, t->symbols[i]);
            else
                print_field(p, &t->fields[i], t->space);
        }
        buffer_add_char(p->out, ']');
    }
    print_text_member(p, "default", t->default_symbol);
    p->progress[t->id] = PRINTED;
}

static void print_object(struct printer *p, const struct avro_type *t, struct str space)
{
    buffer_add_text(p->out, "{\"type\":");
    buffer_add_json_string(p->out, t->is_error && !p->is_normal ? STR_LIT("error")
                                                                : avro_kind_name(t->kind));
    if (avro_is_named(t)) {
        print_definition(p, t, space);
    } else if (t->kind == AVRO_ARRAY || t->kind == AVRO_MAP) {
        buffer_add_text(p->out, t->kind == AVRO_ARRAY ? ",\"items\":" : ",\"values\":");
        print_type(p, t->element, space);
    }
    print_properties(p, t->properties, t);
    print_aliases(p, &t->aliases, t->space);
    buffer_add_char(p->out, '}');
}

static void print_type(struct printer *p, const struct avro_type *t, struct str space)
{
    bool nests = avro_nests(t->kind);

    if (t->kind == AVRO_UNION) {
        buffer_add_char(p->out, '[');
        for (int32_t i = 0; i < t->count; i++) {
            print_separator(p, i);
            print_type(p, t->branches[i], space);
        }
        buffer_add_char(p->out, ']');
    } else if (t->kind <= AVRO_STRING && t->properties == NULL) {
        buffer_add_json_string(p->out, t->full_name);
    } else if (avro_is_named(t) &&
               (p->progress[t->id] != UNSEEN || (t->is_import_root && !p->is_resolved))) {
        print_reference(p, t, space);
    } else if (p->depth + nests > SCHEMA_DEPTH_MAX) {
        p->is_too_deep = true;
    } else {
        bool is_normal = p->is_normal;

        /* A copy of a type from inside a reference must stay equal to the original. */
        p->is_normal &= !t->is_imported || p->is_resolved;
        p->depth += nests;
        print_object(p, t, space);
        p->depth -= nests;
        p->is_normal = is_normal;
    }
}

static struct printer print(const struct avro_schema *s, enum schema_form form, struct buffer *out)
{
    bool is_both = form == SCHEMA_FORM_RESOLVED_LOOKUP;
    struct printer p = {.schema = s,
                        .out = out,
                        .is_normal =
                            form == SCHEMA_FORM_NORMAL || form == SCHEMA_FORM_LOOKUP || is_both,
                        .is_resolved = form == SCHEMA_FORM_RESOLVED || is_both,
                        .progress = xcalloc((size_t)s->named_count + 1, 1)};

    print_type(&p, s->root, STR_EMPTY);
    free(p.progress);
    p.progress = NULL;
    return p;
}

void avro_print(const struct schema *s, enum schema_form form, struct buffer *out)
{
    CHECK(!print(avro_schema_of(s), form, out).is_too_deep);
}

enum err avro_print_check(const struct avro_schema *s, struct errmsg *why)
{
    struct buffer nowhere = {.overflowed = true};
    const struct printer stored = print(s, SCHEMA_FORM_STORED, &nowhere);

    if (stored.is_too_deep || print(s, SCHEMA_FORM_RESOLVED, &nowhere).is_too_deep) {
        errmsg_set(why,
                   "With each named type written out at its first use, the types are nested deeper "
                   "than %d levels.",
                   SCHEMA_DEPTH_MAX);
        return ERR_TOO_LARGE;
    }
    if (stored.unnameable != NULL) {
        errmsg_set(why,
                   "The type %.*s has no namespace, and is used in a namespace where its name "
                   "means another type. Give it a namespace.",
                   AVRO_SHOWN(stored.unnameable->full_name));
        return ERR_MALFORMED;
    }
    return ERR_NONE;
}
