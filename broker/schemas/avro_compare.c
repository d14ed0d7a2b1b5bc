/* broker/schemas/avro_compare.c -- whether one Avro schema can read the data of another.
 *
 * The verdicts are those of Java's SchemaCompatibility. Each pair of a reader's and a writer's type
 * is examined once, and counts as compatible until it is shown to fail, which settles recursive
 * types. A failure spreads to the pairs that depend on it. If the reader of such a pair is a union,
 * that pair tries its next branch instead.
 *
 * A second pass starts at the top again and describes the faults and warnings. Both passes use a
 * queue, because a chain of pairs can be far longer than either schema is deep.
 */
#include <stdarg.h>
#include <stdio.h>

#include "broker/schemas/avro_type.h"

#define LOOKUP_STEPS 2  /* a binary search */
#define PAIR_STEPS   24 /* making a pair, which also bounds their memory */

struct types {
    const struct avro_type *reader, *writer;
};

struct dependent {
    struct pair *pair;
    struct dependent *next;
};

struct pair {
    struct hmap_node node;
    struct types types;
    struct dependent *dependents;
    struct pair *next; /* in the queue */
    bool is_queued, has_failed, is_described;

    /* If only the reader is a union: the first branch that was tried, the current one, and how
     * many candidates each source has given. */
    struct pair *first_choice, *choice;
    int32_t tried_exact, tried_names, tried_aliases;

    /* How the second pass came here, for the path. */
    const struct pair *parent;
    const struct avro_field *field;
};

struct comparer {
    const struct avro_schema *reader_schema;
    const char *reader, *writer; /* "new" or "old" */
    int64_t *steps_left;
    struct arena arena;
    struct hmap pairs;
    struct pair *first, *last;
    struct schema_findings *findings; /* NULL in the first pass */
};

static void examine(struct comparer *c, struct pair *p);

static bool spend(struct comparer *c, int64_t steps)
{
    *c->steps_left -= steps;
    return *c->steps_left >= 0;
}

static bool spend_lookup(struct comparer *c, struct str name)
{
    return spend(c, LOOKUP_STEPS + name.len / 32);
}

/* Running out of memory ends the comparison as running out of steps does. */
static void *take(struct comparer *c, size_t size)
{
    void *memory = arena_alloc(&c->arena, size);

    if (memory == NULL)
        *c->steps_left = -1;
    return memory;
}

static void enqueue(struct comparer *c, struct pair *p)
{
    if (p->is_queued)
        return;
    p->is_queued = true;
    p->next = NULL;
    *(c->first == NULL ? &c->first : &c->last->next) = p;
    c->last = p;
}

/* Returns NULL if the budget is used up. A new pair joins the queue. */
static struct pair *pair_of(struct comparer *c, struct types types)
{
    uint64_t hash = hmap_hash(&c->pairs, &types, sizeof types);

    for (struct hmap_node *n = hmap_first_with_hash(&c->pairs, hash); n != NULL;
         n = hmap_next_with_hash(n)) {
        struct pair *p = CONTAINER_OF(n, struct pair, node);

        if (p->types.reader == types.reader && p->types.writer == types.writer)
            return spend(c, LOOKUP_STEPS) ? p : NULL;
    }

    struct pair *p = spend(c, PAIR_STEPS) ? take(c, sizeof *p) : NULL;

    if (p != NULL) {
        p->types = types;
        hmap_insert(&c->pairs, &p->node, hash);
        enqueue(c, p);
    }
    return p;
}

static bool chooses_branch(const struct pair *p)
{
    return p->types.reader->kind == AVRO_UNION && p->types.writer->kind != AVRO_UNION;
}

/* The pair joins the queue again, so that its failure reaches its dependents. */
static void set_failed(struct comparer *c, struct pair *p)
{
    if (!p->has_failed)
        enqueue(c, p);
    p->has_failed = true;
}

static void add_dependent(struct comparer *c, struct pair *child, struct pair *p)
{
    struct dependent *d = take(c, sizeof *d);

    if (d != NULL) {
        *d = (struct dependent){p, child->dependents};
        child->dependents = d;
    }
}

/* Most fields are primitives or optional primitives. Their pairs cannot be recursive, so they are
 * examined at once and are not remembered. Each field thus gets its own finding. */
static bool is_leaf(struct types t)
{
    const struct avro_type *w = t.writer;

    if (w->kind != AVRO_UNION)
        return w->kind <= AVRO_STRING || t.reader->kind <= AVRO_STRING;
    for (int32_t i = 0; i < w->count; i++) {
        if (w->branches[i]->kind > AVRO_STRING)
            return false;
    }
    return true;
}

static bool examine_leaf(struct comparer *c, struct types types, const struct pair *parent,
                         const struct avro_field *field)
{
    struct pair leaf = {.types = types, .is_queued = true, .parent = parent, .field = field};

    if (spend(c, 1))
        examine(c, &leaf);
    return !leaf.has_failed;
}

static void describe(struct comparer *c, struct types types, const struct pair *parent,
                     const struct avro_field *field)
{
    struct pair *p = is_leaf(types) ? NULL : pair_of(c, types);

    if (is_leaf(types))
        examine_leaf(c, types, parent, field);
    if (p == NULL || p->is_described)
        return;
    p->is_described = true;
    p->parent = parent;
    p->field = field;
    enqueue(c, p);
}

/* `p` is compatible only if these two types are. */
static void require(struct comparer *c, struct pair *p, struct types types,
                    const struct avro_field *field)
{
    if (c->findings != NULL) {
        describe(c, types, p, field);
    } else if (is_leaf(types)) {
        if (!examine_leaf(c, types, p, field))
            set_failed(c, p);
    } else {
        struct pair *child = pair_of(c, types);

        if (child == NULL || child->has_failed)
            set_failed(c, p);
        else
            add_dependent(c, child, p);
    }
}

/* ---- findings ---- */

/* Writes "the field lines[].price", or "the top-level type". */
static void name_place(const struct pair *p, const struct avro_field *field, char *out, size_t size)
{
    struct avro_path path = {0};

    if (field != NULL)
        avro_path_add_field(&path, field->name);
    for (; p->parent != NULL && !path.is_cut; p = p->parent) {
        enum avro_kind outer = p->parent->types.writer->kind;

        if (p->field != NULL)
            avro_path_add_field(&path, p->field->name);
        else if ((outer == AVRO_ARRAY || outer == AVRO_MAP) && !chooses_branch(p->parent))
            avro_path_add_index(&path, -1);
    }

    struct str text = avro_path_text(&path);

    (void)snprintf(out, size, "%s%.*s", text.len > 0 ? "field " : "top-level type", STR_ARG(text));
}

struct finding {
    const char *type;
    bool is_warning;
    const struct avro_field *field; /* NULL if the finding is about the pair itself */
};

/* `fmt` continues the sentence "The field x ". */
PRINTF(4, 5)
static void report(struct comparer *c, struct pair *p, struct finding f, const char *fmt, ...)
{
    char place[256] = "", rest[512] = "";
    va_list args;

    if (c->findings == NULL) {
        if (!f.is_warning)
            set_failed(c, p);
        return;
    }
    /* Only the first errors are kept, so later ones need no text. */
    if (c->findings->count < SCHEMA_FINDINGS_MAX ||
        (!f.is_warning && c->findings->error_count < SCHEMA_FINDINGS_MAX)) {
        name_place(p, f.field, place, sizeof place);
        va_start(args, fmt);
        (void)vsnprintf(rest, sizeof rest, fmt, args);
        va_end(args);
    }
    (f.is_warning ? schema_findings_warning : schema_findings_error)(c->findings, f.type,
                                                                     "The %s %s", place, rest);
}

#define FAULT(type)   ((struct finding){(type), false, NULL})
#define WARNING(type) ((struct finding){(type), true, NULL})

/* ---- warnings ---- */

/* Debezium names the unit of a time in "connect.name", as in io.debezium.time.MicroTimestamp. */
static struct str meaning_of(struct comparer *c, const struct avro_type *t)
{
    if (!str_is_null(t->logical) || t->properties == NULL ||
        (t->kind != AVRO_INT && t->kind != AVRO_LONG) || !spend(c, t->properties->count))
        return t->logical;

    const struct json_node *name = json_node_get(t->properties, "connect.name");

    return name != NULL && name->kind == JSON_NODE_STRING ? utf8_prefix(name->text, 100) : STR_NULL;
}

static void warn_of_logical_types(struct comparer *c, struct pair *p)
{
    const struct avro_type *r = p->types.reader, *w = p->types.writer;
    struct str read = meaning_of(c, r), written = meaning_of(c, w);

    if (r->precision > 0 && w->precision > 0 && r->scale != w->scale)
        report(c, p, WARNING("DECIMAL_SCALE_CHANGED"),
               "has the scale %d in the %s schema and %d in the %s schema, so its values are read "
               "with the decimal point in another place",
               r->scale, c->reader, w->scale, c->writer);
    else if (r->precision > 0 && r->precision < w->precision)
        report(c, p, WARNING("DECIMAL_PRECISION_NARROWED"),
               "has the precision %d in the %s schema and %d in the %s schema, so large values may "
               "not fit",
               r->precision, c->reader, w->precision, c->writer);
    else if (!str_eq(read, written) &&
             ((read.len > 0 && written.len > 0) || r->precision > 0 || w->precision > 0))
        report(c, p, WARNING("LOGICAL_TYPE_CHANGED"),
               "is %.*s in the %s schema and %.*s in the %s schema, and Avro does not convert its "
               "values",
               AVRO_SHOWN(read.len > 0 ? read : avro_kind_name(r->kind)), c->reader,
               AVRO_SHOWN(written.len > 0 ? written : avro_kind_name(w->kind)), c->writer);
}

static void warn_of_promotion(struct comparer *c, struct pair *p)
{
    const struct avro_type *r = p->types.reader, *w = p->types.writer;

    if ((r->kind == AVRO_FLOAT && w->kind != AVRO_FLOAT) ||
        (r->kind == AVRO_DOUBLE && w->kind == AVRO_LONG))
        report(c, p, WARNING("NUMBER_ROUNDED"),
               "is %.*s in the %s schema and %.*s in the %s schema, so large values are rounded",
               STR_ARG(r->full_name), c->reader, STR_ARG(w->full_name), c->writer);
    if (r->kind == AVRO_STRING && w->kind == AVRO_BYTES)
        report(c, p, WARNING("BYTES_READ_AS_STRING"),
               "is string in the %s schema and bytes in the %s schema, so values that are not "
               "UTF-8 are altered or refused",
               c->reader, c->writer);
}

/* ---- the rules ---- */

static bool is_promotion(enum avro_kind reader, enum avro_kind writer)
{
    if (reader == AVRO_STRING || reader == AVRO_BYTES)
        return writer != reader && (writer == AVRO_STRING || writer == AVRO_BYTES);
    return writer >= AVRO_INT && writer < reader && reader <= AVRO_DOUBLE;
}

/* Namespaces count only in aliases. */
static void compare_names(struct comparer *c, struct pair *p)
{
    const struct avro_type *r = p->types.reader, *w = p->types.writer;

    if (spend_lookup(c, w->full_name) && !str_eq(r->name, w->name) &&
        avro_index_find(&r->aliases, w->full_name) < 0)
        report(c, p, FAULT("NAME_MISMATCH"),
               "is named %.*s in the %s schema and %.*s in the %s schema. Keep the name, or add an "
               "alias to the %s schema",
               AVRO_SHOWN(r->full_name), c->reader, AVRO_SHOWN(w->full_name), c->writer, c->reader);
}

static void compare_symbols(struct comparer *c, struct pair *p)
{
    const struct avro_type *r = p->types.reader, *w = p->types.writer;
    struct str first = STR_EMPTY;
    int32_t missing = 0;
    char more[32] = "";

    for (int32_t i = 0; i < w->count && spend_lookup(c, w->symbols[i]); i++) {
        if (avro_index_find(&r->index, w->symbols[i]) < 0 && missing++ == 0)
            first = w->symbols[i];
    }
    if (missing > 1)
        (void)snprintf(more, sizeof more, " and %d more", missing - 1);
    if (missing > 0 && str_is_null(r->default_symbol))
        report(c, p, FAULT("MISSING_ENUM_SYMBOLS"),
               "has the symbol %.*s%s in the %s schema, which the %s schema lacks. An enum needs a "
               "default to read unknown symbols",
               AVRO_SHOWN(first), more, c->writer, c->reader);
    else if (missing > 0)
        report(c, p, WARNING("ENUM_DEFAULT_USED"),
               "has the symbol %.*s%s in the %s schema, which the %s schema reads as %.*s",
               AVRO_SHOWN(first), more, c->writer, c->reader, AVRO_SHOWN(r->default_symbol));
}

static void compare_field(struct comparer *c, struct pair *p, const struct avro_field *f)
{
    const struct avro_type *w = p->types.writer;
    int32_t position = avro_index_find(&w->index, f->name), matches = position >= 0;
    /* Java has another name for this fault if the field is an enum with a default symbol. */
    bool has_default_symbol = f->type->kind == AVRO_ENUM && !str_is_null(f->type->default_symbol);
    const char *missing =
        has_default_symbol ? "TYPE_MISMATCH" : "READER_FIELD_MISSING_DEFAULT_VALUE";

    for (int32_t i = 0; i < f->aliases.count && spend_lookup(c, f->aliases.entries[i].name); i++) {
        int32_t found = avro_index_find(&w->index, f->aliases.entries[i].name);

        matches += found >= 0;
        position = MAX(position, found);
    }
    if (matches == 1)
        require(c, p, (struct types){f->type, w->fields[position].type}, f);
    else if (matches > 1)
        report(c, p, (struct finding){"AMBIGUOUS_FIELD_ALIAS", false, f},
               "of the %s schema matches the %s schema more than once by its name and aliases. "
               "Remove an alias",
               c->reader, c->writer);
    else if (f->default_value == NULL)
        report(c, p, (struct finding){missing, false, f},
               "is missing in the %s schema and has no default value in the %s schema. Only a "
               "field with a default may be added or removed",
               c->writer, c->reader);
}

/* Returns the branch with the writer's name, or else the first that it can be promoted to. */
static const struct avro_type *closest_branch(const struct avro_type *r, const struct avro_type *w)
{
    int32_t best = avro_find_branch(r, w->full_name);

    if (best >= 0 && r->branches[best]->kind == w->kind)
        return r->branches[best];
    best = r->count;
    for (enum avro_kind kind = AVRO_LONG; kind <= AVRO_STRING; kind++) {
        int32_t at = is_promotion(kind, w->kind) ? avro_find_branch(r, avro_kind_name(kind)) : -1;

        if (at >= 0)
            best = MIN(best, at);
    }
    return best < r->count ? r->branches[best] : NULL;
}

/* Returns the position of the next entry with that name, or -1. `*tried` counts the calls. */
static int32_t next_entry(struct comparer *c, const struct avro_index *index, struct str name,
                          int32_t *tried)
{
    int32_t at = avro_index_seek(index, name) + *tried;

    if (!spend_lookup(c, name) || at >= index->count || !str_eq(index->entries[at].name, name))
        return -1;
    ++*tried;
    return index->entries[at].position;
}

/* Returns the next branch that may be able to read the writer's type, or NULL. */
static const struct avro_type *next_branch(struct comparer *c, struct pair *p)
{
    const struct avro_type *r = p->types.reader, *w = p->types.writer;
    const struct avro_schema *s = c->reader_schema;
    const struct avro_type *branch = p->tried_exact++ == 0 ? closest_branch(r, w) : NULL;
    int32_t at = 0;

    if (!spend_lookup(c, w->full_name) || branch != NULL || !avro_is_named(w))
        return branch;
    while ((at = next_entry(c, &r->index, w->name, &p->tried_names)) >= 0) {
        if (r->branches[at % r->count]->kind == w->kind)
            return r->branches[at % r->count];
    }
    while ((at = next_entry(c, &s->by_alias, w->full_name, &p->tried_aliases)) >= 0) {
        int32_t position = avro_find_branch(r, s->named[at]->full_name);

        if (spend_lookup(c, s->named[at]->full_name) && position >= 0 &&
            r->branches[position] == s->named[at] && s->named[at]->kind == w->kind)
            return s->named[at];
    }
    return NULL;
}

static void choose_branch(struct comparer *c, struct pair *p)
{
    do {
        const struct avro_type *branch = next_branch(c, p);

        p->choice = branch != NULL ? pair_of(c, (struct types){branch, p->types.writer}) : NULL;
        if (p->first_choice == NULL)
            p->first_choice = p->choice;
    } while (p->choice != NULL && p->choice->has_failed);
    if (p->choice == NULL)
        set_failed(c, p);
    else
        add_dependent(c, p->choice, p);
}

static void report_missing_branch(struct comparer *c, struct pair *p)
{
    report(
        c, p, FAULT("MISSING_UNION_BRANCH"),
        "may be %.*s in the %s schema, and no branch of its union in the %s schema can read that",
        AVRO_SHOWN(p->types.writer->full_name), c->writer, c->reader);
}

/* Java reports only the union. We add why its closest branch failed. */
static void describe_choice(struct comparer *c, struct pair *p)
{
    struct pair *branch = p->has_failed ? p->first_choice : p->choice;

    if (p->has_failed)
        report_missing_branch(c, p);
    if (branch != NULL)
        describe(c, branch->types, p, NULL);
}

/* The closest branch can always read a primitive, so no other needs to be tried. */
static void choose_for_primitive(struct comparer *c, struct pair *p)
{
    const struct avro_type *branch = closest_branch(p->types.reader, p->types.writer);

    if (spend(c, LOOKUP_STEPS) && branch == NULL)
        report_missing_branch(c, p);
    if (branch != NULL && c->findings != NULL)
        describe(c, (struct types){branch, p->types.writer}, p, NULL);
}

static void compare_same_kind(struct comparer *c, struct pair *p)
{
    const struct avro_type *r = p->types.reader, *w = p->types.writer;

    if (avro_is_named(r))
        compare_names(c, p);
    if (r->kind == AVRO_ARRAY || r->kind == AVRO_MAP)
        require(c, p, (struct types){r->element, w->element}, NULL);
    if (r->kind == AVRO_ENUM)
        compare_symbols(c, p);
    if (r->kind == AVRO_FIXED && r->count != w->count)
        report(c, p, FAULT("FIXED_SIZE_MISMATCH"),
               "has %d bytes in the %s schema and %d in the %s schema", r->count, c->reader,
               w->count, c->writer);
    for (int32_t i = 0; r->kind == AVRO_RECORD && i < r->count; i++) {
        if (!spend_lookup(c, r->fields[i].name))
            return;
        compare_field(c, p, &r->fields[i]);
    }
}

static const char *kind_prefix(const struct avro_type *t)
{
    static const char *const prefixes[AVRO_UNDEFINED] = {
        [AVRO_RECORD] = "record ", [AVRO_ENUM] = "enum ", [AVRO_FIXED] = "fixed "};

    return avro_is_named(t) ? prefixes[t->kind] : "";
}

/* Neither type is a union. */
static void compare_kinds(struct comparer *c, struct pair *p)
{
    const struct avro_type *r = p->types.reader, *w = p->types.writer;

    if (r->kind == w->kind) {
        compare_same_kind(c, p);
    } else if (!is_promotion(r->kind, w->kind)) {
        report(c, p, FAULT("TYPE_MISMATCH"),
               "is %s%.*s in the %s schema, which cannot read the %s%.*s of the %s schema",
               kind_prefix(r), AVRO_SHOWN(r->full_name), c->reader, kind_prefix(w),
               AVRO_SHOWN(w->full_name), c->writer);
        return;
    }
    if (c->findings != NULL) {
        warn_of_promotion(c, p);
        warn_of_logical_types(c, p);
    }
}

static void examine(struct comparer *c, struct pair *p)
{
    const struct avro_type *r = p->types.reader, *w = p->types.writer;

    if (w->kind == AVRO_UNION) {
        for (int32_t i = 0; i < w->count && *c->steps_left >= 0; i++)
            require(c, p, (struct types){r, w->branches[i]}, NULL);
    } else if (r->kind == AVRO_UNION && w->kind <= AVRO_STRING) {
        choose_for_primitive(c, p);
    } else if (r->kind == AVRO_UNION) {
        (c->findings == NULL ? choose_branch : describe_choice)(c, p);
    } else {
        compare_kinds(c, p);
    }
}

static void spread_failure(struct comparer *c, struct pair *p)
{
    for (const struct dependent *d = p->dependents; d != NULL; d = d->next) {
        if (chooses_branch(d->pair))
            enqueue(c, d->pair);
        else
            set_failed(c, d->pair);
    }
    p->dependents = NULL;
}

static void drain_queue(struct comparer *c)
{
    while (c->first != NULL && spend(c, 1)) {
        struct pair *p = c->first;

        c->first = p->next;
        p->is_queued = false;
        if (c->findings == NULL && p->has_failed)
            spread_failure(c, p);
        else
            examine(c, p);
    }
}

enum err avro_compare(const struct schema_comparison *comparison, struct schema_findings *out)
{
    struct comparer c = {.reader_schema = avro_schema_of(comparison->reader),
                         .reader = comparison->reader_is_new ? "new" : "old",
                         .writer = comparison->reader_is_new ? "old" : "new",
                         .steps_left = comparison->steps_left};

    arena_init(&c.arena, AVRO_MEMORY_BYTES_MAX);
    hmap_init(&c.pairs, 0);

    struct pair *root = pair_of(
        &c, (struct types){c.reader_schema->root, avro_schema_of(comparison->writer)->root});

    drain_queue(&c);
    if (root != NULL && *c.steps_left >= 0) {
        c.findings = out;
        describe(&c, root->types, NULL, NULL);
        drain_queue(&c);
    }
    hmap_deinit(&c.pairs);
    arena_deinit(&c.arena);
    return *c.steps_left >= 0 ? ERR_NONE : ERR_TOO_LARGE;
}
