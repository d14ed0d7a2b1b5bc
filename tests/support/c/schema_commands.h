/* tests/support/c/schema_commands.h -- the commands of the schema registry, for meta_fixture.h.
 *
 * The state machine never parses a schema (SR2), so a short word serves as a text, and also as its
 * own GUID and hash.
 */
#ifndef FLUXMQ_TESTS_SCHEMA_COMMANDS_H
#define FLUXMQ_TESTS_SCHEMA_COMMANDS_H

#include "raft-meta/fsm/fsm_schema.h"
#include "tests/support/c/meta_fixture.h"

/* Returns the fixture's own copy of the image, to set up what would take too long to reach. */
UNUSED static struct image *edit_image(struct meta *m)
{
    struct image *i = image_edit(m->image);

    image_unref(m->image);
    m->image = i;
    return i;
}

UNUSED static struct meta *registry_meta_new(void)
{
    struct meta *m = meta_new(1);

    image_put_feature(edit_image(m), STR_LIT("fluxmq.version"), SCHEMAS_LEVEL);
    return m;
}

UNUSED static const struct schema_table *table_of(const struct meta *m)
{
    return image_schemas(m->image);
}

UNUSED static MetaCommand *change_subject(const char *subject, MetaChangeSubject__ChangeCase kind)
{
    MetaCommand *c = command_new(META_COMMAND__BODY_CHANGE_SUBJECT);

    c->change_subject = xmalloc(sizeof *c->change_subject);
    meta_change_subject__init(c->change_subject);
    c->change_subject->subject = xstrdup(subject);
    c->change_subject->change_case = kind;
    return c;
}

/* If `id` or `version` is 0, the state machine chooses it. */
UNUSED static MetaCommand *import_schema(const char *subject, const char *word, int32_t id,
                                         int32_t version)
{
    MetaCommand *c = change_subject(subject, META_CHANGE_SUBJECT__CHANGE_REGISTER_VERSION);
    MetaChangeSubject__Register *r = c->change_subject->register_version = xmalloc(sizeof *r);
    struct stored_schema s = {.text = {(const uint8_t *)word, (int32_t)strlen(word)},
                              .metadata = STR_EMPTY,
                              .rule_set = STR_EMPTY};

    assert_in_range(s.text.len, 1, sizeof s.guid.b);
    s.text_size = s.text.len;
    memcpy(s.guid.b, word, (size_t)s.text.len);
    memcpy(s.hash, word, (size_t)s.text.len);
    meta_change_subject__register__init(r);
    r->schema = stored_schema_to_message(&s);
    r->id = id;
    r->version = version;
    return c;
}

UNUSED static MetaCommand *register_schema(const char *subject, const char *word)
{
    return import_schema(subject, word, 0, 0);
}

UNUSED static MetaSchema *schema_in(MetaCommand *c)
{
    return c->change_subject->register_version->schema;
}

UNUSED static MetaCommand *referencing(MetaCommand *c, const char *subject, int32_t version)
{
    MetaSchema *s = schema_in(c);
    MetaSchema__Reference *r = xmalloc(sizeof *r);

    meta_schema__reference__init(r);
    r->name = xstrdup("name");
    r->subject = xstrdup(subject);
    r->version = version;
    s->references = (MetaSchema__Reference **)xrealloc((void *)s->references,
                                                       (s->n_references + 1) * sizeof(void *));
    s->references[s->n_references++] = r;
    return c;
}

/* The proposer has read the subject as it is now. */
UNUSED static MetaCommand *having_read(MetaCommand *c, const struct meta *m, const char *subject)
{
    MetaChangeSubject *change = c->change_subject;
    const struct subject *s = schema_table_subject(table_of(m), str_from(subject));
    MetaChangeSubject__Read *r = xmalloc(sizeof *r);

    meta_change_subject__read__init(r);
    r->subject = xstrdup(subject);
    r->revision = s != NULL ? s->revision : 0;
    change->reads = (MetaChangeSubject__Read **)xrealloc((void *)change->reads,
                                                         (change->n_reads + 1) * sizeof(void *));
    change->reads[change->n_reads++] = r;
    return c;
}

/* Version 0 stands for all versions. */
UNUSED static MetaCommand *delete_version(const char *subject, int32_t version, bool is_permanent)
{
    MetaCommand *c = change_subject(subject, META_CHANGE_SUBJECT__CHANGE_DELETE_VERSIONS);
    MetaChangeSubject__Delete *d = c->change_subject->delete_versions = xmalloc(sizeof *d);

    meta_change_subject__delete__init(d);
    d->version = version;
    d->permanent = is_permanent;
    return c;
}

UNUSED static MetaCommand *set_settings(const char *subject, const char *config, int32_t mode)
{
    MetaCommand *c = change_subject(subject, META_CHANGE_SUBJECT__CHANGE_SETTINGS);
    MetaChangeSubject__Settings *s = c->change_subject->settings = xmalloc(sizeof *s);

    meta_change_subject__settings__init(s);
    s->config = xstrdup(config);
    s->mode = mode;
    return c;
}

/* Goes on from a snapshot, which must give the same bytes and the same usage again. */
UNUSED static void reload_unchanged(struct meta *m)
{
    const int64_t bytes = table_of(m)->bytes, text_bytes = table_of(m)->text_bytes;
    size_t size = 0, size_again = 0;
    uint8_t *snapshot = flat(m->image, &size);

    meta_reload(m);

    uint8_t *again = flat(m->image, &size_again);

    assert_int_equal(size_again, size);
    assert_memory_equal(again, snapshot, size);
    assert_int_equal(table_of(m)->bytes, bytes);
    assert_int_equal(table_of(m)->text_bytes, text_bytes);
    free(again);
    free(snapshot);
}

#endif
