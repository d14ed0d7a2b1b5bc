#include "raft-meta/fsm/fsm_schema.h"

#include <stdlib.h>

#include "protocol/base/hmap.h"
#include "protocol/base/mutant.h"
#include "protocol/records/crc32c.h"
#include "raft-meta/fsm/fsm_internal.h"
#include "raft-meta/fsm/recovery.h"
#include "raft-meta/fsm/schema_space.h"
#include "raft-meta/image/link_table.h"

/* ---- schemas as messages ---- */

struct schema_reference *stored_schema_from_message(const MetaSchema *m, struct str context,
                                                    struct stored_schema *out)
{
    struct schema_reference *references = xcalloc(m->n_references + 1, sizeof *references);

    for (size_t i = 0; i < m->n_references; i++)
        references[i] = (struct schema_reference){proto_view(m->references[i]->name),
                                                  proto_view(m->references[i]->subject),
                                                  m->references[i]->version};
    *out = (struct stored_schema){.context = context,
                                  .format = m->format,
                                  .origin = m->origin,
                                  .text = {m->text.data, (int32_t)m->text.len},
                                  .text_size = m->text_size,
                                  .metadata = proto_view(m->metadata),
                                  .rule_set = proto_view(m->rule_set),
                                  .references = references,
                                  .reference_count = (int32_t)m->n_references};
    if (!proto_uuid(&m->guid, &out->guid) || m->hash.len != sizeof out->hash ||
        !stored_schema_is_valid(out)) {
        free(references);
        return NULL;
    }
    memcpy(out->hash, m->hash.data, sizeof out->hash);
    return references;
}

MetaSchema *stored_schema_to_message(const struct stored_schema *s)
{
    MetaSchema *m = xmalloc(sizeof *m);

    meta_schema__init(m);
    m->format = s->format;
    m->origin = s->origin;
    m->text_size = s->text_size;
    proto_set_bytes(&m->guid, s->guid.b, sizeof s->guid.b);
    proto_set_bytes(&m->hash, s->hash, sizeof s->hash);
    proto_set_bytes(&m->text, s->text.ptr, (size_t)s->text.len);
    m->metadata = proto_str(s->metadata);
    m->rule_set = proto_str(s->rule_set);
    m->n_references = (size_t)s->reference_count;
    m->references = xcalloc(m->n_references + 1, sizeof(void *));
    for (size_t i = 0; i < m->n_references; i++) {
        MetaSchema__Reference *r = m->references[i] = xmalloc(sizeof *r);

        meta_schema__reference__init(r);
        r->name = proto_str(s->references[i].name);
        r->subject = proto_str(s->references[i].subject);
        r->version = s->references[i].version;
    }
    return m;
}

/* ---- registering ---- */

static MetaOutcome *stale(void)
{
    return outcome_new(SCHEMA_CHANGE_STALE, "The registry has changed since the check.");
}

static bool has_level(const struct image *i, int level)
{
    return image_feature(i, "fluxmq.version") >= level;
}

/* Returns `id` if no link copies schemas. The gap differs between clusters, because two of them may
 * copy from each other in turn. */
static int32_t above_source(const struct image *i, int32_t id)
{
    const struct link_image *l = link_table_next(image_links(i), STR_NULL);
    struct str cluster = image_cluster_id(i);

    while (l != NULL && !l->settings.copies_schemas)
        l = link_table_next(image_links(i), l->name);
    if (l == NULL)
        return id;

    int64_t gap =
        SCHEMA_LINK_ID_GAP + (int64_t)(crc32c(0, cluster.ptr, (size_t)cluster.len) % 1000) * 1000;

    /* A source with very high ids must not use up this cluster's. */
    return id + 2 * gap < INT32_MAX ? (int32_t)(id + gap) : id;
}

void fsm_reserve_schema_ids(struct image *i)
{
    struct schema_table *t = image_edit_schemas(i);
    char name[SCHEMA_CONTEXT_BYTES_MAX + 1];

    for (const struct schema_context *c = NULL; (c = schema_table_next_context(t, c)) != NULL;) {
        char *at = name;
        const struct schema_context raised = {str_put(&at, c->name), above_source(i, c->last_id),
                                              c->user};

        schema_table_put_context(t, &raised);
        c = schema_table_context(t, raised.name);
    }
}

/* A recovery raises the counters of the contexts that it knows. The lost voters may have had
 * others, so a context that is new since then starts at the generation, which grows with the clock
 * (SR1). */
int32_t fsm_schema_id_floor(const struct image *i)
{
    uint64_t generation = raft_id_generation(image_next_raft_id(i));
    uint64_t floor =
        generation > 0 ? MIN(generation + RECOVERY_EPOCH_JUMP, (uint64_t)INT32_MAX) : 0;

    return MAX((int32_t)floor, image_schemas(i)->id_floor);
}

static int32_t last_id_of(const struct image *i, struct str context)
{
    const struct schema_context *c = schema_table_context(image_schemas(i), context);

    return c != NULL ? MAX(c->last_id, image_schemas(i)->id_floor)
                     : above_source(i, fsm_schema_id_floor(i));
}

static bool is_same_schema(const struct stored_schema *a, const struct stored_schema *b)
{
    return memcmp(a->hash, b->hash, sizeof a->hash) == 0;
}

/* Sets `s->id` if it is 0. Returns NULL unless the schema is refused. */
static MetaOutcome *choose_id(const struct image *i, struct stored_schema *s)
{
    const struct schema_table *t = image_schemas(i);
    const struct stored_schema *twin = schema_table_next_with_guid(t, &s->guid, STR_NULL, NULL);
    const struct stored_schema *holder =
        s->id != 0 ? schema_table_schema(t, s->context, s->id) : NULL;

    /* A record may name its schema by the GUID alone, and MD5 has known collisions. */
    if (twin != NULL && !is_same_schema(twin, s))
        return outcome_new(SCHEMA_CHANGE_TAKEN, "Another schema has the same GUID.");
    if (holder != NULL && !is_same_schema(holder, s))
        return outcome_new(SCHEMA_CHANGE_TAKEN, "Overwrite new schema with id %d is not permitted.",
                           s->id);
    if (s->id != 0)
        return NULL;
    if (twin != NULL)
        twin = schema_table_next_with_guid(t, &s->guid, s->context, NULL);
    if (twin == NULL && last_id_of(i, s->context) == INT32_MAX)
        return outcome_new(ERR_POLICY_VIOLATION, "The context has used up its schema ids.");
    s->id =
        twin != NULL ? twin->id : id_blocks_skip(&t->lost_blocks, last_id_of(i, s->context) + 1);
    if (MUTANT(91) && twin == NULL && s->id > 1 && !schema_table_schema(t, s->context, s->id - 1))
        s->id--;
    return NULL;
}

/* Sets `v->version` if it is 0. Returns NULL unless the version is refused. */
static MetaOutcome *choose_version(const struct schema_table *t, struct subject_version *v)
{
    const struct subject_version *last = schema_table_version_before(t, v->subject, INT64_MAX);
    const struct subject_version *holder =
        v->version != 0 ? schema_table_version(t, v->subject, v->version) : NULL;

    if (holder != NULL && holder->id != v->id)
        return outcome_new(SCHEMA_CHANGE_TAKEN, "Version %d of the subject has the schema id %d.",
                           v->version, holder->id);
    if (v->version == 0 && last != NULL && last->version == INT32_MAX)
        return outcome_new(ERR_POLICY_VIOLATION, "The subject has used up its version numbers.");
    if (v->version == 0)
        v->version = last != NULL ? last->version + 1 : 1;
    return NULL;
}

static bool references_exist(const struct schema_table *t, const struct stored_schema *s)
{
    for (int32_t i = 0; i < s->reference_count; i++) {
        if (schema_table_referenced(t, s->context, &s->references[i]) == NULL)
            return false;
    }
    return true;
}

/* `s` is NULL if the table has the schema already. */
static struct schema_usage growth_by(const struct image *i, const struct stored_schema *s,
                                     struct str subject)
{
    const struct schema_table *t = image_schemas(i);
    struct schema_usage growth = {0};

    if (s != NULL)
        growth = (struct schema_usage){stored_schema_bytes(s), s->text.len, 0};
    if (!has_level(i, SCHEMA_SHARES_LEVEL))
        return growth;
    growth.bytes += subject_version_bytes(subject);
    if (schema_table_subject(t, subject) == NULL)
        growth.bytes += subject_bytes(subject, STR_EMPTY);
    if (s != NULL && schema_table_context(t, s->context) == NULL) {
        growth.bytes += schema_context_bytes(s->context);
        growth.contexts = 1;
    }
    return growth;
}

static MetaOutcome *add_version(struct image *i, struct str user, struct stored_schema *s,
                                struct subject_version *v)
{
    struct schema_table *t = image_edit_schemas(i);
    bool is_import = s->id != 0;
    MetaOutcome *refusal = references_exist(t, s) ? choose_id(i, s) : stale();
    int32_t last_id = last_id_of(i, s->context);
    bool is_new = s->id > last_id || schema_table_schema(t, s->context, s->id) == NULL;

    v->id = s->id;
    if (refusal == NULL)
        refusal = choose_version(t, v);
    if (refusal == NULL)
        refusal = schema_space_check(i, user, growth_by(i, is_new ? s : NULL, v->subject));
    if (refusal != NULL)
        return refusal;
    s->serial = ++t->revision;
    if (user.len > 0 && schema_table_version(t, v->subject, v->version) == NULL)
        s->user = v->user = schema_users_enter(t, user);
    if (is_new) {
        last_id = MAX(last_id, is_import ? above_source(i, s->id) : s->id);
        schema_table_put_context(t, &(struct schema_context){s->context, last_id, s->user});
        schema_table_put_schema(t, s);
    }
    schema_table_put_version(t, v);

    MetaOutcome *o = outcome_new(ERR_NONE, NULL);

    o->value = v->id;
    o->count = v->version;
    return o;
}

static MetaOutcome *register_version(struct image *i, struct str subject, struct str user,
                                     const MetaChangeSubject__Register *c)
{
    struct stored_schema s;
    struct schema_reference *references =
        c->schema != NULL ? stored_schema_from_message(c->schema, subject_key_context(subject), &s)
                          : NULL;
    struct subject_version v = {
        .subject = subject, .version = c->version, .time_ms = image_time_ms(i)};
    MetaOutcome *o;

    s.id = c->id;
    if (c->id != 0) /* an import brings the schemas of many users (SR8) */
        user = STR_EMPTY;
    if (references == NULL || c->id < 0 || c->version < 0 || subject_key_name(subject).len == 0)
        o = outcome_new(ERR_INVALID_REQUEST, "The schema is malformed.");
    else
        o = add_version(i, user, &s, &v);
    free(references);
    return o;
}

/* ---- deleting ---- */

struct deletion {
    struct str subject;
    int32_t first, last; /* the versions */
    bool is_permanent;
};

static const struct subject_version *next_to_delete(const struct schema_table *t,
                                                    const struct deletion *d, int32_t after)
{
    const struct subject_version *v =
        schema_table_version_after(t, d->subject, MAX(after, d->first - 1));

    return v != NULL && v->version <= d->last ? v : NULL;
}

/* One schema may reference a thousand of the versions, and have very many versions itself. So each
 * schema is examined once. Returns whether `s` is new to the set. */
static bool add_to_set(struct hmap *set, const struct stored_schema *s)
{
    /* Serials are unique, so they serve as their own hashes. */
    if (hmap_first_with_hash(set, s->serial) != NULL)
        return false;
    hmap_insert(set, xmalloc(sizeof(struct hmap_node)), s->serial);
    return true;
}

/* SR6. A soft-deleted version still reads by its id, so it prevents a permanent deletion. Returns a
 * version that prevents the deletion of `v`, or NULL. */
static const struct subject_version *find_referrer(const struct schema_table *t,
                                                   const struct deletion *d,
                                                   const struct subject_version *v,
                                                   struct hmap *examined)
{
    for (const struct stored_schema *s = schema_table_next_referrer(t, v, NULL); s != NULL;
         s = schema_table_next_referrer(t, v, s)) {
        if (!add_to_set(examined, s))
            continue;
        for (const struct subject_version *use = schema_table_next_use(t, s, NULL); use != NULL;
             use = schema_table_next_use(t, s, use)) {
            bool goes_too = str_eq(use->subject, d->subject) && use->version >= d->first &&
                            use->version <= d->last;

            if (!goes_too && ((d->is_permanent && !MUTANT(94)) || !use->is_deleted))
                return use;
        }
    }
    return NULL;
}

/* Returns NULL if no reference prevents the deletion. */
static MetaOutcome *check_referrers(const struct schema_table *t, const struct deletion *d)
{
    const struct subject_version *v = next_to_delete(t, d, 0), *referrer = NULL;
    struct hmap examined;

    hmap_init(&examined, 0);
    while (v != NULL && (referrer = find_referrer(t, d, v, &examined)) == NULL)
        v = next_to_delete(t, d, v->version);
    for (struct hmap_node *n; (n = hmap_pop(&examined)) != NULL;)
        free(n);
    hmap_deinit(&examined);
    if (referrer == NULL)
        return NULL;
    return outcome_new(SCHEMA_CHANGE_REFERENCED,
                       "One or more references exist to version %d, such as the one from %sversion "
                       "%d of the subject '%.*s'.",
                       v->version, referrer->is_deleted ? "the soft-deleted " : "",
                       referrer->version, STR_ARG(subject_key_shown(referrer->subject)));
}

static MetaOutcome *delete_versions(struct schema_table *t, struct str subject,
                                    const MetaChangeSubject__Delete *c)
{
    const struct deletion d = {.subject = subject,
                               .first = MAX(c->version, 1),
                               .last = c->version == 0 ? INT32_MAX : c->version,
                               .is_permanent = c->permanent};
    const struct subject_version *v = next_to_delete(t, &d, 0);
    MetaOutcome *refusal = v != NULL ? check_referrers(t, &d) : stale();

    if (refusal != NULL)
        return refusal;
    t->revision++;
    for (int32_t after = 0; (v = next_to_delete(t, &d, after)) != NULL;) {
        after = v->version;
        if (d.is_permanent)
            schema_table_remove_version(t, subject, after);
        else if (!v->is_deleted)
            schema_table_put_version(
                t, &(struct subject_version){subject, after, v->id, true, v->user, v->time_ms});
    }

    const struct subject *left = schema_table_subject(t, subject);

    if (left != NULL && left->live_count == 0 && !c->keeps_settings)
        schema_table_put_settings(t, subject, STR_EMPTY, SUBJECT_MODE_NONE, left->user);
    return outcome_new(ERR_NONE, NULL);
}

/* ---- configs and modes ---- */

/* SR7. What applied to all contexts before still does. */
void fsm_split_schema_settings(struct image *i)
{
    struct schema_table *t = image_edit_schemas(i);
    const struct subject *s = schema_table_subject(t, SUBJECT_KEY_DEFAULT);

    if (s == NULL)
        return;
    t->revision++;
    schema_table_put_settings(t, SUBJECT_KEY_GLOBAL, s->config, s->mode, s->user);
    schema_table_put_settings(t, SUBJECT_KEY_DEFAULT, STR_EMPTY, SUBJECT_MODE_NONE, SCHEMA_NO_USER);
}

static void clear_modes(struct schema_table *t, struct str context_key)
{
    for (const struct subject *s = schema_table_next_subject(t, context_key, NULL), *next = NULL;
         s != NULL; s = next) {
        next = schema_table_next_subject(t, context_key, s);
        if (s->mode != SUBJECT_MODE_NONE)
            schema_table_put_settings(t, s->key, s->config, SUBJECT_MODE_NONE, s->user);
    }
}

/* An operator must be able to make a full registry writable, in order to delete from it. */
static bool settings_need_space(const struct image *i, struct str subject,
                                const MetaChangeSubject__Settings *c)
{
    const struct subject *old = schema_table_subject(image_schemas(i), subject);
    struct str config = proto_view(c->config);

    if (old != NULL)
        return config.len > old->config.len;
    if (!has_level(i, SCHEMA_SHARES_LEVEL))
        return !str_eq(subject, SUBJECT_KEY_DEFAULT);
    return config.len > 0 ||
           (c->mode != SUBJECT_MODE_NONE && !str_eq(subject, SUBJECT_KEY_DEFAULT) &&
            !str_eq(subject, SUBJECT_KEY_GLOBAL));
}

static MetaOutcome *put_settings(struct image *i, struct str subject, struct str user,
                                 const MetaChangeSubject__Settings *c)
{
    struct schema_table *t = image_edit_schemas(i);
    const struct subject *old = schema_table_subject(t, subject);
    struct str config = proto_view(c->config);
    uint32_t number = old != NULL ? old->user : SCHEMA_NO_USER;

    if (config.len > SUBJECT_CONFIG_BYTES_MAX || c->mode < 0 || c->mode >= SUBJECT_MODES)
        return outcome_new(ERR_INVALID_REQUEST, "The settings are malformed.");
    if (settings_need_space(i, subject, c)) {
        int64_t bytes =
            has_level(i, SCHEMA_SHARES_LEVEL) ? subject_bytes(subject, config) : config.len;
        MetaOutcome *refusal = schema_space_check(i, user, (struct schema_usage){.bytes = bytes});

        if (refusal != NULL)
            return refusal;
        number = schema_users_enter(t, user);
    }
    t->revision++;
    schema_table_put_settings(t, subject, config, (enum subject_mode)c->mode, number);
    if (c->clears_modes && subject_key_name(subject).len == 0 && has_level(i, SCHEMA_SCOPES_LEVEL))
        clear_modes(t, subject);
    return outcome_new(ERR_NONE, NULL);
}

/* SR1. The source of an import has assigned the ids up to `id`. */
static MetaOutcome *raise_last_id(struct image *i, struct str context, int32_t id)
{
    struct schema_table *t = image_edit_schemas(i);
    const struct schema_usage growth = {.bytes = schema_context_bytes(context)};

    if (id <= 0 || !has_level(i, SCHEMA_SCOPES_LEVEL))
        return outcome_new(ERR_INVALID_REQUEST, "The command names no change.");

    MetaOutcome *refusal =
        schema_table_context(t, context) == NULL ? schema_space_check(i, STR_EMPTY, growth) : NULL;

    if (refusal != NULL)
        return refusal;
    t->revision++;
    schema_table_put_context(
        t, &(struct schema_context){.name = context,
                                    .last_id = MAX(last_id_of(i, context), above_source(i, id))});
    return outcome_new(ERR_NONE, NULL);
}

static bool has_read(const MetaChangeSubject *c, struct str subject)
{
    for (size_t i = c->n_reads; i-- > 0;) {
        if (str_eq(proto_view(c->reads[i]->subject), subject))
            return true;
    }
    return false;
}

/* SR7. Such a proposer has taken the default context's settings for the global ones. */
static bool was_checked_before_split(const struct image *i, const MetaChangeSubject *c)
{
    return !has_read(c, SUBJECT_KEY_GLOBAL) && has_read(c, SUBJECT_KEY_DEFAULT) &&
           has_level(i, SCHEMA_SCOPES_LEVEL);
}

/* SR3 */
static bool reads_are_current(const struct schema_table *t, const MetaChangeSubject *c)
{
    for (size_t i = 0; i < c->n_reads; i++) {
        const struct subject *s = schema_table_subject(t, proto_view(c->reads[i]->subject));

        if ((s != NULL ? s->revision : 0) != c->reads[i]->revision)
            return false;
    }
    return true;
}

MetaOutcome *fsm_change_subject(struct fsm_step *s, const MetaChangeSubject *c)
{
    struct str subject = proto_view(c->subject);
    int level = image_feature(s->after, "fluxmq.version");
    struct str user = level >= SCHEMA_SHARES_LEVEL ? proto_view(c->user) : STR_EMPTY;

    if (level < SCHEMAS_LEVEL)
        return outcome_new(ERR_UNSUPPORTED_VERSION, "Schemas need fluxmq.version %d.",
                           SCHEMAS_LEVEL);
    if (!subject_key_is_valid(subject) || user.len > SCHEMA_USER_NAME_BYTES_MAX)
        return outcome_new(ERR_INVALID_REQUEST, "The subject is malformed.");
    if (!reads_are_current(image_schemas(s->after), c) && !MUTANT(92))
        return stale();
    if (was_checked_before_split(s->after, c) && !MUTANT(192))
        return stale();
    switch (c->change_case) {
    case META_CHANGE_SUBJECT__CHANGE_REGISTER_VERSION:
        return register_version(s->after, subject, user, c->register_version);
    case META_CHANGE_SUBJECT__CHANGE_DELETE_VERSIONS:
        return delete_versions(image_edit_schemas(s->after), subject, c->delete_versions);
    case META_CHANGE_SUBJECT__CHANGE_SETTINGS:
        return put_settings(s->after, subject, user, c->settings);
    case META_CHANGE_SUBJECT__CHANGE_LAST_ID:
        return raise_last_id(s->after, subject_key_context(subject), c->last_id);
    default:
        return outcome_new(ERR_INVALID_REQUEST, "The command names no change.");
    }
}
