#include "broker/handlers/partitions/schema_check.h"

#include <stdio.h>
#include <stdlib.h>

#include "broker/schemas/schema_frame.h"

/* The key or the value of the record that is being checked. */
struct part {
    const char *name; /* "key" or "value" */
    struct part_validation rules;
    struct record_marks *marks;
    struct named_schema *schema;
    struct bytes header, data;
    struct schema_frame frame;
};

/* The functions below return ERR_NOT_FOUND for a fault that a registration could cure, and
 * ERR_INVALID_RECORD for any other. */

static void clear_marks(struct record_marks *m, struct part_validation rules, struct str header)
{
    m->header = rules.mode == VALIDATION_OFF ? STR_EMPTY : header;
    m->count = 0;
}

void topic_schemas_update(struct topic_schemas *s, const struct schema_table *t)
{
    if (s->revision == t->revision &&
        (record_marks_are_needed(&s->filter.key) || record_marks_are_needed(&s->filter.value)))
        return;
    s->revision = t->revision;
    clear_marks(&s->filter.key, s->rules.key, STR_LIT(SCHEMA_KEY_HEADER));
    clear_marks(&s->filter.value, s->rules.value, STR_LIT(SCHEMA_VALUE_HEADER));
}

/* ---- the schema ---- */

/* How the messages name the frame. */
struct frame_text {
    char text[sizeof "GUID " + SCHEMA_GUID_TEXT_SIZE];
};

static const char *describe_frame(const struct schema_frame *f, struct frame_text *memory)
{
    char guid[SCHEMA_GUID_TEXT_SIZE];

    schema_guid_format(&f->guid, guid);
    if (f->id >= 0)
        (void)snprintf(memory->text, sizeof memory->text, "id %d", (int)f->id);
    else
        (void)snprintf(memory->text, sizeof memory->text, "GUID %s", guid);
    return memory->text;
}

static enum err read_frame(struct part *p, struct errmsg *why)
{
    if (schema_frame_read(p->header, p->data, &p->frame))
        return ERR_NONE;
    if (p->header.len >= 0)
        errmsg_set(why, "The header %.*s holds no schema id or GUID.", STR_ARG(p->marks->header));
    else
        errmsg_set(why,
                   "The %s does not start with a schema id, and the record has no header %.*s. "
                   "Write it with a serializer that uses the schema registry.",
                   p->name, STR_ARG(p->marks->header));
    return ERR_INVALID_RECORD;
}

static bool is_named(const struct stored_schema *s, const struct schema_frame *f)
{
    return s != NULL && (f->id >= 0 ? s->id == f->id : uuid_eq(&s->guid, &f->guid));
}

static enum err find_schema(const struct schema_check *c, struct part *p, struct errmsg *why)
{
    const struct schema_table *t = c->options.table;
    struct str context = str_from(c->options.schemas->rules.context);
    struct frame_text frame;

    if (is_named(p->schema->stored, &p->frame))
        return ERR_NONE;
    schema_unref(p->schema->parsed);
    *p->schema = (struct named_schema){
        .stored = p->frame.id >= 0 ? schema_table_schema(t, context, p->frame.id)
                                   : schema_table_next_with_guid(t, &p->frame.guid, context, NULL)};
    if (p->schema->stored != NULL)
        return ERR_NONE;
    errmsg_set(why, "The %s names schema %s, which is not registered%s%s.", p->name,
               describe_frame(&p->frame, &frame), context.len > 1 ? " in context " : "",
               context.len > 1 ? context.ptr : "");
    return ERR_NOT_FOUND;
}

static enum err parse_schema(struct schema_check *c, struct part *p, struct errmsg *why)
{
    struct named_schema *s = p->schema;
    struct frame_text frame;
    struct errmsg reason;

    if (s->parsed == NULL)
        s->parsed = schema_cache_find(c->options.cache, s->stored);
    if (s->parsed != NULL)
        return ERR_NONE;
    if (schema_cache_load(c->options.cache, c->options.table, s->stored, &s->parsed, &reason) ==
        ERR_NONE) {
        c->parse_count++;
        return ERR_NONE;
    }
    s->parsed = NULL;
    errmsg_set(why, "The %s names schema %s, which cannot be parsed: %.400s", p->name,
               describe_frame(&p->frame, &frame), reason.text);
    return ERR_INVALID_RECORD;
}

/* ---- the subject ---- */

/* Puts the subject's name into `c->subject`. */
static enum err name_subject(struct schema_check *c, struct part *p, struct errmsg *why)
{
    struct frame_text frame;

    buffer_truncate(&c->subject, 0);
    if (p->rules.strategy != SUBJECT_OF_RECORD)
        buffer_printf(&c->subject, "%.*s-", STR_ARG(c->options.topic));
    if (p->rules.strategy == SUBJECT_OF_TOPIC) {
        buffer_add_text(&c->subject, p->name);
        return ERR_NONE;
    }

    enum err e = parse_schema(c, p, why);

    if (e != ERR_NONE)
        return e;
    if (schema_record_name(p->schema->parsed, schema_frame_payload(&p->frame, &c->payload),
                           &c->subject) &&
        !c->subject.overflowed)
        return ERR_NONE;
    errmsg_set(why,
               "The topic's subject name strategy needs a record name, but schema %s has none for "
               "this %s.",
               describe_frame(&p->frame, &frame), p->name);
    return ERR_INVALID_RECORD;
}

/* Prefers a live version. An import may have given several ids to one GUID. */
static const struct subject_version *find_version(const struct schema_table *t,
                                                  const struct part *p, struct str subject)
{
    const struct stored_schema *s = p->schema->stored;
    const struct subject_version *found = NULL;

    if (p->frame.id >= 0)
        return schema_table_use_in(t, s, subject);
    for (s = schema_table_next_with_guid(t, &s->guid, s->context, NULL); s != NULL;
         s = schema_table_next_with_guid(t, &s->guid, s->context, s)) {
        const struct subject_version *v = schema_table_use_in(t, s, subject);

        if (v != NULL && !v->is_deleted)
            return v;
        found = v != NULL ? v : found;
    }
    return found;
}

static enum err check_subject(struct schema_check *c, struct part *p, struct errmsg *why)
{
    enum err e = name_subject(c, p, why);

    if (e != ERR_NONE)
        return e;

    struct subject_key memory;
    struct frame_text frame;
    struct str key = subject_key_of(p->schema->stored->context, buffer_str(&c->subject), &memory);
    const struct subject_version *v =
        str_is_null(key) ? NULL : find_version(c->options.table, p, key);

    if (v != NULL && !v->is_deleted)
        return ERR_NONE;

    struct str subject = str_is_null(key) ? buffer_str(&c->subject) : subject_key_shown(key);

    errmsg_set(why, "The %s names schema %s, which is %s version of subject %.*s.", p->name,
               describe_frame(&p->frame, &frame), v != NULL ? "a deleted" : "not a",
               MIN(subject.len, 400), subject.ptr);
    return ERR_NOT_FOUND;
}

/* ---- the filter ---- */

/* The size of Protobuf's message indexes, which are a count and that many varints. Returns -1 if
 * they do not end within `from`. */
static int32_t indexes_size(struct bytes from)
{
    int32_t size = 0, count = 0;

    for (int32_t i = 0; i <= count; i++) {
        int32_t number = 0;
        size_t used = varint32_read(from.ptr + size, (size_t)(from.len - size), &number);

        if (used == 0 || number < 0 || size > RECORD_MARK_BYTES_MAX)
            return -1;
        size += (int32_t)used;
        count = i == 0 ? number : count;
    }
    return size;
}

/* The mark holds every byte on which check_subject() has depended. */
static void add_mark(const struct part *p)
{
    bool is_in_header = p->header.len >= 0;
    struct bytes from = is_in_header ? p->header : p->data;
    struct bytes after_frame = is_in_header ? p->frame.indexes : p->frame.data;
    bool needs_indexes =
        p->rules.strategy != SUBJECT_OF_TOPIC && p->schema->stored->format == SCHEMA_PROTOBUF;
    int32_t indexes = needs_indexes ? indexes_size(after_frame) : 0;

    if (indexes >= 0)
        record_marks_add(p->marks, is_in_header,
                         (struct bytes){from.ptr, from.len - after_frame.len + indexes});
}

/* ---- a record ---- */

static enum err check_payload(struct schema_check *c, struct part *p, struct errmsg *why)
{
    struct frame_text frame;
    struct errmsg reason;
    enum err e = parse_schema(c, p, why);

    if (e != ERR_NONE)
        return e;
    e = schema_validate(p->schema->parsed, schema_frame_payload(&p->frame, &c->payload), &reason);
    if (e == ERR_NONE)
        return ERR_NONE;
    errmsg_set(why, "The %s %s schema %s: %.420s", p->name,
               e == ERR_MALFORMED ? "does not match" : "cannot be validated with",
               describe_frame(&p->frame, &frame), reason.text);
    return ERR_INVALID_RECORD;
}

static enum err check_part(struct schema_check *c, struct part *p, struct bytes headers,
                           struct errmsg *why)
{
    if (p->rules.mode == VALIDATION_OFF || p->data.len < 0)
        return ERR_NONE;
    p->header = record_marks_header(p->marks, headers);

    bool is_marked = record_marks_accept(p->marks, p->header, p->data);

    if (is_marked && p->rules.mode == VALIDATION_BY_ID)
        return ERR_NONE;

    enum err e = read_frame(p, why);

    if (e == ERR_NONE)
        e = find_schema(c, p, why);
    if (e == ERR_NONE && !is_marked && (e = check_subject(c, p, why)) == ERR_NONE)
        add_mark(p);
    if (e == ERR_NONE && p->rules.mode == VALIDATION_FULL)
        e = check_payload(c, p, why);
    return e;
}

static enum err check_record(struct schema_check *c, const struct record *r, struct errmsg *why)
{
    struct topic_schemas *s = c->options.schemas;
    struct part key = {.name = "key",
                       .rules = s->rules.key,
                       .marks = &s->filter.key,
                       .schema = &c->key,
                       .data = r->key};
    struct part value = {.name = "value",
                         .rules = s->rules.value,
                         .marks = &s->filter.value,
                         .schema = &c->value,
                         .data = r->value};
    enum err e = check_part(c, &key, r->headers, why);

    return e != ERR_NONE ? e : check_part(c, &value, r->headers, why);
}

enum schema_check_progress schema_check_step(struct schema_check *c)
{
    int32_t index = c->records.index;
    struct record r;
    struct errmsg why;
    bool is_readable = record_iterator_next(&c->records, &r) == ERR_NONE;
    enum err e = ERR_INVALID_RECORD;

    if (is_readable)
        e = check_record(c, &r, &why);
    else /* The batch is well-formed, so only memory can have run out. */
        errmsg_set(&why, "The record is too large to be validated.");
    if (e == ERR_NOT_FOUND && !c->options.is_table_current)
        return SCHEMA_CHECK_MISSED;
    if (e != ERR_NONE) {
        if (c->refusals == NULL)
            c->refusals = xmalloc(RECORD_ERRORS_MAX * sizeof *c->refusals);
        c->refusals[c->refusal_count++] = (struct schema_refusal){index, why};
    }
    return is_readable && c->refusal_count < RECORD_ERRORS_MAX &&
                   c->records.index < c->records.batch.record_count
               ? SCHEMA_CHECK_GOES_ON
               : SCHEMA_CHECK_DONE;
}

size_t schema_check_decompressed_bytes(const struct schema_check *c)
{
    return c->records.decompressor != NULL ? c->records.base + c->records.end : 0;
}

void schema_check_init(struct schema_check *c, const struct schema_check_options *o)
{
    *c = (struct schema_check){.options = *o};
    topic_schemas_update(o->schemas, o->table);
    buffer_init(&c->payload, INT32_MAX);
    buffer_init(&c->subject, SUBJECT_KEY_BYTES_MAX);
    CHECK(record_iterator_init(&c->records, o->batch, RECORDS_WHOLE, NULL, SIZE_MAX) == ERR_NONE);
}

void schema_check_deinit(struct schema_check *c)
{
    free(c->refusals);
    schema_unref(c->key.parsed);
    schema_unref(c->value.parsed);
    record_iterator_deinit(&c->records);
    buffer_deinit(&c->subject);
    buffer_deinit(&c->payload);
}
