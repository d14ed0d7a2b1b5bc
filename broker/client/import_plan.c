#include "broker/client/import_plan.h"

#include <stdarg.h>
#include <stdlib.h>

#include "broker/schemas/schema_frame.h"
#include "broker/text/words.h"
#include "raft-meta/image/subject_key.h"

/* For "version %d of subject %.*s". */
#define VERSION_ARG(v)                                                                             \
    (v)->schema.version, MIN((v)->schema.subject.len, 150), (v)->schema.subject.ptr

/* What is known of a version of the source. */
struct mark {
    enum { MARK_NEW, MARK_VISITING, MARK_ORDERED } state;
    int32_t next_reference;
    struct mark *referrer;
    bool is_skipped, stays_live;
};

struct planner {
    struct import_plan *plan;
    const struct registry_copy *source, *here;
    struct mark *marks; /* in the order of the source's versions */
    struct arena scratch;
};

PRINTF(2, 3) static void find(struct import_findings *f, const char *fmt, ...)
{
    va_list arguments;

    va_start(arguments, fmt);
    if (f->count < IMPORT_FINDINGS_MAX)
        (void)vsnprintf(f->kept[f->count].text, sizeof f->kept[0].text, fmt, arguments);
    va_end(arguments);
    f->count += f->count < INT32_MAX;
}

static const struct copied_version *twin_in(const struct registry_copy *c,
                                            const struct copied_version *v)
{
    return registry_copy_version(c, v->schema.subject, v->schema.version);
}

static struct import_scope *scope_of(const struct planner *p, const struct copied_version *v)
{
    return &p->plan->scopes[registry_copy_scope(p->source, v->schema.subject) - p->source->scopes];
}

/* Marks the subject of a version of the source, and returns the list for its conflict. */
static struct import_findings *blame(struct planner *p, const struct copied_version *v)
{
    scope_of(p, v)->has_conflict = true;
    return &p->plan->conflicts;
}

/* ---- ids and GUIDs (I1) ---- */

struct claim {
    const struct copied_version *version;
    struct uuid guid; /* zero: none */
    bool is_here;
};

static int compare_ids(const struct claim *x, const struct claim *y)
{
    const struct registry_schema *a = &x->version->schema, *b = &y->version->schema;
    int order = str_cmp(registry_subject_context(a->subject), registry_subject_context(b->subject));

    return order != 0 ? order : (a->id > b->id) - (a->id < b->id);
}

/* The claims of this registry come first, and then the order is that of the copies. */
static int break_tie(const struct claim *x, const struct claim *y)
{
    return x->is_here != y->is_here ? y->is_here - x->is_here
                                    : (x->version > y->version) - (x->version < y->version);
}

static int by_id(const void *left, const void *right)
{
    int order = compare_ids(left, right);

    return order != 0 ? order : break_tie(left, right);
}

static int by_guid(const void *left, const void *right)
{
    const struct claim *x = left, *y = right;
    int order = uuid_cmp(&x->guid, &y->guid);

    return order != 0 ? order : break_tie(x, y);
}

static bool is_same_schema(const struct claim *x, const struct claim *y)
{
    return memcmp(x->version->digest, y->version->digest, sizeof x->version->digest) == 0;
}

static void check_id(struct planner *p, const struct claim *first, const struct claim *c)
{
    bool has_other_guid =
        !uuid_is_zero(&first->guid) && !uuid_is_zero(&c->guid) && !uuid_eq(&first->guid, &c->guid);

    if (!is_same_schema(first, c) || has_other_guid)
        find(blame(p, c->version),
             "id %d is version %d of subject %.*s in the source, but %s in version %d of subject "
             "%.*s %s",
             c->version->schema.id, VERSION_ARG(c->version),
             is_same_schema(first, c) ? "has another GUID" : "names another schema",
             VERSION_ARG(first->version), first->is_here ? "here" : "in the source");
}

static void check_guid(struct planner *p, const struct claim *first, const struct claim *c)
{
    if (!uuid_is_zero(&c->guid) && !is_same_schema(first, c))
        find(blame(p, c->version),
             "the GUID of version %d of subject %.*s in the source names another schema in version "
             "%d of subject %.*s %s",
             VERSION_ARG(c->version), VERSION_ARG(first->version),
             first->is_here ? "here" : "in the source");
}

static struct claim claim_of(struct planner *p, const struct copied_version *v, bool is_here)
{
    struct claim c = {.version = v, .is_here = is_here};

    if (!str_is_null(v->schema.guid) && !schema_guid_parse(v->schema.guid, &c.guid))
        find(is_here ? &p->plan->conflicts : blame(p, v),
             "version %d of subject %.*s has a malformed GUID", VERSION_ARG(v));
    return c;
}

static void check_claims(struct planner *p)
{
    struct claim *claims = xcalloc(
        (size_t)p->source->version_count + (size_t)p->here->version_count + 1, sizeof *claims);
    size_t count = 0;

    for (int32_t i = 0; i < p->here->version_count; i++)
        claims[count++] = claim_of(p, &p->here->versions[i], true);
    for (int32_t i = 0; i < p->source->version_count; i++)
        claims[count++] = claim_of(p, &p->source->versions[i], false);
    qsort(claims, count, sizeof *claims, by_id);
    for (size_t first = 0, i = 1; i < count; i++) {
        if (compare_ids(&claims[first], &claims[i]) != 0)
            first = i;
        else if (!claims[i].is_here)
            check_id(p, &claims[first], &claims[i]);
    }
    qsort(claims, count, sizeof *claims, by_guid);
    for (size_t first = 0, i = 1; i < count; i++) {
        if (!uuid_eq(&claims[first].guid, &claims[i].guid))
            first = i;
        else if (!claims[i].is_here)
            check_guid(p, &claims[first], &claims[i]);
    }
    free(claims);
}

static void check_version(struct planner *p, const struct copied_version *v)
{
    const struct copied_version *twin = twin_in(p->here, v);

    if (twin != NULL && twin->schema.id != v->schema.id)
        find(blame(p, v), "version %d of subject %.*s has the id %d in the source, but %d here",
             VERSION_ARG(v), v->schema.id, twin->schema.id);
    if (v->schema.id == 0)
        find(blame(p, v), "version %d of subject %.*s has the id 0, but ids start at 1 here",
             VERSION_ARG(v));
    if (v->schema.text.len > SCHEMA_TEXT_BYTES_MAX ||
        v->schema.reference_count > SCHEMA_IMPORTS_MAX)
        find(blame(p, v),
             "version %d of subject %.*s has more than 1 MiB, or more than %d references",
             VERSION_ARG(v), SCHEMA_IMPORTS_MAX);
}

/* ---- references (I2) ---- */

static const struct copied_version *referenced_in(struct planner *p, const struct registry_copy *c,
                                                  const struct copied_version *v, int32_t index)
{
    const struct registry_reference *r = &v->schema.references[index];

    arena_reset(&p->scratch);
    return r->subject.len > SUBJECT_KEY_BYTES_MAX
               ? NULL
               : registry_copy_version(
                     c, registry_subject_resolve(&p->scratch, v->schema.subject, r->subject),
                     r->version);
}

static struct mark *mark_of(const struct planner *p, const struct copied_version *v)
{
    return &p->marks[v - p->source->versions];
}

/* A registry may let a version be removed for good while a soft-deleted one references it. */
static void lose_reference(struct planner *p, const struct copied_version *v, int32_t index)
{
    const struct registry_reference *r = &v->schema.references[index];
    struct mark *m = mark_of(p, v);

    if (m->is_skipped || referenced_in(p, p->here, v, index) != NULL)
        return;
    m->is_skipped = true;
    p->plan->skipped += v->schema.is_deleted;
    find(v->schema.is_deleted ? &p->plan->notes : blame(p, v),
         "%sversion %d of subject %.*s references version %d of subject %.*s, which the source "
         "does not show%s",
         v->schema.is_deleted ? "the soft-deleted " : "", VERSION_ARG(v), r->version,
         MIN(r->subject.len, 150), r->subject.ptr,
         v->schema.is_deleted ? ", so it is skipped" : "");
}

/* Returns the mark to go on with: that of a reference, this one, or that of the referrer. */
static struct mark *visit(struct planner *p, struct mark *m)
{
    const struct copied_version *v = &p->source->versions[m - p->marks];

    m->state = MARK_VISITING;
    if (m->next_reference == v->schema.reference_count) {
        m->state = MARK_ORDERED;
        p->plan->steps[p->plan->step_count++].version = v;
        return m->referrer;
    }

    const struct copied_version *used = referenced_in(p, p->source, v, m->next_reference);
    struct mark *next = used != NULL ? mark_of(p, used) : NULL;

    if (next != NULL && next->state == MARK_NEW) {
        next->referrer = m;
        return next;
    }
    if (next == NULL || next->is_skipped)
        lose_reference(p, v, m->next_reference);
    else if (next->state == MARK_VISITING)
        find(blame(p, v), "the references of version %d of subject %.*s lead back to it",
             VERSION_ARG(v));
    else if (scope_of(p, used)->has_conflict)
        scope_of(p, v)->has_conflict = true;
    m->next_reference++;
    return m;
}

/* A version that a live one references cannot be deleted here (SR6). */
static void keep_references_live(struct planner *p, const struct copied_version *v)
{
    for (int32_t i = 0; i < v->schema.reference_count; i++) {
        const struct copied_version *used = referenced_in(p, p->source, v, i);

        if (used == NULL || !used->schema.is_deleted || mark_of(p, used)->stays_live)
            continue;
        mark_of(p, used)->stays_live = true;
        find(&p->plan->notes,
             "version %d of subject %.*s is soft-deleted in the source, but stays live here, "
             "because version %d of subject %.*s references it",
             VERSION_ARG(used), VERSION_ARG(v));
    }
}

/* The steps of the referrers must have been decided. */
static void decide_step(struct planner *p, struct import_step *step)
{
    const struct copied_version *v = step->version, *twin = twin_in(p->here, v);
    const struct mark *m = mark_of(p, v);
    bool is_live = !v->schema.is_deleted || m->stays_live;

    if (m->is_skipped)
        return;
    if (is_live)
        keep_references_live(p, v);
    step->adds = twin == NULL || (is_live && twin->schema.is_deleted);
    step->deletes = !is_live && (twin == NULL || !twin->schema.is_deleted);
    p->plan->additions += step->adds;
    p->plan->deletions += step->deletes;
}

static void plan_versions(struct planner *p)
{
    for (int32_t i = 0; i < p->source->version_count; i++)
        check_version(p, &p->source->versions[i]);
    for (int32_t i = 0; i < p->source->version_count; i++) {
        for (struct mark *m = &p->marks[i]; m != NULL && m->state != MARK_ORDERED;)
            m = visit(p, m);
    }
    for (int32_t i = 0; i < p->here->version_count; i++) {
        const struct copied_version *v = &p->here->versions[i];

        if (twin_in(p->source, v) != NULL)
            continue;
        p->plan->only_here++;
        if (!v->schema.is_deleted)
            keep_references_live(p, v);
    }
    for (int32_t i = p->plan->step_count - 1; i >= 0; i--)
        decide_step(p, &p->plan->steps[i]);
}

/* ---- configs and modes ---- */

/* Some registries answer with the global mode for a subject that has none of its own. */
static bool echoes_global_mode(const struct registry_copy *c)
{
    for (int32_t i = 1; i < c->scope_count; i++)
        if (!str_eq(c->scopes[i].mode, c->scopes[0].mode))
            return false;
    return true;
}

/* Under READONLY_OVERRIDE, a registry shows that mode in place of a scope's own one. */
static bool is_mode_hidden(const struct registry_copy *c, struct str global_mode, struct str name)
{
    const struct copied_scope *context = registry_copy_scope(c, registry_subject_context(name));

    return name.len > 0 &&
           (str_eq_lit(global_mode, "READONLY_OVERRIDE") ||
            (context != NULL && context->name.len > 0 && context->name.len < name.len &&
             str_eq_lit(context->mode, "READONLY_OVERRIDE")));
}

static const char *scope_name(const struct copied_scope *s, char out[200])
{
    (void)snprintf(out, 200, "%.*s", STR_ARG(s->name.len > 0 ? s->name : STR_LIT("the registry")));
    return out;
}

static void plan_mode(struct planner *p, struct import_scope *s, bool drops_mode)
{
    struct copied_scope *wanted = &s->wanted;
    bool is_hidden_here = is_mode_hidden(p->here, p->here->scopes[0].mode, wanted->name);
    char name[200];

    if (is_mode_hidden(p->source, p->source->scopes[0].mode, wanted->name) || drops_mode)
        wanted->mode = STR_NULL;
    if (!str_is_null(wanted->mode) && !words_have(REGISTRY_MODES, wanted->mode)) {
        find(&p->plan->notes, "the mode %.*s of %s does not exist here, and is left out",
             MIN(wanted->mode.len, 50), wanted->mode.ptr, scope_name(wanted, name));
        wanted->mode = STR_NULL;
    }
    if (wanted->name.len == 0 && str_is_null(wanted->mode))
        wanted->mode = STR_LIT("READWRITE");
    /* A mode that is hidden here is set unseen, unless it stays hidden and cannot be verified. */
    s->sets_mode = is_hidden_here
                       ? !is_mode_hidden(p->source, p->plan->scopes[0].wanted.mode, wanted->name)
                       : !str_eq(s->now.mode, wanted->mode);
    if (is_hidden_here)
        s->now.mode = wanted->mode;
}

static void plan_config(struct planner *p, struct import_scope *s)
{
    struct copied_scope *wanted = &s->wanted;
    bool has_config = !str_is_null(wanted->level) || !str_is_null(wanted->config);
    char name[200];

    if (!str_is_null(wanted->unknown_key))
        find(&p->plan->notes, "the config key %.*s of %s does not exist here, and is left out",
             MIN(wanted->unknown_key.len, 100), wanted->unknown_key.ptr, scope_name(wanted, name));
    /* This registry shows the inherited level in a config that has none. */
    s->sets_config = !str_eq(s->now.config, wanted->config) ||
                     (!str_eq(s->now.level, wanted->level) &&
                      (!str_is_null(wanted->level) || (!has_config && wanted->name.len > 0)));
}

static void plan_scopes(struct planner *p, bool keeps_global_mode)
{
    struct import_plan *plan = p->plan;
    bool drops_modes = echoes_global_mode(p->source), has_override = false;

    for (int32_t i = 0; i < p->source->scope_count; i++) {
        struct import_scope *s = &plan->scopes[plan->scope_count++];

        s->wanted = p->source->scopes[i];
        s->now = *registry_copy_scope(p->here, s->wanted.name);
        has_override |= is_mode_hidden(p->source, p->source->scopes[0].mode, s->wanted.name) ||
                        is_mode_hidden(p->here, p->here->scopes[0].mode, s->wanted.name);
        if (i == 0 && keeps_global_mode)
            s->wanted.mode = s->now.mode;
        plan_mode(p, s, i > 0 && drops_modes);
        plan_config(p, s);
        plan->configs += s->sets_config;
        plan->modes += s->sets_mode;
    }
    if (has_override)
        find(&plan->notes, "READONLY_OVERRIDE hides the modes of single subjects, so these may not "
                           "be copied; use READONLY instead");
}

void import_plan_init(struct import_plan *p, const struct registry_copy *source,
                      const struct registry_copy *here, bool keeps_global_mode)
{
    struct planner planner = {.plan = p,
                              .source = source,
                              .here = here,
                              .marks =
                                  xcalloc((size_t)source->version_count + 1, sizeof(struct mark))};

    *p =
        (struct import_plan){.steps = xcalloc((size_t)source->version_count + 1, sizeof *p->steps),
                             .scopes = xcalloc((size_t)source->scope_count + 1, sizeof *p->scopes)};
    arena_init(&planner.scratch, (size_t)1 << 20);
    check_claims(&planner);
    plan_versions(&planner);
    plan_scopes(&planner, keeps_global_mode);
    arena_deinit(&planner.scratch);
    free(planner.marks);
}

void import_plan_deinit(struct import_plan *p)
{
    free(p->steps);
    free(p->scopes);
    p->steps = NULL;
    p->scopes = NULL;
}

bool import_plan_is_empty(const struct import_plan *p)
{
    return p->additions == 0 && p->deletions == 0 && p->configs == 0 && p->modes == 0 &&
           p->conflicts.count == 0;
}
