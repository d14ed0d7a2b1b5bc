/* The rules of Avro schemas and records. tests/cluster/schemas/avro_oracles_test.py compares with
 * other implementations. To keep the texts readable, ' stands for ". */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>
#include <stdlib.h>

#include "broker/schemas/avro_number.h"
#include "broker/schemas/schema.h"

#define RECORD(name, fields) "{'type':'record','name':'" name "','fields':[" fields "]}"
#define R(fields)            RECORD("R", fields)
#define F(name, type)        "{'name':'" name "','type':" type "}"
#define ARRAY(type)          "{'type':'array','items':" type "}"
#define MAP(type)            "{'type':'map','values':" type "}"
#define ENUM(symbols, more)  "{'type':'enum','name':'E','symbols':[" symbols "]" more "}"
#define FIXED(size)          "{'type':'fixed','name':'X','size':" size "}"
#define DECIMAL(precision, scale)                                                                  \
    "{'type':'bytes','logicalType':'decimal','precision':" precision ",'scale':" scale "}"
#define BYTES(s) ((struct bytes){(const uint8_t *)(s), sizeof(s) - 1})

#define WIDE 20000

static struct errmsg why;
static struct buffer text, out;
static struct schema_findings findings;
static int64_t steps_taken;

static char *with_quotes(const char *s)
{
    char *copy = xstrdup(s);

    for (char *at = copy; (at = strchr(at, '\'')) != NULL;)
        *at = '"';
    return copy;
}

static void assert_text(const char *actual, const char *expected, bool is_part)
{
    char *wanted = with_quotes(expected);

    if (is_part ? strstr(actual, wanted) == NULL : strcmp(actual, wanted) != 0)
        fail_msg("expected %s\n but got %s", wanted, actual);
    free(wanted);
}

static enum err try_parse(const char *schema, const char *import, struct schema **s)
{
    char *main = with_quotes(schema), *other = with_quotes(import != NULL ? import : "");
    struct schema_import imports[] = {{STR_LIT("other"), str_from(other)}};
    enum err e = schema_parse(
        &(struct schema_source){SCHEMA_AVRO, str_from(main), imports, import != NULL}, s, &why);

    free(other);
    free(main);
    return e;
}

static struct schema *parse(const char *schema, const char *import)
{
    struct schema *s = NULL;

    if (try_parse(schema, import, &s) != ERR_NONE)
        fail_msg("%.300s: %s", schema, why.text);
    return s;
}

static void assert_refused(const char *schema, enum err e, const char *reason)
{
    struct schema *s = NULL;

    assert_int_equal(try_parse(schema, NULL, &s), e);
    assert_text(why.text, reason, true);
}

static void assert_form(const char *schema, const char *import, enum schema_form form,
                        const char *expected)
{
    struct schema *s = parse(schema, import);

    buffer_truncate(&out, 0);
    schema_print(s, form, &out);
    assert_text(out.ptr, expected, false);
    schema_unref(s);
}

static enum err compare(const char *reader, const char *writer)
{
    struct schema *r = parse(reader, NULL), *w = parse(writer, NULL);
    int64_t steps = SCHEMA_COMPARISON_STEPS;

    findings = (struct schema_findings){0};

    enum err e = schema_compare(&(struct schema_comparison){r, w, true, false, &steps}, &findings);

    steps_taken = SCHEMA_COMPARISON_STEPS - steps;
    schema_unref(w);
    schema_unref(r);
    return e;
}

/* `expected` lists the types of the findings. A warning begins with "~". */
static void assert_findings(const char *reader, const char *writer, const char *expected)
{
    assert_int_equal(compare(reader, writer), ERR_NONE);
    buffer_truncate(&out, 0);
    for (int32_t i = 0; i < findings.count; i++)
        buffer_printf(&out, "%s%s%s", i > 0 ? " " : "", findings.kept[i].is_warning ? "~" : "",
                      findings.kept[i].type);
    assert_string_equal(buffer_str(&out).ptr, expected);
}

/* Validation and decoding must give the same answer. The JSON is in `out`. */
static enum err decode(const char *schema, struct bytes payload)
{
    struct schema *s = parse(schema, NULL);
    enum err e = schema_validate(s, payload, &why);

    buffer_truncate(&out, 0);
    assert_int_equal(schema_decode(s, payload, &out, &why), e);
    schema_unref(s);
    return e;
}

static void assert_invalid(const char *schema, struct bytes payload, const char *reason)
{
    assert_int_equal(decode(schema, payload), ERR_MALFORMED);
    assert_text(why.text, reason, true);
}

/* The payload is in `out`. */
static enum err encode(const char *schema, const char *json)
{
    struct schema *s = parse(schema, NULL);
    char *value = with_quotes(json);

    buffer_truncate(&out, 0);

    enum err e = schema_encode(s, STR_EMPTY, str_from(value), &out, &why);

    free(value);
    schema_unref(s);
    return e;
}

static void assert_encodes(const char *schema, const char *json, struct bytes expected)
{
    if (encode(schema, json) != ERR_NONE)
        fail_msg("%s: %s", json, why.text);
    assert_int_equal(out.size, expected.len);
    assert_memory_equal(buffer_str(&out).ptr, expected.ptr, out.size);
}

static void assert_not_encoded(const char *schema, const char *json, const char *reason)
{
    assert_int_equal(encode(schema, json), ERR_MALFORMED);
    assert_text(why.text, reason, true);
}

/* Builds a text with `count` items. `item` is a format that gets the number and the next. */
static const char *repeated(const char *head, const char *item, int count, const char *tail)
{
    buffer_truncate(&text, 0);
    buffer_add_text(&text, head);
    for (int i = 0; i < count; i++)
        buffer_printf(&text, item, i, i + 1);
    buffer_add_text(&text, tail);
    return text.ptr;
}

static const char *nested(const char *open, const char *core, const char *close, int depth)
{
    repeated("", open, depth, core);
    for (int i = 0; i < depth; i++)
        buffer_add_text(&text, close);
    return text.ptr;
}

/* ---- schemas ---- */

static void the_stored_form_is_javas(UNUSED void **state)
{
    assert_form("\xef\xbb\xbf// note\r\n{ 'type' : /* ! */ 'long' }\r\n", NULL, SCHEMA_FORM_STORED,
                "'long'");
    assert_form("{'z':1e2,'aliases':['a.Y','b.Z','Y'],'fields':[{'p':-0,'order':'IGNORE',"
                "'default':'NaN','doc':'d','type':'float','name':'f'},{'name':'g','type':['null',"
                "'a.R']}],'doc':'','name':'a.R','type':'record'}",
                NULL, SCHEMA_FORM_STORED,
                "{'type':'record','name':'R','namespace':'a','doc':'','fields':[{'name':'f','type':"
                "'float','doc':'d','default':'NaN','order':'ignore','p':0},{'name':'g','type':["
                "'null','R']}],'z':100.0,'aliases':['Y','b.Z']}");
    assert_form(
        RECORD("a.R", F("s", RECORD("a.S", ""))), NULL, SCHEMA_FORM_STORED,
        "{'type':'record','name':'R','namespace':'a','fields':[" F("s", RECORD("S", "")) "]}");
    /* A type may be used before its definition, and may be defined twice in the same way. */
    assert_form(R(F("a", "'X'") "," F("b", FIXED("1")) "," F("c", FIXED("1"))), NULL,
                SCHEMA_FORM_STORED, R(F("a", FIXED("1")) "," F("b", "'X'") "," F("c", "'X'")));
}

static void the_normal_form_sorts(UNUSED void **state)
{
    assert_form("{'b':{'y':1,'x':2},'scale':2,'type':'bytes','precision':4,'a':0,"
                "'logicalType':'decimal'}",
                NULL, SCHEMA_FORM_NORMAL,
                "{'type':'bytes','logicalType':'decimal','precision':4,'scale':2,'a':0,"
                "'b':{'x':2,'y':1}}");
    assert_form(R(F("m", MAP("'double'") ",'aliases':['z','y'],'default':{'b':1,'a':2}")), NULL,
                SCHEMA_FORM_LOOKUP,
                R(F("m", MAP("'double'") ",'default':{'a':2.0,'b':1.0},'aliases':['y','z']")));
}

static void references_are_printed_by_name(UNUSED void **state)
{
#define INNER RECORD("S", F("d", "'double','default':1"))
    const char *import = RECORD("A", F("x", FIXED("2")));
    struct schema *s = NULL;

    assert_form("[ 'A', 'null' ]", import, SCHEMA_FORM_STORED, "['A','null']");
    /* Java Avro 1.12.2 refuses this spelling, but registries hold schemas that use it. */
    assert_form("[{'type':'A'},'null']", import, SCHEMA_FORM_STORED, "['A','null']");
    assert_form("'A'", import, SCHEMA_FORM_RESOLVED, import);
    /* Java writes out a type that lies inside a reference. */
    assert_form(ARRAY("'X'"), import, SCHEMA_FORM_STORED, ARRAY(FIXED("2")));
    /* It must equal the reference's definition, so it is not normalized. */
    assert_form("'S'", R(F("s", INNER)), SCHEMA_FORM_NORMAL, INNER);
    assert_int_equal(try_parse("'int'", "'B'", &s), ERR_MALFORMED);
    assert_text(why.text, "The reference other is invalid. The type 'B' is defined neither", true);
}

static void the_stored_form_keeps_the_meaning(UNUSED void **state)
{
#define A_X(fields) "{'type':'record','name':'X','namespace':'a','fields':[" fields "]}"
    const char *recursive = "[" FIXED("1") "," A_X(F("next", "['null','a.X']")) "]";

    assert_form(recursive, NULL, SCHEMA_FORM_STORED, recursive);
    /* A leading dot names the type without a namespace. */
    assert_form("[" FIXED("1") "," A_X(F("x", "'.X'")) "]", NULL, SCHEMA_FORM_STORED,
                "[" FIXED("1") "," A_X(F("x", "'X'")) "]");
    assert_refused(A_X(F("x", "'.X'")), ERR_MALFORMED, "is defined neither");
    assert_refused("[" FIXED("1") "," A_X("") "," RECORD(
                       "a.Y", F("x", "{'type':'fixed','name':'X','namespace':'','size':1}")) "]",
                   ERR_MALFORMED, "Give it a namespace");
}

static void invalid_schemas_are_refused(UNUSED void **state)
{
    static const char *const cases[][2] = {
        {"'strng'", "'strng' is defined neither"},
        {"7", "A type must be"},
        {R(F("a", "{'type':{'type':'int'}}")), "is a name (in the field a of R)."},
        {R(F("a", "'int'") "," F("a", "'long'")), "The field a occurs twice (in R)."},
        {R(F("a-b", "'int'")), "The name 'a-b' must"},
        {R("{'name':'a'}"), "'type' is missing"},
        {R("3"), "Each field must be"},
        {R(F("a", "'int','order':'up'")), "'order' must be"},
        {R(F("a", "'int','aliases':[1]")), "'aliases' must be"},
        {R(F("a", "'float','default':'much'")), "is not a number"},
        {RECORD("int", ""), "belongs to a primitive"},
        {"{'type':'record','name':'R'}", "needs an array 'fields'"},
        {"{'type':'enum','symbols':[]}", "needs a 'name'"},
        {"{'type':'map'}", "needs 'values'"},
        {ENUM("'A','A'", ""), "The symbol A occurs twice"},
        {ENUM("1", ""), "must be a string"},
        {ENUM("'A'", ",'default':'B'"), "not one of the symbols"},
        {FIXED("-1"), "needs a 'size'"},
        {"['int',['long']]", "may not contain a union"},
        {"[" MAP("'int'") "," MAP("'long'") "]", "branch map occurs twice"},
        {R(F("a", FIXED("1")) "," F("b", FIXED("2"))), "two different definitions"},
    };

    for (size_t i = 0; i < ARRAY_COUNT(cases); i++)
        assert_refused(cases[i][0], ERR_MALFORMED, cases[i][1]);
}

static void some_rules_bind_only_new_schemas(UNUSED void **state)
{
    static const char *const cases[][2] = {
        {R(F("a", "'string','default':null")), "field a of R does not fit the type string"},
        {R(F("a", "'int','default':2147483648")), "does not fit"},
        {R(F("a", RECORD("S", F("b", "'int'")) ",'default':{}")), "does not fit"},
        {R(F("self", "'R','default':{}")), "does not fit"},
        {RECORD("my-db.orders.Value", ""), "namespace 'my-db.orders'"},
        {R(F("größe", "'int'")), "only ASCII"},
        {R(F("a", "['null','string'],'default':'any branch will do'")), NULL},
        {R(F("a", RECORD("S", F("b", "'int','default':1")) ",'default':{}")), NULL},
    };

    for (size_t i = 0; i < ARRAY_COUNT(cases); i++) {
        struct schema *s = parse(cases[i][0], NULL), *user = parse("'int'", cases[i][0]);

        assert_text(schema_flaw(s) ?: "none", cases[i][1] ?: "none", true);
        assert_null(schema_flaw(user));
        schema_unref(user);
        schema_unref(s);
    }
}

static void schemas_have_limits(UNUSED void **state)
{
    const char *open = "{'type':'array','items':";

    schema_unref(parse(nested(open, "'int'", "}", SCHEMA_DEPTH_MAX), NULL));
    assert_refused(nested(open, "'int'", "}", SCHEMA_DEPTH_MAX + 1), ERR_TOO_LARGE, "deeper");
    /* The text is flat, but each type would be printed inside the one before it. */
    assert_refused(repeated("[", RECORD("T%d", F("f", "'T%d'")) ",", 200, RECORD("T200", "") "]"),
                   ERR_TOO_LARGE, "at its first use");
    assert_refused(repeated("{'type':'fixed','size':1,'name':'", "a.", 600, "X'}"), ERR_TOO_LARGE,
                   "more than 1000 bytes");

    /* Each use of a name counts with its namespace. */
    char *head = xstrdup(
        repeated("{'type':'record','name':'", "a.", 490, "R','fields':[{'name':'f','type':["));

    assert_refused(repeated(head, "'R',", 70000, "'R']}]}"), ERR_TOO_LARGE, "64 MiB");
    free(head);
}

static void numbers_are_written_as_in_java(UNUSED void **state)
{
    static const struct {
        double value;
        const char *text;
    } cases[] = {{0.0, "0.0"},           {-0.0, "-0.0"},       {100, "100.0"},
                 {9999999, "9999999.0"}, {1e7, "1.0E7"},       {0.001, "0.001"},
                 {-2.5e-4, "-2.5E-4"},   {5e-324, "4.9E-324"}, {12.375, "12.375"}};
    char number[AVRO_NUMBER_SIZE];

    for (size_t i = 0; i < ARRAY_COUNT(cases); i++)
        assert_string_equal(avro_number_format(cases[i].value, false, number), cases[i].text);
    assert_string_equal(avro_number_format(0.1F, true, number), "0.1");
}

/* ---- compatibility ---- */

static void resolution_follows_the_specification(UNUSED void **state)
{
    static const char *const cases[][3] = {
        {"'long'", "'int'", ""},
        {"'int'", "'long'", "TYPE_MISMATCH"},
        {"'bytes'", "'string'", ""},
        {"['null','long']", "'int'", ""},
        {"'int'", "['null','int']", "TYPE_MISMATCH"},
        {"['null','int']", "['int','string']", "MISSING_UNION_BRANCH"},
        {R(""), R(F("a", "'int'")), ""},
        {R(F("a", "'int','default':0")), R(""), ""},
        {R(F("a", "['null','int']")), R(""), "READER_FIELD_MISSING_DEFAULT_VALUE"},
        {R(F("b", "'int','aliases':['a']")), R(F("a", "'int'")), ""},
        {R(F("b", "'int','aliases':['a']")), R(F("a", "'int'") "," F("b", "'int'")),
         "AMBIGUOUS_FIELD_ALIAS"},
        {RECORD("a.R", ""), RECORD("b.R", ""), ""},
        {RECORD("S", ""), R(""), "NAME_MISMATCH"},
        {"['null',{'type':'record','name':'S','aliases':['R'],'fields':[]}]", R(""), ""},
        {"[" R(F("a", "'int'")) "," RECORD("b.R", "") "]", R(""), ""},
        {ENUM("'A'", ""), ENUM("'A','B'", ""), "MISSING_ENUM_SYMBOLS"},
        {FIXED("1"), FIXED("2"), "FIXED_SIZE_MISMATCH"},
        {R(F("n", "['null','R']") "," F("v", "'long'")),
         R(F("n", "['null','R']") "," F("v", "'int'")), ""},
    };

    for (size_t i = 0; i < ARRAY_COUNT(cases); i++)
        assert_findings(cases[i][0], cases[i][1], cases[i][2]);
}

static void changes_that_alter_values_are_warnings(UNUSED void **state)
{
    static const char *const cases[][3] = {
        {DECIMAL("9", "2"), DECIMAL("9", "3"), "~DECIMAL_SCALE_CHANGED"},
        {DECIMAL("8", "2"), DECIMAL("9", "2"), "~DECIMAL_PRECISION_NARROWED"},
        {DECIMAL("10", "2"), DECIMAL("9", "2"), ""},
        {"'bytes'", DECIMAL("9", "2"), "~LOGICAL_TYPE_CHANGED"},
        {"['null',{'type':'long','logicalType':'timestamp-micros'}]",
         "{'type':'long','logicalType':'timestamp-millis'}", "~LOGICAL_TYPE_CHANGED"},
        {"{'type':'long','connect.name':'io.debezium.time.MicroTimestamp'}",
         "{'type':'long','connect.name':'io.debezium.time.Timestamp'}", "~LOGICAL_TYPE_CHANGED"},
        {"'double'", "'long'", "~NUMBER_ROUNDED"},
        {"'double'", "'int'", ""},
        {"'string'", "'bytes'", "~BYTES_READ_AS_STRING"},
        {ENUM("'A'", ",'default':'A'"), ENUM("'A','B'", ""), "~ENUM_DEFAULT_USED"},
    };

    for (size_t i = 0; i < ARRAY_COUNT(cases); i++) {
        assert_findings(cases[i][0], cases[i][1], cases[i][2]);
        assert_int_equal(findings.error_count, 0);
    }
}

static void findings_name_each_field(UNUSED void **state)
{
#define ORDER(type) R(F("lines", "['null'," ARRAY(RECORD("L", F("a", type) "," F("b", type))) "]"))
    assert_findings(ORDER("'int'"), ORDER("'string'"),
                    "MISSING_UNION_BRANCH TYPE_MISMATCH TYPE_MISMATCH");
    assert_string_equal(findings.kept[2].description.text,
                        "The field lines[].b is int in the new schema, which cannot read the "
                        "string of the old schema");
}

static void assert_linear(const char *reader, const char *writer, int32_t errors)
{
    assert_int_equal(compare(reader, writer), ERR_NONE);
    assert_int_equal(findings.error_count, errors);
    assert_in_range(steps_taken, WIDE, 200 * WIDE);
}

static void wide_schemas_take_linear_steps(UNUSED void **state)
{
    const char *head = "{'type':'record','name':'R','fields':[";
    char *old = xstrdup(repeated(head, F("f%d", "'int'") ",", WIDE, F("z", "'int'") "]}"));

    assert_linear(repeated(head, F("g%d", "'int'") ",", WIDE, F("z", "'int'") "]}"), old, WIDE);
    free(old);
    /* Transitive levels share one budget among all versions, so the usual field must be cheap. */
    repeated(head, F("f%d", "['null','int']") ",", WIDE, F("z", "'int'") "]}");
    assert_linear(text.ptr, text.ptr, 0);
    assert_in_range(steps_taken, WIDE, 21 * WIDE);
    repeated("{'type':'enum','name':'E','symbols':[", "'S%d',", WIDE, "'Z']}");
    assert_linear(text.ptr, text.ptr, 0);
    repeated("[", "{'type':'fixed','name':'n%d.X','size':1},", WIDE, "'null']");
    assert_linear(text.ptr, text.ptr, 0);
}

/* Each type uses the one before it twice, so there are 2^5000 paths of 5,000 levels. */
static void shared_types_are_compared_once(UNUSED void **state)
{
    const char *item = ",{'fields':[" F("a", "'T%1$d'") "," F("b", "'T%1$d'") "],'type':'record',"
                                                                              "'name':'T%2$d'}";
    const char *tail = "]}," F("last", "'T5000'") "]}";
#define CHAIN(name, type)                                                                          \
    "{'type':'record','name':'R','fields':[{'name':'" name                                         \
    "','default':null,'type':['null'," RECORD("T0", F("v", type))
    char *old = xstrdup(repeated(CHAIN("was", "'long'"), item, 5000, tail));

    assert_findings(repeated(CHAIN("is", "'int'"), item, 5000, tail), old, "TYPE_MISMATCH");
    assert_text(findings.kept[0].description.text, "The field ...a.a.a", true);
    free(old);
}

/* All branches have one short name, so each must be tried with each. */
static void a_comparison_has_a_budget(UNUSED void **state)
{
    char *old = xstrdup(repeated("[", "{'type':'fixed','name':'n%d.X','size':1},", 999, "'null']"));

    repeated("[", "{'type':'fixed','name':'n%d.X','size':2},", 999, "'null']");
    assert_int_equal(compare(text.ptr, old), ERR_TOO_LARGE);
    free(old);
}

/* ---- records ---- */

static void records_are_decoded_and_encoded(UNUSED void **state)
{
    const struct {
        const char *schema, *json;
        struct bytes payload;
    } cases[] = {
        {R(F("a", "'long'") "," F("b", "'string'")), "{'a':-65,'b':'é\\n'}",
         BYTES("\x81\x01\x06é\n")},
        {ARRAY("['null','boolean'," RECORD("a.S", "") "]"), "[null,{'boolean':true},{'a.S':{}}]",
         BYTES("\x06\x00\x02\x01\x04\x00")},
        {MAP(ENUM("'A','B'", "")), "{'k':'B'}", BYTES("\x02\x02k\x02\x00")},
        {FIXED("3"), "'a\\u0000\\u00FF'", BYTES("a\x00\xff")},
        {"'float'", "'-Infinity'", BYTES("\x00\x00\x80\xff")},
        {"'double'", "1.5", BYTES("\x00\x00\x00\x00\x00\x00\xf8\x3f")},
        {"'null'", "null", BYTES("")},
        {"'bytes'", "'no length'", BYTES("no length")},
    };

    for (size_t i = 0; i < ARRAY_COUNT(cases); i++) {
        assert_int_equal(decode(cases[i].schema, cases[i].payload), ERR_NONE);
        assert_text(out.ptr, cases[i].json, false);
        assert_encodes(cases[i].schema, cases[i].json, cases[i].payload);
    }
    assert_int_equal(decode(ARRAY("'int'"), BYTES("\x03\x04\x02\x04\x02\x06\x00")), ERR_NONE);
    assert_string_equal(out.ptr, "[1,2,3]");
}

static void invalid_records_name_the_field(UNUSED void **state)
{
    assert_invalid(R(F("lines", ARRAY(MAP(RECORD("L", F("sku", "'string'")))))),
                   BYTES("\x04\x00\x02\x02\n\x02\xff\x00\x00"),
                   "The field lines[1]['\\\\x0a'].sku is not valid UTF-8.");
    assert_invalid("'int'", BYTES("\x02\x02"), "The value is followed by 1 more byte.");
    assert_invalid("'int'", BYTES("\x80"), "cut off");
    assert_invalid("'int'", BYTES("\x80\x80\x80\x80\x10"), "has the value 2147483648");
    assert_invalid("'int'", BYTES("\x80\x80\x80\x80\x80\x00"), "too long");
    assert_invalid("'long'", BYTES("\xff\xff\xff\xff\xff\xff\xff\xff\xff\x02"), "too long");
    assert_invalid("'boolean'", BYTES("\x02"), "has the byte 2");
    assert_invalid("'string'", BYTES("\x01"), "needs -1 bytes");
    assert_invalid("'string'", BYTES("\x16long text\xc0\x80"), "UTF-8");
    assert_invalid("'double'", BYTES("1234567"), "needs 8 bytes");
    assert_invalid(MAP("'null'"), BYTES("\x02\x02\x80\x00"), "has a key that");
    assert_invalid(ENUM("'A'", ""), BYTES("\x02"), "has the index 1");
    assert_invalid("['null','int']", BYTES("\x01"), "has the index -1");
    assert_invalid(ARRAY("'int'"), BYTES("\x01\x04\x02\x00"), "claims to have 2");
}

static void records_have_limits(UNUSED void **state)
{
    const char *list = R(F("next", "['null','R']"));
    uint8_t links[SCHEMA_DEPTH_MAX + 1] = {0};

    memset(links, 2, SCHEMA_DEPTH_MAX);
    assert_int_equal(decode(list, (struct bytes){links + 1, SCHEMA_DEPTH_MAX}), ERR_NONE);
    assert_int_equal(decode(list, (struct bytes){links, SCHEMA_DEPTH_MAX + 1}), ERR_TOO_LARGE);
    assert_int_equal(decode(R(F("self", "'R'")), BYTES("")), ERR_TOO_LARGE);
    assert_int_equal(decode(ARRAY("'null'"), BYTES("\x80\x08\x00")), ERR_NONE);
    assert_int_equal(decode(ARRAY("'null'"), BYTES("\xfe\xff\xff\xff\x7f\x00")), ERR_TOO_LARGE);
    assert_int_equal(encode(ARRAY("'null'"), repeated("[", "null,", 999, "null]")), ERR_TOO_LARGE);
    assert_int_equal(encode(R(F("self", "'R','default':{}")), "{}"), ERR_TOO_LARGE);

    /* Each level fits two records, and only the innermost value shows that neither does. */
    const char *twins = RECORD("A", F("f", "['A'," RECORD("B", F("f", "['A','B']")) "]"));

    assert_int_equal(encode(twins, nested("{'f':", "1", "}", 60)), ERR_TOO_LARGE);
    assert_text(why.text, "too many steps", true);
}

static void a_full_buffer_is_an_error(UNUSED void **state)
{
    struct schema *s = parse("['null','string']", NULL);
    struct buffer small;

    buffer_init(&small, 4);
    assert_int_equal(schema_decode(s, BYTES("\x02\x02x"), &small, &why), ERR_TOO_LARGE);
    buffer_truncate(&small, 0);
    assert_int_equal(schema_encode(s, STR_EMPTY, STR_LIT("\"abc\""), &small, &why), ERR_TOO_LARGE);
    buffer_deinit(&small);
    schema_unref(s);
}

static void encoding_takes_plain_values_and_defaults(UNUSED void **state)
{
    const char *order = R(F("id", "'int'") "," F("note", "['null','string'],'default':'x'"));

    assert_encodes(order, "{'note':'y','id':1}", BYTES("\x02\x02\x02y"));
    assert_encodes(order, "{'id':1}", BYTES("\x02\x02\x02x"));
    assert_encodes("['int','long']", "4294967296", BYTES("\x02\x80\x80\x80\x80\x20"));
    assert_encodes("['null'," RECORD("a.S", "") "]", "{'S':{}}", BYTES("\x02"));
    assert_encodes("['string'," MAP("'int'") "]", "{'string':1}",
                   BYTES("\x02\x02\x0cstring\x02\x00"));
    assert_not_encoded("['int','long']", "1", "fits both int and long");
    assert_not_encoded("['int','string']", "true", "fits no branch");
    assert_not_encoded("['int','string']", "{'int':1.5}", "is 1.5, which is not an integer");
    assert_not_encoded("['int','string']", "null", "is null");
    assert_not_encoded(order, "{}", "The field id is missing");
    assert_not_encoded(order, "{'id':1,'nite':'y'}", "has the field 'nite', which R lacks");
    assert_not_encoded("['null'," ARRAY(R(F("a", "'int'"))) "]", "[{'a':'1'}]",
                       "The field [0].a is a string, but its type is int.");
    assert_not_encoded(R(F("a", "'int','default':null")), "{}", "its default does not fit");
    assert_not_encoded(ENUM("'A'", ""), "'B'", "has the symbol 'B'");
    assert_not_encoded(FIXED("2"), "'é'", "has 1 bytes instead of 2");
    assert_not_encoded(FIXED("1"), "'€'", "up to U+00FF");
    assert_not_encoded("'float'", "1e39", "too large");
}

static void the_payload_chooses_the_name_in_a_union(UNUSED void **state)
{
    struct schema *s = parse("['int'," RECORD("a.S", "") "]", NULL);

    buffer_truncate(&out, 0);
    assert_false(schema_record_name(s, BYTES("\x00\x00"), &out));
    assert_false(schema_record_name(s, BYTES("\x04"), &out));
    assert_true(schema_record_name(s, BYTES("\x02"), &out));
    assert_string_equal(out.ptr, "a.S");
    schema_unref(s);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(the_stored_form_is_javas),
        cmocka_unit_test(the_normal_form_sorts),
        cmocka_unit_test(references_are_printed_by_name),
        cmocka_unit_test(the_stored_form_keeps_the_meaning),
        cmocka_unit_test(invalid_schemas_are_refused),
        cmocka_unit_test(some_rules_bind_only_new_schemas),
        cmocka_unit_test(schemas_have_limits),
        cmocka_unit_test(numbers_are_written_as_in_java),
        cmocka_unit_test(resolution_follows_the_specification),
        cmocka_unit_test(changes_that_alter_values_are_warnings),
        cmocka_unit_test(findings_name_each_field),
        cmocka_unit_test(wide_schemas_take_linear_steps),
        cmocka_unit_test(shared_types_are_compared_once),
        cmocka_unit_test(a_comparison_has_a_budget),
        cmocka_unit_test(records_are_decoded_and_encoded),
        cmocka_unit_test(invalid_records_name_the_field),
        cmocka_unit_test(records_have_limits),
        cmocka_unit_test(a_full_buffer_is_an_error),
        cmocka_unit_test(encoding_takes_plain_values_and_defaults),
        cmocka_unit_test(the_payload_chooses_the_name_in_a_union),
    };

    buffer_init(&text, SCHEMA_TEXT_BYTES_MAX);
    buffer_init(&out, SCHEMA_TEXT_BYTES_MAX);

    int failed = cmocka_run_group_tests(tests, NULL, NULL);

    buffer_deinit(&out);
    buffer_deinit(&text);
    return failed;
}
