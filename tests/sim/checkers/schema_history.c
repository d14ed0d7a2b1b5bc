#include "tests/sim/checkers/schema_history.h"

#include <stdlib.h>

#include "protocol/base/hmap.h"
#include "raft-meta/fsm/command.h"
#include "raft-meta/fsm/feature_levels.h"
#include "raft-meta/fsm/fsm_schema.h"
#include "tests/support/c/schema_usage.h"

struct revision {
    struct schema_table table;
    uint64_t digest;
};

struct schema_history {
    struct sim *sim;
    int node_count;
    struct revision *revisions; /* by their number */
    uint64_t count, acknowledged;
    struct list open;
};

/* One command between two revisions. */
struct change {
    struct schema_history *history;
    const struct schema_table *before, *after;
    struct str key;
    struct schema_call asked; /* what a call must have asked for */
};

static struct schema_history *observed;
static int32_t proposer; /* of the command that is being applied */

#define VIOLATION(c, invariant, format, ...)                                                       \
    sim_violation((c)->history->sim, invariant, "revision %llu, a change of %.*s: " format,        \
                  (unsigned long long)(c)->after->revision, STR_ARG((c)->key), __VA_ARGS__)

/* ---- digests ---- */

static uint64_t mix(uint64_t digest, struct str text, uint64_t a, uint64_t b)
{
    const uint64_t numbers[] = {a, b};

    return hash_bytes(hash_bytes(digest, text.ptr, (size_t)text.len), numbers, sizeof numbers);
}

static uint64_t digest_of_schema(const struct stored_schema *s)
{
    uint64_t digest =
        mix(hash_bytes(0, &s->guid, sizeof s->guid),
            (struct str){(const char *)s->text.ptr, s->text.len}, (uint64_t)s->id, s->serial);

    for (int32_t i = 0; i < s->reference_count; i++)
        digest = mix(digest, s->references[i].subject, (uint64_t)s->references[i].version, 0);
    return digest;
}

static uint64_t digest_of_subjects(const struct schema_table *t, struct str except)
{
    uint64_t digest = 0;

    EACH_SUBJECT (s, t) {
        if (str_eq(s->key, except))
            continue;
        digest = mix(mix(digest, s->key, s->revision, s->mode), s->config, s->user, 0);
        EACH_VERSION (v, t, s->key)
            digest = mix(digest + v->is_deleted, s->key, (uint64_t)v->version,
                         digest_of_schema(schema_table_schema_of(t, v)));
    }
    return digest;
}

static uint64_t digest_of(const struct schema_table *t)
{
    uint64_t digest = digest_of_subjects(t, STR_EMPTY);

    for (const struct schema_context *c = NULL; (c = schema_table_next_context(t, c)) != NULL;)
        digest = mix(digest, c->name, (uint64_t)c->last_id, (uint64_t)t->bytes);
    for (const struct schema_user *u = NULL; (u = schema_users_next(t, u)) != NULL;)
        digest = mix(digest + u->number, u->name, (uint64_t)u->usage.bytes,
                     (uint64_t)u->usage.text_bytes);
    return digest;
}

/* ---- the rules of a change ---- */

static int32_t last_id_in(const struct schema_table *t, struct str context)
{
    const struct schema_context *c = schema_table_context(t, context);

    return c != NULL ? c->last_id : 0;
}

static void check_ids(const struct change *c)
{
    sim_checked(c->history->sim, "SR1");
    for (const struct schema_context *x = NULL;
         (x = schema_table_next_context(c->before, x)) != NULL;)
        if (last_id_in(c->after, x->name) < x->last_id)
            VIOLATION(c, "SR1", "the counter goes back from %d", x->last_id);
    for (const struct stored_schema *s = NULL;
         (s = schema_table_next_schema(c->after, s)) != NULL;) {
        const struct stored_schema *old = schema_table_schema(c->before, s->context, s->id);

        if (old != NULL && digest_of_schema(old) != digest_of_schema(s))
            VIOLATION(c, "SR1", "the id %d names another schema", s->id);
        if (old == NULL && s->id != c->asked.asked.id && s->id <= last_id_in(c->before, s->context))
            VIOLATION(c, "SR1", "the id %d is assigned again", s->id);
        if (s->id > last_id_in(c->after, s->context))
            VIOLATION(c, "SR1", "the id %d is above the counter", s->id);
    }
}

/* Only an import may add a version that references a soft-deleted one. */
static bool is_excused(const struct change *c, const struct subject_version *v,
                       const struct subject_version *part)
{
    if (schema_table_version(c->before, v->subject, v->version) == NULL)
        return c->asked.asked.id != 0;
    return schema_table_version(c->before, part->subject, part->version)->is_deleted;
}

static void check_references(const struct change *c)
{
    EACH_SUBJECT (subject, c->after) {
        EACH_VERSION (v, c->after, subject->key) {
            const struct stored_schema *s = schema_table_schema_of(c->after, v);

            if (s->reference_count == 0)
                continue;

            const struct subject_version *part =
                schema_table_referenced(c->after, s->context, s->references);

            sim_checked(c->history->sim, "SR6");
            if (part == NULL || (part->is_deleted && !v->is_deleted && !is_excused(c, v, part)))
                VIOLATION(c, "SR6", "version %d of %.*s references a deleted version", v->version,
                          STR_ARG(v->subject));
        }
    }
}

static void check_old_versions(const struct change *c)
{
    const struct schema_values *asked = &c->asked.asked;

    sim_checked(c->history->sim, "SR5");
    if (!asked->is_recursive &&
        digest_of_subjects(c->before, c->key) != digest_of_subjects(c->after, c->key))
        VIOLATION(c, "SR5", "%s", "another subject has changed");
    EACH_VERSION (old, c->before, c->key) {
        const struct subject_version *v = schema_table_version(c->after, c->key, old->version);
        const bool is_named =
            c->asked.kind == CALL_DELETE && (asked->version == 0 || asked->version == old->version);

        if (is_named && asked->is_permanent && !old->is_deleted)
            VIOLATION(c, "SR3", "the live version %d is deleted permanently", old->version);
        if (is_named && asked->is_permanent
                ? v != NULL
                : v == NULL || v->id != old->id || v->is_deleted != (old->is_deleted || is_named))
            VIOLATION(c, "SR5", "version %d is not as the command leaves it", old->version);
    }
}

static void check_registration(const struct change *c)
{
    const int64_t shape = c->asked.asked.shape;
    const enum subject_mode mode = model_mode(c->before, c->key);

    sim_checked(c->history->sim, "SR3");
    if (mode != (c->asked.asked.id != 0 ? SUBJECT_MODE_IMPORT : SUBJECT_MODE_READWRITE))
        VIOLATION(c, "SR3", "a version is added in mode %d", (int)mode);
    if (mode == SUBJECT_MODE_IMPORT)
        return;
    if (!model_is_compatible(c->before, c->key, shape))
        VIOLATION(c, "SR3", "the new version, of shape %lld, is not compatible under %s",
                  (long long)shape, level_name(model_level(c->before, c->key)));
    if (model_find(c->before, c->key, shape) != NULL)
        VIOLATION(c, "SR3", "the shape %lld is added a second time", (long long)shape);
}

/* ---- the cause of a change ---- */

static struct schema_values settings_of(const struct schema_table *t, struct str key)
{
    const struct subject *s = schema_table_subject(t, key);

    return (struct schema_values){.level = s != NULL ? level_in(s->config) : LEVEL_UNSET,
                                  .mode = s != NULL ? s->mode : SUBJECT_MODE_NONE};
}

/* No change removes a setting unless it is meant to. */
static void check_settings(const struct change *c)
{
    sim_checked(c->history->sim, "SR7");
    EACH_SUBJECT (s, c->before) {
        const struct schema_values now = settings_of(c->after, s->key);
        const bool is_cleared =
            c->asked.asked.is_recursive && str_eq(subject_key_of_context(s->key), c->key);

        if (str_eq(s->key, c->key) && (c->asked.kind == CALL_SET_LEVEL ||
                                       schema_table_version_after(c->after, s->key, 0) == NULL))
            continue;
        if (now.level != level_in(s->config) ||
            now.mode != (is_cleared ? SUBJECT_MODE_NONE : s->mode))
            VIOLATION(c, "SR7", "%.*s has the wrong settings", STR_ARG(s->key));
    }
    sim_checked(c->history->sim, "SR8");
    if (!schema_usage_adds_up(c->after))
        VIOLATION(c, "SR8", "%s", "a user's usage is not the sum of its items");
}

static bool asks_for(const struct schema_call *call, const struct change *c)
{
    const struct schema_values *a = &call->asked, *b = &c->asked.asked;
    const struct schema_values old = settings_of(c->before, c->key);
    const struct schema_values new = settings_of(c->after, c->key);

    if (!str_eq(call->key, c->key) || a->is_recursive != b->is_recursive)
        return false;
    switch (c->asked.kind) {
    case CALL_REGISTER:
        return call->kind == CALL_REGISTER && a->shape == b->shape && a->id == b->id;
    case CALL_DELETE:
        return call->kind == CALL_DELETE && a->version == b->version &&
               a->is_permanent == b->is_permanent;
    default:
        return (call->kind == CALL_SET_LEVEL && a->level == new.level &&old.mode == new.mode) ||
               (call->kind == CALL_SET_MODE && a->mode == new.mode &&old.level == new.level);
    }
}

static void find_cause(const struct change *c)
{
    struct schema_call *cause = NULL;
    int count = 0;

    list_for_each (n, &c->history->open) {
        struct schema_call *call = list_entry(n, struct schema_call, open);

        if (asks_for(call, c)) {
            call->may_be_cause = true;
            call->may_be_proposer = call->may_be_proposer || call->node == proposer;
            cause = call;
            count++;
        }
    }
    if (count == 0)
        VIOLATION(c, "SR5", "%s", "no call that is under way has asked for it");
    if (count == 1)
        cause->caused = c->after->revision;
}

/* ---- revisions ---- */

static void append(struct schema_history *h, const struct schema_table *t)
{
    h->revisions = xrealloc(h->revisions, (h->count + 1) * sizeof *h->revisions);
    h->revisions[h->count++] = (struct revision){schema_table_share(t), digest_of(t)};
}

static void describe(struct change *c, const MetaChangeSubject *command, const MetaOutcome *o)
{
    struct schema_call *call = &c->asked;

    call->kind = CALL_SET_LEVEL; /* or the mode */
    if (command->change_case == META_CHANGE_SUBJECT__CHANGE_DELETE_VERSIONS) {
        call->kind = CALL_DELETE;
        call->asked.version = command->delete_versions->version;
        call->asked.is_permanent = command->delete_versions->permanent != 0;
    } else if (command->change_case == META_CHANGE_SUBJECT__CHANGE_REGISTER_VERSION) {
        const struct subject_version *v = model_latest(c->after, c->key);

        if (v == NULL || v->id != o->value || v->version != o->count)
            VIOLATION(c, "SR5", "version %d is not the latest", o->count);
        call->kind = CALL_REGISTER;
        call->asked.shape = shape_of(schema_table_schema_of(c->after, v));
        call->asked.id = command->register_version->id;
    } else if (command->settings->clears_modes) {
        call->asked.is_recursive = true;
        sim_count(c->history->sim, "schema modes deleted recursively");
    }
}

static void take_revision(struct schema_history *h, const struct schema_table *t,
                          const MetaChangeSubject *command, const MetaOutcome *o)
{
    struct change c = {.history = h,
                       .before = schema_history_at(h, h->count - 1),
                       .after = t,
                       .key = proto_view(command->subject)};

    describe(&c, command, o);
    sim_trace(h->sim, "schemas: revision %llu changes %s, kind %d", (unsigned long long)t->revision,
              command->subject, (int)c.asked.kind);
    check_ids(&c);
    check_old_versions(&c);
    check_references(&c);
    check_settings(&c);
    if (c.asked.kind == CALL_REGISTER)
        check_registration(&c);
    if (c.asked.kind == CALL_DELETE && model_is_read_only(c.before, c.key))
        VIOLATION(&c, "SR3", "%s", "a version is deleted in mode READONLY");
    find_cause(&c);
    append(h, t);
}

/* SR7 */
static void take_split(struct schema_history *h, const struct schema_table *t)
{
    const struct schema_table *before = schema_history_at(h, h->count - 1);

    model_split_at(t->revision);
    sim_count(h->sim, "schema settings made global");
    EACH_SUBJECT (s, before) {
        if (model_level(before, s->key) != model_level(t, s->key) ||
            model_mode(before, s->key) != model_mode(t, s->key))
            sim_violation(h->sim, "SR7", "the new level changes the settings of %.*s",
                          STR_ARG(s->key));
    }
    append(h, t);
}

/* NOLINTBEGIN(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp): the linker's names */
void __real_fsm_split_schema_settings(struct image *i);
void __wrap_fsm_split_schema_settings(struct image *i);

void __wrap_fsm_split_schema_settings(struct image *i)
{
    struct schema_history *h = observed;

    __real_fsm_split_schema_settings(i);
    if (h != NULL && image_schemas(i)->revision == h->count &&
        process_machine(fiber_process(fiber_current(h->sim))) <= h->node_count)
        take_split(h, image_schemas(i));
}

MetaOutcome *__real_fsm_apply(struct fsm_step *s, const MetaCommand *c);
MetaOutcome *__wrap_fsm_apply(struct fsm_step *s, const MetaCommand *c);

MetaOutcome *__wrap_fsm_apply(struct fsm_step *s, const MetaCommand *c)
{
    proposer = c->node;
    return __real_fsm_apply(s, c);
}

MetaOutcome *__real_fsm_change_subject(struct fsm_step *s, const MetaChangeSubject *c);
MetaOutcome *__wrap_fsm_change_subject(struct fsm_step *s, const MetaChangeSubject *c);

MetaOutcome *__wrap_fsm_change_subject(struct fsm_step *s, const MetaChangeSubject *c)
{
    struct schema_history *h = observed;
    MetaOutcome *o = __real_fsm_change_subject(s, c);
    const struct schema_table *t = image_schemas(fsm_step_image(s));
    const int node = h != NULL ? process_machine(fiber_process(fiber_current(h->sim))) : 0;

    if (h == NULL || node > h->node_count)
        return o;
    if (!model_is_split(t) &&
        image_feature(fsm_step_image(s), "fluxmq.version") >= SCHEMA_SCOPES_LEVEL)
        model_split_at(t->revision);
    if (o->error == SCHEMA_CHANGE_STALE)
        sim_count(h->sim, "schema command checked again");
    if (o->error == ERR_NONE && t->revision == h->count)
        take_revision(h, t, c, o);
    else
        schema_history_compare(h, t, node);
    return o;
}
/* NOLINTEND(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp) */

struct schema_history *schema_history_new(struct sim *s, int node_count)
{
    struct schema_history *h = xcalloc(1, sizeof *h);

    h->sim = s;
    h->node_count = node_count;
    list_init(&h->open);
    append(h, &(struct schema_table){0});
    model_split_at(UINT64_MAX);
    observed = h;
    return h;
}

uint64_t schema_history_newest(const struct schema_history *h)
{
    return h->count - 1;
}

const struct schema_table *schema_history_at(const struct schema_history *h, uint64_t revision)
{
    CHECK(revision < h->count);
    return &h->revisions[revision].table;
}

void schema_history_compare(const struct schema_history *h, const struct schema_table *t, int node)
{
    if (t->revision >= h->count || digest_of(t) != h->revisions[t->revision].digest)
        sim_violation(h->sim, "SR5",
                      "node %d has other schemas at revision %llu than were committed", node,
                      (unsigned long long)t->revision);
}

void schema_history_begin(struct schema_history *h, struct schema_call *c)
{
    c->floor = h->acknowledged;
    list_push_back(&h->open, &c->open);
}

void schema_history_end(struct schema_history *h, struct schema_call *c, uint64_t acknowledged)
{
    h->acknowledged = MAX(h->acknowledged, acknowledged);
    list_remove(&c->open);
}
