/* The lab's check against a naive model, its identities, and the faults that it names. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdlib.h>

#include <cmocka.h>

#include "broker/lab/feed_record.h"
#include "broker/lab/report.h"
#include "broker/lab/verdict_list.h"
#include "broker/schemas/schema_plain.h"
#include "broker/text/rows.h"
#include "protocol/base/utf8.h"

#define ROWS_MAX   256
#define PARTITIONS 3
#define EVERYTHING ((1U << ANOMALY_UNEXPECTED) - 1)
#define BY_ID      ((struct identity){IDENTITY_JSON, "id"})

/* A row's index is its offset. */
struct row {
    int id, key, content, partition;
    bool is_aborted;
};

struct topic {
    struct row v[ROWS_MAX];
    int n;
};

struct outcome {
    bool named[ANOMALY_KINDS][ROWS_MAX];
    bool is_invalid, has_doubt;
};

static struct bytes bytes_of(struct str s)
{
    return (struct bytes){(const uint8_t *)s.ptr, s.len};
}

static void play(struct verdict_core *c, verdict_pass *take, const struct topic *t)
{
    for (int partition = 0; partition < PARTITIONS; partition++) {
        for (int i = 0; i < t->n; i++) {
            const struct row *x = &t->v[i];
            char value[64];

            (void)snprintf(value, sizeof value, "{\"c\":%d,\"%s\":%d}", x->content,
                           x->id < 0 ? "other" : "id", x->id);

            struct record r = {.offset = i,
                               .key = {(const uint8_t *)&x->key, sizeof x->key},
                               .value = bytes_of(str_from(value))};

            if (x->partition == partition)
                take(c, partition, &r, x->is_aborted);
        }
    }
}

static void note(void *ctx, const struct anomaly *a)
{
    struct outcome *o = ctx;
    bool *named = &o->named[a->kind][a->kind == ANOMALY_LOST ? a->input.offset : a->output.offset];

    assert_false(*named);
    *named = true;
}

static struct verdict_core strict(void)
{
    return (struct verdict_core){
        .identity = BY_ID, .forbidden = EVERYTHING, .has_caught_up = true, .on_anomaly = note};
}

static struct outcome check(struct verdict_core c, struct topic in, struct topic out)
{
    struct outcome o = {0};
    json_t *failures = json_array(), *doubts = json_array();

    c.ctx = c.ctx != NULL ? c.ctx : &o;
    verdict_core_init(&c);
    play(&c, verdict_core_on_input, &in);
    play(&c, verdict_core_on_output, &out);
    if (verdict_core_end_output(&c))
        play(&c, verdict_core_on_input_again, &in);
    verdict_core_explain(&c, failures, doubts);
    o.is_invalid = json_array_size(failures) > 0;
    o.has_doubt = json_array_size(doubts) > 0;
    json_decref(failures);
    json_decref(doubts);
    verdict_core_deinit(&c);
    return o;
}

/* ---- the model ---- */

static int find(const struct topic *t, int id, bool is_aborted)
{
    for (int i = 0; i < t->n; i++)
        if (t->v[i].id == id && t->v[i].is_aborted == is_aborted)
            return i;
    return -1;
}

static struct outcome model(const struct topic *in, const struct topic *out)
{
    struct outcome o = {0};

    for (int i = 0; i < in->n; i++)
        o.named[ANOMALY_LOST][i] = !in->v[i].is_aborted && find(out, in->v[i].id, false) < 0;
    for (int i = 0; i < out->n; i++) {
        int id = out->v[i].id, source = find(in, id, false);

        if (out->v[i].is_aborted)
            continue;
        if (source < 0)
            o.named[find(in, id, true) >= 0 ? ANOMALY_ABORTED : ANOMALY_UNEXPECTED][i] = true;
        else if (find(out, id, false) < i)
            o.named[ANOMALY_REPEATED][i] = true;
        else
            for (int k = 0; k < i; k++)
                o.named[ANOMALY_REORDERED][i] |= !out->v[k].is_aborted &&
                                                 out->v[k].key == out->v[i].key &&
                                                 find(in, out->v[k].id, false) > source;
    }
    for (int kind = 0; kind < ANOMALY_UNEXPECTED; kind++)
        o.is_invalid |= memchr(o.named[kind], true, ROWS_MAX) != NULL;
    o.has_doubt = memchr(o.named[ANOMALY_UNEXPECTED], true, ROWS_MAX) != NULL;
    return o;
}

static bool one_in(unsigned *seed, int n)
{
    return rand_r(seed) % n == 0;
}

/* An application that sometimes skips, goes back, invents, aborts or reads what was aborted. */
static void generate(unsigned seed, struct topic *in, struct topic *out)
{
    int rarity = 10 << seed % 7;

    for (int id = 0; in->n < 60; in->n++) {
        bool is_aborted = one_in(&seed, 8);

        in->v[in->n] = (struct row){id, id % 5, 0, id % 5 % PARTITIONS, is_aborted};
        id += !is_aborted || one_in(&seed, 2); /* the producer may try again */
    }
    for (int i = 0; i < in->n && out->n < ROWS_MAX; i++) {
        struct row x = in->v[i];

        if (x.is_aborted != one_in(&seed, rarity))
            continue;
        x.partition = x.key % 2;
        x.id += one_in(&seed, rarity * 4) ? 1000 : 0;
        x.is_aborted = one_in(&seed, 10);
        out->v[out->n++] = x;
        i -= x.is_aborted;
        if (one_in(&seed, rarity))
            i = MAX(i - rand_r(&seed) % 12, -1);
    }
}

static void it_names_what_the_model_names(UNUSED void **state)
{
    int valid = 0, seen[ANOMALY_KINDS] = {0};

    for (unsigned seed = 0; seed < 1000; seed++) {
        struct topic in = {0}, out = {0};

        generate(seed, &in, &out);

        struct outcome got = check(strict(), in, out), wanted = model(&in, &out);

        if (memcmp(&got, &wanted, sizeof got) != 0)
            fail_msg("seed %u differs from the model", seed);
        valid += !got.is_invalid && !got.has_doubt;
        for (int kind = 0; kind < ANOMALY_KINDS; kind++)
            seen[kind] += memchr(got.named[kind], true, ROWS_MAX) != NULL;
    }
    assert_true(valid > 20);
    for (int kind = 0; kind < ANOMALY_WRONG; kind++)
        assert_true(seen[kind] > 20);
}

/* ---- single rules ---- */

/* Each digit is a record of one key, and '?' has no identity. A following quote changes its
 * content, and '|' begins the next partition. */
static struct topic topic_of(const char *text)
{
    struct topic t = {0};

    for (int partition = 0; *text != '\0'; text++) {
        partition += *text == '|';
        if (*text != '|' && *text != '\'')
            t.v[t.n++] =
                (struct row){*text == '?' ? -1 : *text - '0', 0, text[1] == '\'', partition};
    }
    return t;
}

static const char *verdict(struct verdict_core c, const char *in, const char *out)
{
    struct outcome o = check(c, topic_of(in), topic_of(out));

    if (o.is_invalid)
        return "invalid";
    return o.has_doubt ? "unknown" : "valid";
}

static void a_replay_is_in_order(UNUSED void **state)
{
    struct verdict_core c = strict();

    c.forbidden &= ~(1U << ANOMALY_REPEATED);
    assert_string_equal(verdict(c, "1234", "123234"), "valid");
    assert_string_equal(verdict(c, "1234", "13234"), "invalid");
    assert_string_equal(verdict(c, "12|34", "3142"), "valid");
    assert_string_equal(verdict(c, "1234", "12|34"), "unknown");
    assert_string_equal(verdict(c, "1|2", "12"), "unknown");
}

static void a_repeated_identity_hides_nothing(UNUSED void **state)
{
    assert_string_equal(verdict(strict(), "1223", "1223"), "valid");
    assert_string_equal(verdict(strict(), "1223", "123"), "unknown");
    assert_string_equal(verdict(strict(), "1232", "1322"), "unknown");
    assert_string_equal(verdict(strict(), "122'3", "1223"), "unknown");
    assert_string_equal(verdict(strict(), "122'3", "12223"), "invalid");
    assert_string_equal(verdict(strict(), "122'3", "13"), "invalid");
}

/* LV1 and LV2 */
static void what_is_not_known_is_neither_valid_nor_lost(UNUSED void **state)
{
    struct verdict_core c[] = {strict(), strict(), strict(), strict(), strict()};

    c[0].has_caught_up = false;
    c[1].output.has_open_transaction = true;
    c[2].output.has_gaps = true;
    c[3].input.has_open_transaction = true;
    c[4].input.has_gaps = true;
    for (size_t i = 0; i < ARRAY_COUNT(c); i++) {
        assert_string_equal(verdict(c[i], "123", "123"), "unknown");
        assert_string_equal(verdict(c[i], "123", "13"), i < 3 ? "unknown" : "invalid");
        assert_string_equal(verdict(c[i], "123", "1223"), i < 4 ? "invalid" : "unknown");
    }
    assert_string_equal(verdict(c[2], "123", "132"), "unknown");
    assert_string_equal(verdict(strict(), "", ""), "unknown");
    assert_string_equal(verdict(strict(), "123", ""), "unknown");
    assert_string_equal(verdict(strict(), "123", "456"), "unknown");
    assert_string_equal(verdict(strict(), "123", "1?3"), "unknown");
    assert_string_equal(verdict(strict(), "1?3", "13"), "unknown");
}

static void without_commits_only_an_overtaken_record_is_lost(UNUSED void **state)
{
    struct verdict_core c = strict();

    c.needs_successor = true;
    assert_string_equal(verdict(c, "123|45", "12345"), "valid");
    assert_string_equal(verdict(c, "123|45", "1245"), "unknown");
    assert_string_equal(verdict(c, "123|45", "1345"), "invalid");

    struct outcome o = check(c, topic_of("1234"), topic_of("13"));

    assert_true(o.named[ANOMALY_LOST][1] && !o.named[ANOMALY_LOST][3]);
}

/* Output offsets 1 and 2 are written after the first fault, and later ones after the second. */
static void only_a_write_in_an_excused_period_may_overtake(UNUSED void **state)
{
    struct lab_timeline *t = lab_timeline_new();
    struct verdict_list list = {t, STR_LIT("in"), STR_LIT("out"), EVERYTHING, json_array()};
    struct verdict_core c = strict();

    lab_timeline_offsets(t, LAB_PRODUCED, list.output, 0, 0, 1);
    lab_timeline_excuse_order(t, lab_timeline_fault(t, "error", "a fault"));
    lab_timeline_offsets(t, LAB_PRODUCED, list.output, 0, 1, 3);
    lab_timeline_fault(t, "error", "a fault");
    lab_timeline_offsets(t, LAB_PRODUCED, list.output, 0, 3, 5);
    c.on_anomaly = verdict_list_add;
    c.excuses_order = verdict_list_excuses_order;
    c.ctx = &list;
    assert_string_equal(verdict(c, "12345", "13425"), "valid");
    assert_string_equal(verdict(c, "12345", "21345"), "invalid");
    assert_string_equal(verdict(c, "12345", "12354"), "invalid");
    json_decref(list.rows);
    lab_timeline_free(t);
}

/* The consumer has fetched everything before the first fault, so only the output can place a loss.
 */
static void an_anomaly_names_the_fault_that_explains_it(UNUSED void **state)
{
    static const struct {
        int written; /* the output's end at the fault */
        const char *name;
    } faults[] = {{1, "kill-app"},      {2, "delay"},         {2, "kill-app"}, {2, "move-leader"},
                  {4, "lost-response"}, {4, "aborted-input"}, {6, "error"},    {6, "pause"}};
    static const int expected[][2] = {{'6', 5}, {'3', 3}, {'4', 3}, {'8', 7}};
    struct lab_timeline *t = lab_timeline_new();
    struct verdict_list list = {t, STR_LIT("in"), STR_LIT("out"), EVERYTHING, json_array()};
    struct verdict_core c = strict();

    lab_timeline_offsets(t, LAB_FETCHED, list.input, 0, 0, 8);
    for (size_t i = 0; i < ARRAY_COUNT(faults); i++) {
        lab_timeline_offsets(t, LAB_PRODUCED, list.output, 0, i > 0 ? faults[i - 1].written : 0,
                             faults[i].written);
        if (i == 4) /* the restarted consumer gets the whole batch again */
            lab_timeline_offsets(t, LAB_FETCHED, list.input, 0, 0, 8);
        lab_timeline_fault(t, faults[i].name, "a fault");
    }
    c.on_anomaly = verdict_list_add;
    c.ctx = &list;
    assert_string_equal(verdict(c, "12345678", "125667"), "invalid");
    assert_int_equal(json_array_size(list.rows), ARRAY_COUNT(expected));
    for (size_t i = 0; i < ARRAY_COUNT(expected); i++) {
        const json_t *row = json_array_get(list.rows, i);

        assert_int_equal(row_text(row, "id").ptr[0], expected[i][0]);
        assert_int_equal(json_integer_value(json_object_get(row, "fault")), expected[i][1]);
    }
    json_decref(list.rows);
    lab_timeline_free(t);
}

/* 4 was in flight together with 5 at the kill, but 2 was lost earlier. */
static void a_loss_among_the_last_writes_belongs_to_the_next_fault(UNUSED void **state)
{
    struct lab_timeline *t = lab_timeline_new();
    struct verdict_list list = {t, STR_LIT("in"), STR_LIT("out"), EVERYTHING, json_array()};
    struct verdict_core c = strict();

    lab_timeline_fault(t, "rebalance", "a fault");
    lab_timeline_offsets(t, LAB_FETCHED, list.input, 0, 0, 5);
    lab_timeline_offsets(t, LAB_PRODUCED, list.output, 0, 0, 2);
    lab_timeline_offsets(t, LAB_PRODUCED, list.output, 0, 2, 3);
    lab_timeline_fault(t, "kill-app", "a fault");
    c.on_anomaly = verdict_list_add;
    c.ctx = &list;
    assert_string_equal(verdict(c, "12345", "135"), "invalid");
    assert_int_equal(list.by_fault[1], 1);
    assert_int_equal(list.by_fault[2], 1);
    json_decref(list.rows);
    lab_timeline_free(t);
}

/* 3 overtakes 2 after the error, and the retry of 2 succeeds only after the next fault. */
static void a_reordering_belongs_to_the_error_before_it(UNUSED void **state)
{
    struct lab_timeline *t = lab_timeline_new();
    struct verdict_list list = {t, STR_LIT("in"), STR_LIT("out"), EVERYTHING, json_array()};
    struct verdict_core c = strict();

    lab_timeline_fault(t, "error", "a fault");
    lab_timeline_offsets(t, LAB_PRODUCED, list.output, 0, 0, 2);
    lab_timeline_fault(t, "stop-app", "a fault");
    lab_timeline_offsets(t, LAB_PRODUCED, list.output, 0, 2, 4);
    lab_timeline_fault(t, "kill-app", "a fault");
    lab_timeline_offsets(t, LAB_PRODUCED, list.output, 0, 4, 5);
    c.on_anomaly = verdict_list_add;
    c.ctx = &list;
    assert_string_equal(verdict(c, "12345", "13254"), "invalid");
    assert_int_equal(list.by_fault[1], 1);
    assert_int_equal(list.by_fault[3], 1); /* no error is near 4 */
    json_decref(list.rows);
    lab_timeline_free(t);
}

static void the_timeline_is_bounded(UNUSED void **state)
{
    struct lab_timeline *t = lab_timeline_new();

    for (int i = 0; i < LAB_TIMELINE_EVENTS_MAX + 2; i++) {
        lab_timeline_end(t, lab_timeline_fault(t, "kill", "a fault"));
        lab_timeline_risk(t, "acks=1", STR_NULL, "a risk");
    }

    json_t *all = lab_timeline_json(t);

    assert_int_equal(json_array_size(json_object_get(all, "faults")), LAB_TIMELINE_EVENTS_MAX);
    assert_int_equal(json_integer_value(json_object_get(all, "events_omitted")), 2);
    assert_int_equal(json_array_size(json_object_get(all, "risks")), 1);
    assert_int_equal(lab_timeline_suspect(t, 0, lab_timeline_fault_count(t)), 0);
    json_decref(all);
    lab_timeline_free(t);
}

static void each_form_names_the_untried_faults_first(UNUSED void **state)
{
    void (*const forms[])(const json_t *, FILE *) = {report_print, report_page, report_junit};
    struct lab_timeline *t = lab_timeline_new();
    struct report_run run = {
        .tried = json_pack("[ss]", "kill", "delay"),
        .not_tried = json_pack("[{ss ss sb} {ss ss} {ss ss} {ss ss}]", "text", "a kill", "reason",
                               "it is idle", "important", true, "text", "a stop", "reason",
                               "it is idle", "text", "a fence", "reason", "no transaction began",
                               "text", "a pause", "reason", "it is idle")};
    json_t *report = report_new(&run, t, NULL);

    for (size_t i = 0; i < ARRAY_COUNT(forms); i++) {
        char *text;
        FILE *out = open_memstream(&text, &(size_t){0});

        forms[i](report, out);
        assert_int_equal(fclose(out), 0);

        const char *untried = strstr(text, "Not tried: a fence, because no transaction began.");

        assert_true(untried != NULL && strstr(untried, "Tried: kill, delay.") != NULL);
        assert_non_null(strstr(text, "Not tried: a stop, a pause, because it is idle."));
        assert_null(strstr(text, "Not tried: a pause"));
        assert_non_null(strstr(text, forms[i] == report_page ? "<b>Not tried: a kill</b>, because"
                                                             : "Not tried: a kill, because"));
        free(text);
    }
    json_decref(report);
    json_decref(run.not_tried);
    json_decref(run.tried);
    lab_timeline_free(t);
}

/* ---- identities ---- */

static void a_json_identity_survives_another_encoder(UNUSED void **state)
{
    static const char *const cases[][3] = {
        {"id", " {\n\"id\" : 7 }", "7"},
        {"id", "{\"id\":1.0E7}", "10000000"},
        {"id", "{\"\\u0069d\":\"\\u00e9\"}", "\xc3\xa9"},
        {"id", "{\"id\":18446744073709551615}", "18446744073709551615"},
        {"id", "{\"id\":-9007199254740993}", "-9007199254740993"},
        {"id", "{\"a\":{\"id\":1},\"b\":[\"]\\\"\\\\\",NaN],\"id\":2}", "2"},
        {"a.id", "{\"id\":1,\"a\":{\"id\":2}}", "2"},
        {"a.id", "{\"a\":1,\"a.id\":2}", "2"},
        {"a.id", "{\"a\":{\"b\":1},\"id\":2}", NULL},
        {"id", "{\"id\":null}", NULL},
        {"id", "{\"id\":12", NULL},
        {"id", "[{\"id\":1}]", NULL},
        {"my_order.order_id", "{\"myOrder\":{\"orderId\":\"-7\"}}", "-7"},
        {"orderId", "{\"order_id\":1,\"orderId\":2}", "2"},
        {"order_id", "{\"orderid\":1,\"order_ids\":2}", NULL},
        {"a.id", "{\"a\":{\"shop.A\":{\"b\":1,\"id\":{\"long\":2}}}}", "2"},
        {"a.id", "{\"a\":{\"b\":{\"id\":1},\"c\":{\"id\":2}}}", NULL},
        {"id", "{\"id\":{\"other\":1}}", NULL},
        {"id", "{\"a\":{\"id\":1}}", NULL},
    };
    struct buffer scratch;

    buffer_init(&scratch, 100);
    for (size_t i = 0; i < ARRAY_COUNT(cases); i++) {
        struct record r = {.value = bytes_of(str_from(cases[i][1]))};
        struct str id = identity_read(&(struct identity){IDENTITY_JSON, cases[i][0]}, &r, &scratch);

        if (str_cmp(id, str_from(cases[i][2])) != 0)
            fail_msg("%s gives %.*s", cases[i][1], STR_ARG(id));
    }
    buffer_deinit(&scratch);
}

static void an_aborted_record_has_the_shape_of_the_input(UNUSED void **state)
{
    const struct str cases[][2] = {
        {STR_LIT("\0\0\0\0\1{\"id\": 7, \"a\": 1}"), STR_LIT("\0\0\0\0\1{\"id\": 255, \"a\": 1}")},
        {STR_LIT("{\"id\":\"7\"}"), STR_LIT("{\"id\":\"255\"}")},
        {STR_LIT("order"), STR_LIT("order-255")},
        {STR_LIT("\0\0\0\0\0\0\0\7"), STR_LIT("\0\0\0\0\0\0\0\xff")},
        {STR_LIT("123e4567-e89b-12d3-a456-426614174000"),
         STR_LIT("123e4567-e89b-12d3-a456-4266000000ff")},
    };

    for (size_t i = 0; i < ARRAY_COUNT(cases); i++) {
        struct record r = {.key = bytes_of(cases[i][0]), .value = bytes_of(cases[i][0])};
        struct feed_record f;

        feed_record_init(&f, i < 2 ? BY_ID : (struct identity){IDENTITY_KEY, ""});
        assert_true(feed_record_imitate(&f, &r, 255));

        struct bytes changed = i < 2 ? f.record.value : f.record.key;

        assert_int_equal(changed.len, cases[i][1].len);
        assert_memory_equal(changed.ptr, cases[i][1].ptr, changed.len);
        feed_record_deinit(&f);
    }
}

#define PROTO(fields) SCHEMA_PROTOBUF, "syntax = \"proto3\"; message M { " fields " }"
#define AVRO(type)                                                                                 \
    SCHEMA_AVRO,                                                                                   \
        "{\"type\":\"record\",\"name\":\"R\",\"fields\":[{\"name\":\"id\",\"type\":" type "}]}"

static void an_aborted_record_fits_the_schema_of_the_input(UNUSED void **state)
{
    static const struct {
        bool is_key;
        enum schema_format format;
        const char *schema, *json, *imitation;
    } cases[] = {
        {false, AVRO("[\"null\",\"string\"]"), "{\"id\":\"a\"}", "{\"id\":\"a-255\"}"},
        {false, AVRO("[\"int\",\"long\"]"), "{\"id\":{\"long\":1}}", "{\"id\":255}"},
        {false, AVRO("{\"type\":\"fixed\",\"name\":\"F\",\"size\":5}"),
         "{\"id\":\"\\u00ff\\\"abc\"}", "{\"id\":\"VJAAc\"}"},
        {false, AVRO("{\"type\":\"enum\",\"name\":\"E\",\"symbols\":[\"first\"]}"),
         "{\"id\":\"first\"}", NULL},
        {false,
         PROTO("int64 id = 1; string my_note = 2; optional bool b = 3; repeated int32 c = 4;"),
         "{}", "{\"id\":\"255\",\"my_note\":\"\"}"},
        {false, PROTO("sint64 id = 1; int32 a_b = 2;"), "{\"id\":-7,\"aB\":1}",
         "{\"id\":\"255\",\"a_b\":1}"},
        {false, PROTO("bytes id = 1;"), "{\"id\":\"AAAAAA==\"}", "{\"id\":\"VJAAAA==\"}"},
        {true, SCHEMA_AVRO, "\"string\"", "\"a\"", "\"a-255\""},
        {true, AVRO("[\"null\",\"long\"]"), "{\"id\":1}", "{\"id\":255}"},
    };

    for (size_t i = 0; i < ARRAY_COUNT(cases); i++) {
        struct identity id = cases[i].is_key ? (struct identity){IDENTITY_KEY, ""} : BY_ID;
        struct schema_source source = {cases[i].format, str_from(cases[i].schema)};
        struct feed_record original, f;
        struct schema_frame frame;
        struct schema *s;
        struct errmsg why;

        feed_record_init(&original, id);
        feed_record_init(&f, id);
        assert_int_equal(schema_parse(&source, &s, &why), ERR_NONE);
        original.record.value = bytes_of(str_from(cases[i].json));
        assert_true(feed_record_encode(&original, s, 7, &why));

        struct record r = {.key = original.record.value, .value = original.record.value};

        assert_true(schema_frame_read(BYTES_NULL, r.value, &frame));
        assert_int_equal(feed_record_imitate_framed(&f, &r, s, &frame, 255),
                         cases[i].imitation != NULL);
        if (cases[i].imitation != NULL) {
            assert_true(schema_frame_read(BYTES_NULL,
                                          cases[i].is_key ? f.record.key : f.record.value, &frame));
            assert_int_equal(frame.id, 7);
            assert_int_equal(schema_plain_decode(s, frame.data, &original.json, &why), ERR_NONE);
            assert_string_equal(original.json.ptr, cases[i].imitation);
        }
        schema_unref(s);
        feed_record_deinit(&f);
        feed_record_deinit(&original);
    }
}

static void the_bad_record_is_recognized_by_each_of_its_parts(UNUSED void **state)
{
    struct feed_record f;
    struct schema_frame frame;

    feed_record_init(&f, BY_ID);
    feed_record_spoil(&f);
    assert_false(utf8_is_valid((struct str){(const char *)f.record.value.ptr, f.record.value.len}));
    assert_false(schema_frame_read(BYTES_NULL, f.record.value, &frame));
    assert_true(identity_is_spoiled(&(struct record){.key = f.record.key}));
    assert_true(identity_is_spoiled(&(struct record){.value = f.record.value}));
    assert_true(identity_is_spoiled(&(struct record){.headers = f.headers[0].value}));
    feed_record_make(&f, 1);
    assert_false(
        identity_is_spoiled(&(struct record){.key = f.record.key, .value = f.record.value}));
    feed_record_deinit(&f);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(it_names_what_the_model_names),
        cmocka_unit_test(a_replay_is_in_order),
        cmocka_unit_test(a_repeated_identity_hides_nothing),
        cmocka_unit_test(what_is_not_known_is_neither_valid_nor_lost),
        cmocka_unit_test(without_commits_only_an_overtaken_record_is_lost),
        cmocka_unit_test(only_a_write_in_an_excused_period_may_overtake),
        cmocka_unit_test(an_anomaly_names_the_fault_that_explains_it),
        cmocka_unit_test(a_loss_among_the_last_writes_belongs_to_the_next_fault),
        cmocka_unit_test(a_reordering_belongs_to_the_error_before_it),
        cmocka_unit_test(the_timeline_is_bounded),
        cmocka_unit_test(each_form_names_the_untried_faults_first),
        cmocka_unit_test(a_json_identity_survives_another_encoder),
        cmocka_unit_test(an_aborted_record_has_the_shape_of_the_input),
        cmocka_unit_test(an_aborted_record_fits_the_schema_of_the_input),
        cmocka_unit_test(the_bad_record_is_recognized_by_each_of_its_parts),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
