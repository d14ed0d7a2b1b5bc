/* tests/fuzz/lab_verdict_fuzz.c -- a line each for --id and --promise, and then any bytes.
 *
 * If the options are valid, the bytes are a record and a line of --input-file, and also an
 * Avro and a Protobuf record, whose imitation must fit its schema. Otherwise they are
 * each text of a report. A JSON identity must agree with jansson, the JUnit XML must be
 * well-formed, and the page must gain no markup.
 */
#include <expat.h>
#include <stdlib.h>

#include "broker/lab/feed_record.h"
#include "broker/lab/report.h"
#include "broker/lab/verdict.h"
#include "broker/lab/verdict_list.h"
#include "broker/text/rows.h"
#include "broker/text/words.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void try_record(struct identity id, struct str text)
{
    struct bytes bytes = {(const uint8_t *)text.ptr, text.len};
    struct record r = {.key = bytes, .value = bytes};
    json_t *tree = json_loadb(text.ptr, (size_t)text.len, JSON_REJECT_DUPLICATES, NULL);
    struct feed_record f;
    struct buffer scratch;

    buffer_init(&scratch, INT32_MAX);
    feed_record_init(&f, id);

    struct str found = identity_read(&id, &r, &scratch), wanted = row_text(tree, id.name);

    /* jansson overlooks a zero byte after a number. */
    if (id.kind == IDENTITY_JSON && strchr(id.name, '.') == NULL && !str_is_null(wanted) &&
        memchr(text.ptr, 0, (size_t)text.len) == NULL)
        CHECK(str_eq(found, wanted));
    if (feed_record_imitate(&f, &r, 7) && tree != NULL)
        CHECK(identity_read(&id, &(struct record){.key = f.record.key, .value = f.record.value},
                            &scratch)
                  .len > 0);
    if (feed_record_parse(&f, text, 1))
        CHECK(f.record.value.len >= 0 && f.record.value.len <= text.len);
    feed_record_make(&f, 1);
    json_decref(tree);
    tree = json_loadb(f.text.ptr, f.text.size, JSON_REJECT_DUPLICATES, NULL);
    CHECK(tree != NULL);
    json_decref(tree);
    feed_record_deinit(&f);
    buffer_deinit(&scratch);
}

static const char AVRO[] =
    "{\"type\":\"record\",\"name\":\"R\",\"fields\":[{\"name\":\"id\",\"type\":[\"null\",\"int\","
    "\"long\",\"string\",{\"type\":\"fixed\",\"name\":\"F\",\"size\":5}]},"
    "{\"name\":\"a\",\"type\":[\"null\",\"R\"],\"default\":null}]}";
static const char PROTO[] =
    "syntax = \"proto3\"; message M { int64 id = 1; M a = 2; bytes b_c = 3; "
    "map<string, M> d = 4; message N { string id = 1; } }";

static void try_schema(struct identity id, struct schema_source source, struct str text)
{
    struct feed_record original, f;
    struct schema_frame frame;
    struct schema *s;
    struct errmsg why;

    CHECK(schema_parse(&source, &s, &why) == ERR_NONE);
    feed_record_init(&original, id);
    feed_record_init(&f, id);
    original.record.value = (struct bytes){(const uint8_t *)text.ptr, text.len};
    if (!feed_record_encode(&original, s, 1, &why)) { /* the bytes are then the payload */
        buffer_truncate(&original.encoded, SCHEMA_FRAME_BYTES);
        buffer_add_str(&original.encoded, text);
    }

    struct record r = {.key = buffer_bytes(&original.encoded),
                       .value = buffer_bytes(&original.encoded)};

    CHECK(schema_frame_read(BYTES_NULL, r.value, &frame));
    if (id.kind != IDENTITY_HEADER && feed_record_imitate_framed(&f, &r, s, &frame, 7)) {
        CHECK(schema_frame_read(BYTES_NULL, id.kind == IDENTITY_KEY ? f.record.key : f.record.value,
                                &frame));
        CHECK(schema_validate(s, frame.data, &why) == ERR_NONE);
    }
    feed_record_deinit(&f);
    feed_record_deinit(&original);
    schema_unref(s);
}

static char *render(struct str text, void (*form)(const json_t *report, FILE *out))
{
    char *terminated = strndup(text.ptr, (size_t)text.len), *result;
    struct lab_timeline *t = lab_timeline_new();
    struct verdict_list list = {t, text, text, ~0U, json_array()};
    struct report_run run = {1, 3, terminated, terminated, terminated, terminated};
    size_t size;
    FILE *out = open_memstream(&result, &size);

    lab_timeline_fault(t, terminated, "%s", terminated);
    lab_timeline_event(t, terminated, "%s", terminated);
    lab_timeline_risk(t, terminated, text, terminated);
    verdict_list_add(&list, &(struct anomaly){.kind = ANOMALY_REPEATED,
                                              .id = text,
                                              .has_value = true,
                                              .value = text,
                                              .expected = text});
    run.tried = json_pack("[o]", json_of_text(text));
    run.not_tried =
        json_pack("[{so so}]", "text", json_of_text(text), "reason", json_of_text(text));

    json_t *report = report_new(
        &run, t, json_pack("{so so}", "anomalies", list.rows, "input", json_of_text(text)));

    json_object_set_new(report, "duration_ms", json_integer(1000));
    form(report, out);
    CHECK(fclose(out) == 0 && strlen(result) == size);
    json_decref(report);
    json_decref(run.not_tried);
    json_decref(run.tried);
    lab_timeline_free(t);
    free(terminated);
    return result;
}

static int markup_of_page(struct str text)
{
    char *page = render(text, report_page);
    int count = 0;

    for (const char *at = page; (at = strpbrk(at, "<>'\"")) != NULL; at++)
        count++;
    free(page);
    return count;
}

static void try_report(struct str text)
{
    char *xml = render(text, report_junit);
    XML_Parser parser = XML_ParserCreate(NULL);

    CHECK(XML_Parse(parser, xml, (int)strlen(xml), true) == XML_STATUS_OK);
    XML_ParserFree(parser);
    free(xml);
    CHECK(markup_of_page(text) == markup_of_page(STR_LIT("plain")));
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct str rest = {(const char *)data, (int32_t)size}, first, second;
    struct errmsg why = {""};

    if (size == 0 || !words_split(&rest, '\n', &first) || !words_split(&rest, '\n', &second) ||
        str_is_null(rest))
        return 0;

    char *id = strndup(first.ptr, (size_t)MIN(first.len, 1000)),
         *promise = strndup(second.ptr, (size_t)second.len);
    struct verdict_options o = {"in", "out", id, promise};

    if (verdict_options_parse(&o, &why)) {
        try_record(o.identity, rest);
        try_schema(o.identity, (struct schema_source){SCHEMA_AVRO, str_from(AVRO)}, rest);
        try_schema(o.identity, (struct schema_source){SCHEMA_PROTOBUF, str_from(PROTO)}, rest);
    } else {
        CHECK(why.text[0] != '\0');
        try_report(rest);
    }
    free(promise);
    free(id);
    return 0;
}
