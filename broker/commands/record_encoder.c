#include "broker/commands/record_encoder.h"

#include <stdlib.h>

#include "broker/cli/record_text.h"
#include "broker/client/registry_schema.h"
#include "broker/client/schema_finder.h"
#include "broker/os/clock.h"

#define SCHEMA_BYTES_MAX ((size_t)64 << 20)
#define RECORD_BYTES_MAX ((size_t)96 << 20)

/* The keys or the values. */
struct part {
    const char *name, *header;
    bool is_key;
    struct schema *chosen; /* by the options; NULL: none */
    int32_t chosen_id;
    struct str chosen_message;
};

struct record_encoder {
    struct registry_client client;
    struct str topic;
    struct topic_contexts *contexts;
    struct schema_finder *finder;
    struct part parts[2];
    struct buffer text, encoded;
    enum avro_form form; /* by the options */
    struct avro_input avro;
};

/* One key or value that is to be encoded. */
struct task {
    struct str json, message;
    bool is_printed_raw;
    struct schema_frame frame; /* only its id or GUID; unused if the options chose a schema */
};

struct record_encoder *record_encoder_new(struct registry_client client, struct str topic,
                                          struct topic_contexts *contexts)
{
    struct record_encoder *e = xmalloc(sizeof *e);

    *e = (struct record_encoder){
        .client = client,
        .topic = topic,
        .contexts = contexts,
        .finder = schema_finder_new(SCHEMA_BYTES_MAX),
        .parts = {{"key", SCHEMA_KEY_HEADER, .is_key = true, .chosen_message = STR_NULL},
                  {"value", SCHEMA_VALUE_HEADER, .chosen_message = STR_NULL}}};
    buffer_init(&e->text, RECORD_BYTES_MAX);
    buffer_init(&e->encoded, RECORD_BYTES_MAX);
    return e;
}

void record_encoder_free(struct record_encoder *e)
{
    schema_unref(e->parts[0].chosen);
    schema_unref(e->parts[1].chosen);
    schema_finder_free(e->finder);
    buffer_deinit(&e->text);
    buffer_deinit(&e->encoded);
    free(e);
}

void record_encoder_set_form(struct record_encoder *e, enum avro_form form)
{
    e->form = form;
}

const char *record_encoder_doubt(const struct record_encoder *e)
{
    return e->avro.doubt.text[0] != '\0' ? e->avro.doubt.text : NULL;
}

/* ---- choosing ---- */

static enum err qualify_topic(struct record_encoder *e, struct str *out, struct errmsg *why)
{
    *out = e->topic;
    return e->contexts != NULL ? topic_contexts_qualify(e->contexts, e->topic, true, out, why)
                               : ERR_NONE;
}

static enum err find(struct record_encoder *e, const struct part *p,
                     const struct schema_frame *frame, struct found_schema *out, struct errmsg *why)
{
    struct schema_wanted wanted = {e->topic, p->is_key, frame, clock_now_ms()};
    enum err err = qualify_topic(e, &wanted.topic, why);

    return err != ERR_NONE ? err : schema_finder_find(e->finder, &e->client, &wanted, out, why);
}

/* A record holds an id without its context, so a reader may find another schema under it. */
static void warn_of_context(struct record_encoder *e, const struct part *p, struct str topic,
                            const struct registry_schema *chosen, struct arena *a)
{
    if (e->contexts == NULL ||
        str_eq(registry_subject_context(chosen->subject), registry_subject_context(topic)))
        return;

    struct admin *admin = e->contexts->admin;
    int failure = admin->failure;
    struct str escaped = registry_client_escape(a, topic);
    struct str target =
        arena_printf(a, "/schemas/ids/%d?subject=%.*s-%s", chosen->id, STR_ARG(escaped), p->name);
    struct registry_schema found;
    struct errmsg why;
    enum err err = registry_schema_get(&e->client, target, a, &found, &why);

    admin->failure = failure;
    if (err == ERR_NOT_FOUND || (err == ERR_NONE && !str_eq(found.guid, chosen->guid)))
        admin_warn(admin,
                   "warning: subject %.*s is not in the topic's context, where the id %d names %s "
                   "schema; consumers must name the subject's context, as with --schema-context",
                   STR_ARG(chosen->subject), chosen->id, err == ERR_NONE ? "another" : "no");
}

static enum err choose_version(struct record_encoder *e, struct part *p,
                               const struct record_schema_choice *choice, struct errmsg *why)
{
    struct registry_schema s;
    struct arena a;
    struct str topic;
    enum err err = qualify_topic(e, &topic, why);

    if (err != ERR_NONE)
        return err;
    arena_init(&a, 2 * SCHEMA_BYTES_MAX);

    struct str subject =
        registry_client_escape(&a, registry_subject_resolve(&a, topic, choice->subject));
    struct str version =
        choice->version < 0 ? STR_LIT("latest") : arena_printf(&a, "%d", choice->version);

    err = registry_schema_get(
        &e->client, arena_printf(&a, "/subjects/%.*s/versions/%s", STR_ARG(subject), version.ptr),
        &a, &s, why);
    if (err == ERR_NONE) {
        p->chosen_id = s.id;
        err = registry_schema_parse(&e->client, &s, &a, &p->chosen, why);
    }
    if (err == ERR_NONE)
        warn_of_context(e, p, topic, &s, &a);
    arena_deinit(&a);
    return err;
}

enum err record_encoder_choose(struct record_encoder *e, bool is_key,
                               const struct record_schema_choice *choice, struct errmsg *why)
{
    struct part *p = &e->parts[is_key ? 0 : 1];
    struct found_schema found;
    enum err err;

    if (choice->id < 0) {
        err = choose_version(e, p, choice, why);
    } else {
        err = find(e, p, &(struct schema_frame){.id = choice->id}, &found, why);
        p->chosen = err == ERR_NONE ? schema_ref(found.schema) : NULL;
        p->chosen_id = choice->id;
    }
    p->chosen_message = choice->message;
    if (err != ERR_NONE || choice->message.len < 0 ||
        schema_format_of(p->chosen) == SCHEMA_PROTOBUF)
        return err;
    errmsg_set(why, "a message name is given, but the schema's type is %s and not PROTOBUF",
               schema_format_name(schema_format_of(p->chosen)));
    return ERR_INVALID_REQUEST;
}

/* ---- encoding ---- */

static bool too_large(struct errmsg *why)
{
    errmsg_set(why, "the record is larger than %zu MiB", RECORD_BYTES_MAX >> 20);
    return false;
}

/* The bytes of the message indexes with which a Protobuf payload starts: a count and the indexes.
 */
static size_t indexes_size(const uint8_t *payload, size_t size)
{
    int32_t count = 0, index;
    size_t at = varint32_read(payload, size, &count);

    for (int32_t i = 0; i < count && at < size; i++)
        at += varint32_read(payload + at, size - at, &index);
    return at;
}

/* Moves the first `size` bytes of the data into the frame's header, if the record has that. */
static bool move_to_header(const struct part *p, size_t size, struct arena *arena,
                           struct outgoing_record *r, struct errmsg *why)
{
    struct bytes *data = p->is_key ? &r->key : &r->value;
    int32_t last = r->header_count - 1;

    while (last >= 0 && !str_eq_lit(r->headers[last].key, p->header))
        last--;
    if (last < 0)
        return true;

    /* All records share the headers of --header. */
    struct record_header *headers = arena_array(arena, (size_t)r->header_count, sizeof *headers);

    if (headers == NULL)
        return too_large(why);
    r->headers = memcpy(headers, r->headers, (size_t)r->header_count * sizeof *headers);
    headers[last].value = (struct bytes){data->ptr, (int32_t)size};
    *data = (struct bytes){data->ptr + size, data->len - (int32_t)size};
    return true;
}

static void add_frame(const struct schema_frame *frame, struct buffer *out)
{
    if (frame->id >= 0) {
        schema_frame_write(frame->id, out);
        return;
    }
    buffer_add_char(out, 1);
    buffer_add(out, frame->guid.b, sizeof frame->guid.b);
}

/* The caller names the line of the input and goes on with the sentence. So this drops the "line 1"
 * of a syntax error, and the full stop. */
static bool fail_to_encode(const struct part *p, struct errmsg *cause, struct errmsg *why)
{
    static const char FIRST_LINE[] = "at line 1, column";
    char *at = strstr(cause->text, FIRST_LINE);
    size_t size = strlen(cause->text);

    if (size > 0 && cause->text[size - 1] == '.')
        cause->text[size - 1] = '\0';
    if (at != NULL)
        errmsg_set(why, "cannot encode its %s: %.*sat column%.400s", p->name,
                   (int)(at - cause->text), cause->text, at + strlen(FIRST_LINE));
    else
        errmsg_set(why, "cannot encode its %s: %.470s", p->name, cause->text);
    return false;
}

static bool encode(struct record_encoder *e, const struct part *p, struct task task,
                   struct arena *arena, struct outgoing_record *r, struct errmsg *why)
{
    struct found_schema found = {.schema = p->chosen};
    struct errmsg cause;
    struct str copy;

    if (p->chosen != NULL)
        task.frame.id = p->chosen_id;
    else if (find(e, p, &task.frame, &found, why) != ERR_NONE)
        return false;
    if (p->chosen_message.len >= 0)
        task.message = p->chosen_message;
    buffer_truncate(&e->encoded, 0);
    add_frame(&task.frame, &e->encoded);

    bool is_protobuf = schema_format_of(found.schema) == SCHEMA_PROTOBUF;
    size_t framed = e->encoded.size;

    e->avro.form =
        e->form == AVRO_FORM_EITHER && task.is_printed_raw ? AVRO_FORM_LIKELY_RAW : e->form;
    if (avro_readable_encode(found.schema,
                             is_protobuf && task.message.len > 0 ? task.message : STR_EMPTY,
                             task.json, &e->avro, &e->encoded, &cause) != ERR_NONE)
        return fail_to_encode(p, &cause, why);
    if (e->encoded.overflowed || !arena_str(arena, buffer_str(&e->encoded), &copy))
        return too_large(why);

    struct bytes data = {(const uint8_t *)copy.ptr, copy.len};

    *(p->is_key ? &r->key : &r->value) = data;
    if (is_protobuf)
        framed += indexes_size(data.ptr + framed, (size_t)data.len - framed);
    return move_to_header(p, framed, arena, r, why);
}

bool record_encoder_encode(struct record_encoder *e, struct arena *arena, struct outgoing_record *r,
                           struct errmsg *why)
{
    for (size_t i = 0; i < ARRAY_COUNT(e->parts); i++) {
        const struct part *p = &e->parts[i];
        struct bytes data = p->is_key ? r->key : r->value;
        struct task task = {.json = {(const char *)data.ptr, data.len}};

        if (p->chosen != NULL && data.len >= 0 && !encode(e, p, task, arena, r, why))
            return false;
    }
    return true;
}

/* ---- lines of JSON ---- */

/* The members of a line that describe its key or its value. */
struct members {
    const struct json_node *data, *id, *guid, *message, *error, *encoding, *form, *offset, *warning;
};

static struct members members_of(const struct json_node *line, bool is_key)
{
    return (struct members){
        .data = json_node_get(line, is_key ? "key" : "value"),
        .id = json_node_get(line, is_key ? "key_schema_id" : "value_schema_id"),
        .guid = json_node_get(line, is_key ? "key_schema_guid" : "value_schema_guid"),
        .message = json_node_get(line, is_key ? "key_message" : "value_message"),
        .error = json_node_get(line, is_key ? "key_error" : "value_error"),
        .warning = json_node_get(line, is_key ? "key_warning" : "value_warning"),
        .form = json_node_get(line, is_key ? "key_logical_types" : "value_logical_types"),
        .offset = json_node_get(line, "offset"),
        .encoding = json_node_get(line, is_key ? "key_encoding" : "value_encoding")};
}

/* A null with a schema's id is a value, such as Avro's null. Without one, it is a tombstone. */
static bool is_for_schema(const struct part *p, const struct members *m)
{
    return m->data != NULL && m->error == NULL && m->encoding == NULL &&
           (m->id != NULL || m->guid != NULL ||
            (p->chosen != NULL && m->data->kind != JSON_NODE_NULL));
}

static bool is_added_by_decoding(const struct members *m, const struct json_node *n)
{
    return n == m->id || n == m->guid || n == m->message || n == m->error || n == m->form ||
           n == m->warning;
}

static bool read_task(const struct part *p, const struct members *m, struct task *out,
                      struct errmsg *why)
{
    int64_t id = -1;

    if (m->id != NULL && (!json_node_int64(m->id, &id) || id < 0 || id > INT32_MAX)) {
        errmsg_set(why, "\"%s_schema_id\" must be a number from 0 to %d", p->name, INT32_MAX);
        return false;
    }
    if (m->guid != NULL && (m->guid->kind != JSON_NODE_STRING ||
                            !schema_guid_parse(m->guid->text, &out->frame.guid))) {
        errmsg_set(why, "\"%s_schema_guid\" must be a GUID", p->name);
        return false;
    }
    if (m->message != NULL && m->message->kind != JSON_NODE_STRING) {
        errmsg_set(why, "\"%s_message\" must be a string", p->name);
        return false;
    }
    /* If `consume` prints a decimal as a number, it says so in the line. */
    out->is_printed_raw =
        m->offset != NULL && (m->id != NULL || m->guid != NULL) && m->form == NULL;
    out->frame.id = (int32_t)id;
    out->message = m->message != NULL ? m->message->text : STR_EMPTY;
    return true;
}

/* Reads the line without what decoding adds, and with null in place of what is to be encoded. */
static bool read_envelope(struct record_encoder *e, const struct json_node *line,
                          const struct members m[2], struct arena *arena,
                          struct outgoing_record *out, struct errmsg *why)
{
    struct json_node rest = {
        .kind = JSON_NODE_OBJECT,
        .children = arena_array(arena, (size_t)line->count + 1, sizeof *rest.children)};

    if (rest.children == NULL)
        return too_large(why);
    for (const struct json_node *n = line->children; n < line->children + line->count; n++) {
        if ((n == m[0].data && is_for_schema(&e->parts[0], &m[0])) ||
            (n == m[1].data && is_for_schema(&e->parts[1], &m[1])))
            rest.children[rest.count++] = (struct json_node){.kind = JSON_NODE_NULL, .key = n->key};
        else if (!is_added_by_decoding(&m[0], n) && !is_added_by_decoding(&m[1], n))
            rest.children[rest.count++] = *n;
    }
    buffer_truncate(&e->text, 0);
    json_node_print(&rest, JSON_NODE_COMPACT, &e->text);
    return e->text.overflowed ? too_large(why)
                              : record_text_read_json(buffer_str(&e->text), arena, out, why);
}

static bool encode_member(struct record_encoder *e, const struct part *p, const struct members *m,
                          struct arena *arena, struct outgoing_record *r, struct errmsg *why)
{
    struct task task = {0};

    if (!is_for_schema(p, m))
        return true;
    if (m->warning != NULL && p->chosen_message.len < 0 && record_encoder_doubt(e) == NULL)
        errmsg_set(&e->avro.doubt,
                   "the %s is encoded as the message that the line names, but \"%s_warning\" says "
                   "that it may be another one",
                   p->name, p->name);
    buffer_truncate(&e->text, 0);
    json_node_print(m->data, JSON_NODE_COMPACT, &e->text);
    task.json = buffer_str(&e->text);
    return e->text.overflowed ? too_large(why)
                              : read_task(p, m, &task, why) && encode(e, p, task, arena, r, why);
}

static bool contains(struct str line, const char *text)
{
    return line.len > 0 && memmem(line.ptr, (size_t)line.len, text, strlen(text)) != NULL;
}

static bool was_decoded(const struct members *m)
{
    return m->id != NULL || m->guid != NULL || m->error != NULL;
}

bool record_encoder_read_json(struct record_encoder *e, struct str line, struct arena *arena,
                              struct outgoing_record *out, struct errmsg *why)
{
    bool has_choice = e->parts[0].chosen != NULL || e->parts[1].chosen != NULL;
    const struct json_node *root = NULL;

    if (!has_choice && !contains(line, "_schema_") && !contains(line, "_error\""))
        return record_text_read_json(line, arena, out, why);
    if (json_node_parse(arena, line, JSON_NODE_NON_FINITE, &root, why) != ERR_NONE)
        return !has_choice && record_text_read_json(line, arena, out, why);

    const struct members m[2] = {members_of(root, true), members_of(root, false)};

    if (root->kind != JSON_NODE_OBJECT || root->count == 0 ||
        (!has_choice && !was_decoded(&m[0]) && !was_decoded(&m[1])))
        return record_text_read_json(line, arena, out, why);
    return read_envelope(e, root, m, arena, out, why) &&
           encode_member(e, &e->parts[0], &m[0], arena, out, why) &&
           encode_member(e, &e->parts[1], &m[1], arena, out, why);
}

const char *record_encoder_find_separator(struct str line, struct str separator)
{
    bool is_in_string = false;
    int32_t depth = 0;

    for (int32_t at = 0; at <= line.len - separator.len; at++) {
        char c = line.ptr[at];

        if (!is_in_string && depth <= 0 &&
            memcmp(line.ptr + at, separator.ptr, (size_t)separator.len) == 0)
            return line.ptr + at;
        if (is_in_string && c == '\\')
            at++;
        else if (c == '"')
            is_in_string = !is_in_string;
        else if (!is_in_string)
            depth += (c == '{' || c == '[') - (c == '}' || c == ']');
    }
    return NULL;
}
