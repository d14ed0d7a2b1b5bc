/* The compatibility of JSON schemas. The texts here have ' in place of ". */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>
#include <stdlib.h>

#include "broker/schemas/schema.h"

/* The types of the findings when `b` reads what `a` wrote, and the reverse. ? marks a warning. */
struct change {
    const char *a, *b, *backward, *forward;
};

static struct schema *parse(const char *text)
{
    char *copy = xstrdup(text);
    struct schema *s = NULL;
    struct errmsg why;

    for (char *p = strchr(copy, '\''); p != NULL; p = strchr(p, '\''))
        *p = '"';
    if (schema_parse(&(struct schema_source){SCHEMA_JSON, str_from(copy), NULL, 0}, &s, &why))
        fail_msg("%s: %s", text, why.text);
    free(copy);
    return s;
}

static enum err compare(const char *writer, const char *reader, bool is_lenient, int64_t steps,
                        struct schema_findings *out)
{
    struct schema *w = parse(writer), *r = parse(reader);

    *out = (struct schema_findings){0};

    enum err e = schema_compare(&(struct schema_comparison){r, w, true, is_lenient, &steps}, out);

    schema_unref(w);
    schema_unref(r);
    return e;
}

static void expect(const char *writer, const char *reader, bool is_lenient, const char *expected)
{
    struct schema_findings found;
    struct buffer types;

    assert_int_equal(compare(writer, reader, is_lenient, 100000, &found), ERR_NONE);
    buffer_init(&types, 4096);
    for (int32_t i = 0; i < found.count; i++)
        buffer_printf(&types, "%s%s%s", i > 0 ? " " : "", found.kept[i].is_warning ? "?" : "",
                      found.kept[i].type);
    if (!str_eq_lit(buffer_str(&types), expected))
        fail_msg("%s reads %s: \"%.*s\", not \"%s\"", reader, writer, STR_ARG(buffer_str(&types)),
                 expected);
    buffer_deinit(&types);
}

static void check(const struct change *changes, size_t count, bool is_lenient)
{
    for (const struct change *c = changes; c < changes + count; c++) {
        expect(c->a, c->b, is_lenient, c->backward);
        expect(c->b, c->a, is_lenient, c->forward);
        expect(c->b, c->b, is_lenient, "");
    }
}

static void types_and_bounds(void **state UNUSED)
{
    static const struct change changes[] = {
        {"{'type':'integer'}", "{'type':'number'}", "", "TYPE_NARROWED"},
        {"{'type':'string'}", "{'type':['null','string']}", "", "TYPE_CHANGED"},
        {"{'type':'string'}", "{'title':'any'}", "", "TYPE_CHANGED"},
        {"false", "{'type':'string'}", "", "TYPE_CHANGED"},
        {"{'type':'string','connect.type':'bytes'}", "{'type':'number','connect.type':'bytes'}", "",
         ""},
        {"{'type':'string','maxLength':1}", "{'maxLength':1}", "", "?TYPE_NARROWED"},
        {"{'minimum':2,'exclusiveMaximum':3}", "{'minimum':1.5}", "",
         "MINIMUM_INCREASED EXCLUSIVE_MAXIMUM_ADDED"},
        {"{'multipleOf':0.3}", "{'multipleOf':0.1}", "", "MULTIPLE_OF_EXPANDED"},
        {"{'multipleOf':2}", "{'multipleOf':3}", "MULTIPLE_OF_CHANGED", "MULTIPLE_OF_CHANGED"},
        {"{'maxLength':1,'pattern':'a'}", "{'maxLength':2}", "",
         "MAX_LENGTH_DECREASED PATTERN_ADDED"},
        {"{'pattern':'a'}", "{'pattern':'b'}", "PATTERN_CHANGED", "PATTERN_CHANGED"},
        {"{'enum':[1,'a']}", "{'enum':['b','a',1.0]}", "", "ENUM_ARRAY_NARROWED"},
        {"{'enum':[1]}", "{'enum':[2]}", "ENUM_ARRAY_CHANGED", "ENUM_ARRAY_CHANGED"},
        {"{'const':1}", "{'const':2}", "ENUM_ARRAY_CHANGED", "ENUM_ARRAY_CHANGED"},
        {"{'type':'string','enum':['a']}", "{'type':'string'}", "", "TYPE_CHANGED"},
    };

    check(changes, ARRAY_COUNT(changes), false);
}

static void objects(void **state UNUSED)
{
    static const struct change changes[] = {
        {"{'type':'object'}", "{'type':'object','properties':{'a':{'type':'null'}}}",
         "OPTIONAL_PROPERTY_ADDED_TO_OPEN_CONTENT_MODEL", ""},
        {"{'properties':{}}", "{'properties':{'a':{}}}", "", ""},
        {"{'properties':{}}", "{'properties':{'a':false},'required':['a']}",
         "REQUIRED_PROPERTY_ADDED_TO_OPEN_CONTENT_MODEL", ""},
        {"{'additionalProperties':false}", "{'additionalProperties':false,'properties':{'a':{}}}",
         "", "PROPERTY_REMOVED_FROM_CLOSED_CONTENT_MODEL"},
        {"{'additionalProperties':false}", "{'properties':{'a':{}},'required':['a']}",
         "REQUIRED_PROPERTY_ADDED_TO_UNOPEN_CONTENT_MODEL",
         "PROPERTY_REMOVED_FROM_CLOSED_CONTENT_MODEL ADDITIONAL_PROPERTIES_REMOVED"},
        {"{'patternProperties':{'^a':{'minimum':1}}}",
         "{'properties':{'ab':{'minimum':2}},'patternProperties':{'^a':{'minimum':1}}}",
         "PROPERTY_ADDED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL MINIMUM_INCREASED", ""},
        {"{'additionalProperties':{'const':1},'properties':{'a':{}}}",
         "{'additionalProperties':{'const':1}}",
         "PROPERTY_REMOVED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL TYPE_CHANGED", ""},
        {"{'additionalProperties':true}", "{'additionalProperties':{'const':1}}",
         "ADDITIONAL_PROPERTIES_NARROWED", ""},
        {"{'properties':{'a':{}}}", "{'properties':{'a':{}},'required':['a']}",
         "REQUIRED_ATTRIBUTE_ADDED", ""},
        {"{'properties':{'a':{}}}", "{'properties':{'a':{'default':1}},'required':['a']}",
         "?REQUIRED_ATTRIBUTE_WITH_DEFAULT_ADDED", ""},
        {"{'required':[]}", "{'required':['a']}", "?REQUIRED_ATTRIBUTE_ADDED", ""},
        {"{'dependencies':{'a':['b']}}", "{'dependencies':{'a':['c','b'],'d':{}}}",
         "DEPENDENCY_ARRAY_EXTENDED DEPENDENCY_SCHEMA_ADDED", ""},
        {"{'minProperties':1}", "{'propertyNames':{'maxLength':1}}", "?UNCHECKED_KEYWORD_CHANGED",
         "MIN_PROPERTIES_ADDED"},
        {"{'type':'object'}",
         "{'$schema':'https://json-schema.org/draft/2020-12/schema','type':'object',"
         "'unevaluatedProperties':false}",
         "UNEVALUATED_PROPERTIES_REMOVED", ""},
    };

    check(changes, ARRAY_COUNT(changes), false);
}

static void the_lenient_policy(void **state UNUSED)
{
    static const struct change changes[] = {
        {"{'properties':{}}", "{'properties':{'a':{'type':'null'}}}", "", ""},
        {"{'properties':{'a':{}}}", "{'additionalProperties':false}", "", ""},
        {"{'properties':{}}", "{'properties':{'a':{'const':1,'default':1}},'required':['a']}", "",
         ""},
        {"{'properties':{}}", "{'properties':{'a':{'const':1}},'required':['a']}",
         "REQUIRED_PROPERTY_ADDED_TO_OPEN_CONTENT_MODEL", ""},
        {"{'properties':{'a':{'type':'null'}}}", "{'properties':{'a':{'type':'string'}}}",
         "TYPE_CHANGED", "TYPE_CHANGED"},
    };

    check(changes, ARRAY_COUNT(changes), true);
}

static void arrays(void **state UNUSED)
{
    static const struct change changes[] = {
        {"{'maxItems':1}", "{'items':{'const':1},'uniqueItems':true}",
         "UNIQUE_ITEMS_ADDED SCHEMA_ADDED", "MAX_ITEMS_ADDED"},
        {"{'items':{'type':'integer'}}", "{'items':{'type':'number'}}", "", "TYPE_NARROWED"},
        {"{'items':[{}]}", "{'items':[{},{'const':1}]}", "ITEM_ADDED_TO_OPEN_CONTENT_MODEL", ""},
        {"{'items':[{}],'additionalItems':false}", "{'items':[{},{}],'additionalItems':false}", "",
         "ITEM_REMOVED_FROM_CLOSED_CONTENT_MODEL"},
        {"{'items':[],'additionalItems':{'const':1}}", "{'items':[{'const':2}]}",
         "ITEM_ADDED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL ENUM_ARRAY_CHANGED",
         "ITEM_REMOVED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL ENUM_ARRAY_CHANGED "
         "ADDITIONAL_ITEMS_NARROWED"},
        {"{'items':[{'const':1}],'additionalItems':false}",
         "{'$schema':'https://json-schema.org/draft/2020-12/schema',"
         "'prefixItems':[{'const':1}],'items':false}",
         "", ""},
    };

    check(changes, ARRAY_COUNT(changes), false);
}

static void combinations(void **state UNUSED)
{
    static const struct change changes[] = {
        {"{'oneOf':[{'const':1},{'const':2}]}", "{'oneOf':[{'const':3},{'const':2},{'const':1}]}",
         "", "SUM_TYPE_NARROWED"},
        {"{'oneOf':[{'const':1},{'const':2}]}", "{'anyOf':[{'const':1},{'const':2},{'const':1}]}",
         "", "COMBINED_TYPE_CHANGED"},
        {"{'allOf':[{'minimum':1},{'not':false}]}", "{'allOf':[{'minimum':1}]}", "",
         "PRODUCT_TYPE_EXTENDED"},
        {"{'anyOf':[{'minimum':2},{'minimum':1}]}", "{'anyOf':[{'minimum':1},{'minimum':2}]}", "",
         ""},
        {"{'oneOf':[{'type':'null'},{'maxLength':1}]}",
         "{'oneOf':[{'type':'null'},{'maxLength':2}]}", "",
         "COMBINED_TYPE_SUBSCHEMAS_CHANGED MAX_LENGTH_DECREASED"},
        {"{'not':{'type':'number'}}", "{'not':{'type':'integer'}}", "", "NOT_TYPE_EXTENDED"},
        {"{'if':{},'then':{'minimum':1}}", "{'if':{},'then':{'minimum':2}}",
         "?UNCHECKED_KEYWORD_CHANGED", ""},
        {"{'items':{'$ref':'#'}}", "{'items':{'items':{'$ref':'#'},'maxItems':1}}",
         "MAX_ITEMS_ADDED", ""},
    };

    check(changes, ARRAY_COUNT(changes), false);
}

static void a_description_has_the_path_and_the_remedy(void **state UNUSED)
{
    struct schema_findings found;

    assert_int_equal(compare("{'items':{'properties':{'a':{'maximum':9}}}}",
                             "{'items':{'properties':{'a':{'maximum':5},'b':{'type':'null'}}}}",
                             false, 1000, &found),
                     ERR_NONE);
    assert_int_equal(found.error_count, 2);
    assert_string_equal(found.kept[0].description.text,
                        "At #/items/properties/a, the new schema has \"maximum\": 5, and the old "
                        "schema has 9");
    assert_non_null(strstr(found.kept[1].description.text, "At #/items/properties/b, "));
    assert_non_null(strstr(found.kept[1].description.text, "compatibilityPolicy=LENIENT"));
}

/* The trial of x meets y, which fits only while x is assumed to. Then x differs, and the reader's
 * other branch takes its place. When y is tried for itself, it must differ too. */
static void a_verdict_does_not_outlive_its_assumption(void **state UNUSED)
{
    expect("{'items':[{'$ref':'#/x'},{'anyOf':[{'$ref':'#/y'}]}],"
           "'x':{'items':[{'$ref':'#/y'},{'const':1}]},'y':{'items':{'$ref':'#/x'}}}",
           "{'items':[{'anyOf':[{'$ref':'#/x'},{'minItems':0},{}]},{'$ref':'#/y'}],"
           "'x':{'items':[{'$ref':'#/y'},{'const':2}]},'y':{'items':{'$ref':'#/x'}}}",
           false, "TYPE_CHANGED");
}

/* Each definition refers twice to the next one. */
static void write_chain(struct buffer *out, int length, const char *end)
{
    buffer_init(out, 1 << 20);
    buffer_add_text(out, "{'$ref':'#/d/0','d':[");
    for (int i = 1; i <= length; i++)
        buffer_printf(out, "{'anyOf':[{'items':[{'$ref':'#/d/%d'},{'$ref':'#/d/%d'}]}]},", i, i);
    buffer_printf(out, "%s]}", end);
}

static void steps_and_depth_are_bounded(void **state UNUSED)
{
    struct schema_findings found;
    struct buffer narrow, wide, deep;

    write_chain(&narrow, 100, "{'minimum':1}");
    write_chain(&wide, 100, "{'minimum':0}");
    write_chain(&deep, 600, "{}");
    assert_int_equal(compare(narrow.ptr, wide.ptr, false, 100000, &found), ERR_NONE);
    assert_int_equal(found.error_count, 0);
    assert_int_equal(compare(wide.ptr, narrow.ptr, false, 100000, &found), ERR_NONE);
    assert_int_not_equal(found.error_count, 0);
    assert_int_equal(compare(narrow.ptr, wide.ptr, false, 1000, &found), ERR_TOO_LARGE);
    assert_int_equal(compare(deep.ptr, deep.ptr, false, SCHEMA_COMPARISON_STEPS, &found),
                     ERR_TOO_LARGE);
    buffer_deinit(&narrow);
    buffer_deinit(&wide);
    buffer_deinit(&deep);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(types_and_bounds),
        cmocka_unit_test(objects),
        cmocka_unit_test(the_lenient_policy),
        cmocka_unit_test(arrays),
        cmocka_unit_test(combinations),
        cmocka_unit_test(a_description_has_the_path_and_the_remedy),
        cmocka_unit_test(a_verdict_does_not_outlive_its_assumption),
        cmocka_unit_test(steps_and_depth_are_bounded),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
