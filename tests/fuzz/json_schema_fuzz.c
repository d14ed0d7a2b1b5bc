/* tests/fuzz/json_schema_fuzz.c -- JSON schemas, their comparison and their records.
 *
 * The input's lines are a schema, a second schema, and records. The first schema may refer to the
 * second as "other". A schema's stored and normal forms are stable, it is compatible with itself,
 * and a record is valid exactly if it can be encoded.
 */
#include "broker/schemas/schema.h"

#define INPUT_BYTES_MAX ((size_t)1 << 16)
#define STEPS           200000

static struct str take_line(struct str *rest)
{
    const char *end = memchr(rest->ptr, '\n', (size_t)rest->len);
    struct str line = {rest->ptr, end != NULL ? (int32_t)(end - rest->ptr) : rest->len};
    int32_t taken = line.len + (end != NULL);

    *rest = (struct str){rest->ptr + taken, rest->len - taken};
    return line;
}

static struct schema *parse(struct schema_source source)
{
    struct schema *s = NULL;
    struct errmsg why = {""};
    enum err e = schema_parse(&source, &s, &why);

    CHECK(e == ERR_NONE || ((e == ERR_MALFORMED || e == ERR_TOO_LARGE) && why.text[0] != '\0'));
    return e == ERR_NONE ? s : NULL;
}

static void check_form(const struct schema *s, struct schema_source source, enum schema_form form)
{
    struct buffer first, second;

    buffer_init(&first, INT32_MAX);
    buffer_init(&second, INT32_MAX);
    schema_print(s, form, &first);
    source.text = buffer_str(&first);

    struct schema *again = parse(source);

    CHECK(again != NULL);
    schema_print(again, form, &second);
    CHECK(str_eq(buffer_str(&first), buffer_str(&second)));
    schema_unref(again);
    buffer_deinit(&first);
    buffer_deinit(&second);
}

/* Returns -1 if there is no verdict. */
static int32_t count_errors(const struct schema *reader, const struct schema *writer,
                            bool is_lenient)
{
    int64_t steps = STEPS;
    struct schema_comparison c = {reader, writer, true, is_lenient, &steps};
    struct schema_findings findings = {0};

    return schema_compare(&c, &findings) == ERR_NONE ? findings.error_count : -1;
}

static void check_record(const struct schema *s, struct str text)
{
    struct bytes payload = {(const uint8_t *)text.ptr, text.len};
    struct buffer out;
    struct errmsg why;
    enum err e = schema_validate(s, payload, &why);

    buffer_init(&out, INT32_MAX);
    CHECK(schema_encode(s, STR_EMPTY, text, &out, &why) == e);
    buffer_truncate(&out, 0);
    if (schema_decode(s, payload, &out, &why) == ERR_NONE)
        CHECK(memchr(out.ptr, '\n', out.size) == NULL);
    else
        CHECK(e != ERR_NONE);
    buffer_deinit(&out);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct str rest = {size > 0 ? (const char *)data : "", (int32_t)MIN(size, INPUT_BYTES_MAX)};
    struct str text = take_line(&rest);
    struct schema_import import = {STR_LIT("other"), take_line(&rest)};
    struct schema_source source = {SCHEMA_JSON, text, &import, import.text.len > 0};
    struct schema *first = parse(source);

    if (first == NULL)
        return 0;

    struct schema *second = parse((struct schema_source){SCHEMA_JSON, import.text, NULL, 0});

    check_form(first, source, SCHEMA_FORM_STORED);
    check_form(first, source, SCHEMA_FORM_NORMAL);
    CHECK(count_errors(first, first, false) <= 0);
    if (second != NULL) {
        (void)count_errors(second, first, false);
        CHECK(count_errors(first, second, false) != 0 || count_errors(first, second, true) <= 0);
    }
    while (rest.len > 0)
        check_record(first, take_line(&rest));
    schema_unref(second);
    schema_unref(first);
    return 0;
}
