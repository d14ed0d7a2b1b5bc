/* Gives random commands to the state machine and to a model of plain arrays. After each command,
 * the outcome and every way of reading the schema table must agree with the model. */
#include "raft-meta/image/schema_table.h"

#include "tests/support/c/schema_commands.h"

#define SEEDS    8
#define STEPS    400
#define CONTEXTS 2
#define SUBJECTS 6
#define WORDS    10
#define VERSIONS 12 /* a subject's versions are below this */
#define IDS      (STEPS + VERSIONS)

/* In the table's order. Names that start alike test where a prefix ends. */
static const char *const contexts[CONTEXTS] = {".", ".c"};
static const char *const subjects[SUBJECTS] = {":.:a",  ":.:a:",  ":.:ab",
                                               ":.c:a", ":.c:a:", ":.c:ab"};

struct place {
    int subject, version;
};

struct model {
    struct meta *meta;
    uint64_t dice;
    int word_of[CONTEXTS][IDS]; /* 0 if the id is free */
    int last_id[CONTEXTS];
    int id_of[SUBJECTS][VERSIONS]; /* 0 if the version does not exist */
    bool is_deleted[SUBJECTS][VERSIONS];
    int accepted, taken, referenced;
};

#define EACH_PLACE(p)                                                                              \
    for (struct place p = {0, 1}; (p).subject < SUBJECTS;                                          \
         (p) = (p).version + 1 < VERSIONS ? (struct place){(p).subject, (p).version + 1}           \
                                          : (struct place){(p).subject + 1, 1})

static int below(struct model *o, int n)
{
    o->dice = o->dice * UINT64_C(6364136223846793005) + UINT64_C(1442695040888963407);
    return (int)((o->dice >> 33) % (uint64_t)n);
}

static int context_of(int subject)
{
    return subject / (SUBJECTS / CONTEXTS);
}

/* The upper half of the words have a reference. The others get version 0. */
static struct place reference_of(int word)
{
    return (struct place){word % SUBJECTS, word > WORDS / 2 ? 1 + word % 2 : 0};
}

static int id_at(const struct model *o, struct place p)
{
    return o->id_of[p.subject][p.version];
}

static bool references(int word, struct place p)
{
    return reference_of(word).subject == p.subject && reference_of(word).version == p.version;
}

/* ---- commands ---- */

static int highest_version(const struct model *o, int subject)
{
    int version = VERSIONS - 1;

    while (version > 0 && o->id_of[subject][version] == 0)
        version--;
    return version;
}

static enum err model_register(struct model *o, struct place *p, int word, int *id)
{
    const int context = context_of(p->subject);

    if (reference_of(word).version != 0 && id_at(o, reference_of(word)) == 0)
        return SCHEMA_CHANGE_STALE;
    for (int known = 1; known < IDS && *id == 0; known++)
        *id = o->word_of[context][known] == word ? known : 0;
    *id = *id != 0 ? *id : o->last_id[context] + 1;
    p->version = p->version != 0 ? p->version : highest_version(o, p->subject) + 1;
    if ((o->word_of[context][*id] != 0 && o->word_of[context][*id] != word) ||
        (id_at(o, *p) != 0 && id_at(o, *p) != *id))
        return SCHEMA_CHANGE_TAKEN;
    o->word_of[context][*id] = word;
    o->last_id[context] = MAX(o->last_id[context], *id);
    o->id_of[p->subject][p->version] = *id;
    o->is_deleted[p->subject][p->version] = false;
    return ERR_NONE;
}

static enum err register_one(struct model *o, int subject)
{
    bool is_import = below(o, 4) == 0 || highest_version(o, subject) == VERSIONS - 1;
    struct place p = {subject, is_import ? 1 + below(o, VERSIONS - 1) : 0};
    int word = 1 + below(o, WORDS), id = is_import ? below(o, VERSIONS) : 0;
    const char text[] = {(char)('a' + word), '\0'};
    MetaCommand *c = import_schema(subjects[subject], text, id, p.version);

    if (reference_of(word).version != 0)
        (void)referencing(c, subjects[reference_of(word).subject], reference_of(word).version);

    enum err e = model_register(o, &p, word, &id);

    assert_int_equal(meta_do(o->meta, c), e);
    if (e == ERR_NONE) {
        assert_int_equal(o->meta->outcome->value, id);
        assert_int_equal(o->meta->outcome->count, p.version);
    }
    return e;
}

static bool is_chosen(const struct model *o, struct place p, struct place chosen)
{
    return id_at(o, p) != 0 && p.subject == chosen.subject &&
           (chosen.version == 0 || p.version == chosen.version);
}

static enum err model_refusal(const struct model *o, struct place chosen, bool is_permanent)
{
    enum err e = SCHEMA_CHANGE_STALE;

    EACH_PLACE (p) {
        int word = o->word_of[context_of(p.subject)][id_at(o, p)];

        if (is_chosen(o, p, chosen))
            e = ERR_NONE;
        else if (word != 0 && is_chosen(o, reference_of(word), chosen) &&
                 (is_permanent || !o->is_deleted[p.subject][p.version]))
            return SCHEMA_CHANGE_REFERENCED;
    }
    return e;
}

static enum err delete_some(struct model *o, int subject)
{
    const struct place chosen = {subject, below(o, 4) == 0 ? 0 : below(o, 5)};
    const bool is_permanent = below(o, 2) == 0;
    const enum err e = model_refusal(o, chosen, is_permanent);
    bool is_used[CONTEXTS][IDS] = {{false}};

    assert_int_equal(
        meta_do(o->meta, delete_version(subjects[subject], chosen.version, is_permanent)), e);
    EACH_PLACE (p) {
        if (e == ERR_NONE && is_chosen(o, p, chosen)) {
            o->is_deleted[p.subject][p.version] = true;
            o->id_of[p.subject][p.version] = is_permanent ? 0 : id_at(o, p);
        }
        is_used[context_of(p.subject)][id_at(o, p)] = true;
    }
    for (int context = 0; context < CONTEXTS; context++)
        for (int id = 1; id < IDS; id++)
            o->word_of[context][id] = is_used[context][id] ? o->word_of[context][id] : 0;
    return e;
}

/* ---- reads ---- */

static const struct subject_version *version_at(const struct model *o, struct place p)
{
    return schema_table_version(table_of(o->meta), str_from(subjects[p.subject]), p.version);
}

static const struct stored_schema *schema_at(const struct model *o, int context, int id)
{
    return schema_table_schema(table_of(o->meta), str_from(contexts[context]), id);
}

static void compare_referrers(const struct model *o, struct place p)
{
    const struct stored_schema *s = NULL;

    for (int context = 0; context < CONTEXTS; context++)
        for (int id = 1; id <= o->last_id[context]; id++)
            if (references(o->word_of[context][id], p)) {
                s = schema_table_next_referrer(table_of(o->meta), version_at(o, p), s);
                assert_ptr_equal(s, schema_at(o, context, id));
                assert_ptr_equal(
                    schema_table_referenced(table_of(o->meta), s->context, s->references),
                    version_at(o, p));
            }
    assert_null(schema_table_next_referrer(table_of(o->meta), version_at(o, p), s));
}

static void compare_subject(const struct model *o, int subject)
{
    const struct schema_table *t = table_of(o->meta);
    const struct str key = str_from(subjects[subject]);
    const struct subject *s = schema_table_subject(t, key);
    const struct subject_version *last = NULL;
    int count = 0, live = 0;

    for (struct place p = {subject, 1}; p.version < VERSIONS; p.version++) {
        const struct subject_version *v = version_at(o, p);

        assert_int_equal(v != NULL ? v->id : 0, id_at(o, p));
        assert_ptr_equal(schema_table_version_before(t, key, p.version), last);
        if (v == NULL)
            continue;
        assert_int_equal(v->is_deleted, o->is_deleted[subject][p.version]);
        assert_ptr_equal(schema_table_version_after(t, key, last != NULL ? last->version : 0), v);
        compare_referrers(o, p);
        count++;
        live += !v->is_deleted;
        last = v;
    }
    assert_null(schema_table_version_after(t, key, highest_version(o, subject)));
    assert_true(count == 0 ? s == NULL : s->version_count == count && s->live_count == live);
}

static void compare_uses(const struct model *o, int context, const struct stored_schema *s)
{
    const struct subject_version *v = NULL, *best[SUBJECTS] = {NULL};

    EACH_PLACE (p) {
        if (context_of(p.subject) != context || id_at(o, p) != s->id)
            continue;
        v = schema_table_next_use(table_of(o->meta), s, v);
        assert_ptr_equal(v, version_at(o, p));
        if (best[p.subject] == NULL || best[p.subject]->is_deleted || !v->is_deleted)
            best[p.subject] = v;
    }
    assert_null(schema_table_next_use(table_of(o->meta), s, v));
    for (int i = 0; i < SUBJECTS; i++)
        assert_ptr_equal(schema_table_use_in(table_of(o->meta), s, str_from(subjects[i])), best[i]);
}

static void compare_schemas(const struct model *o)
{
    const struct schema_table *t = table_of(o->meta);
    const struct stored_schema *s = NULL, *twin[WORDS + 1] = {NULL};

    for (int context = 0; context < CONTEXTS; context++) {
        for (int id = 1; id <= o->last_id[context]; id++) {
            const int word = o->word_of[context][id];

            if (word == 0)
                continue;
            s = schema_table_next_schema(t, s);
            assert_non_null(s);
            assert_ptr_equal(s, schema_at(o, context, id));
            assert_int_equal(s->text.ptr[0], 'a' + word);
            twin[word] = schema_table_next_with_guid(t, &s->guid, STR_NULL, twin[word]);
            assert_ptr_equal(twin[word], s);
            compare_uses(o, context, s);
        }
    }
    assert_null(schema_table_next_schema(t, s));
    assert_int_equal(pmap_count(&t->guids), pmap_count(&t->schemas));
    assert_int_equal(pmap_count(&t->uses), pmap_count(&t->versions));
}

static void the_table_agrees_with_a_model(void **state)
{
    (void)state;
    for (uint64_t seed = 1; seed <= SEEDS; seed++) {
        struct model o = {.meta = registry_meta_new(), .dice = seed};

        for (int step = 0; step < STEPS; step++) {
            const int subject = below(&o, SUBJECTS);
            enum err e = below(&o, 5) < 3 ? register_one(&o, subject) : delete_some(&o, subject);

            o.accepted += e == ERR_NONE;
            o.taken += e == SCHEMA_CHANGE_TAKEN;
            o.referenced += e == SCHEMA_CHANGE_REFERENCED;
            if (below(&o, 20) == 0)
                reload_unchanged(o.meta);
            for (int i = 0; i < SUBJECTS; i++)
                compare_subject(&o, i);
            compare_schemas(&o);
        }
        assert_true(o.accepted > STEPS / 4 && o.taken > 0 && o.referenced > 0);
        meta_free(o.meta);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(the_table_agrees_with_a_model)};

    return cmocka_run_group_tests(tests, NULL, NULL);
}
