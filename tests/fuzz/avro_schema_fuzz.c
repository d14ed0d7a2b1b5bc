/* tests/fuzz/avro_schema_fuzz.c -- any bytes as an Avro schema. What follows a zero byte is a
 * second schema, which is both a reference of the first and a partner for a comparison.
 *
 * The stored and the normal form must parse, print as themselves, and be compatible with the
 * schema.
 */
#include "broker/schemas/schema.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

#define PRINTED_BYTES_MAX SCHEMA_TEXT_BYTES_MAX

static struct schema *parse(struct str text, const struct schema_import *import)
{
    struct schema_source source = {SCHEMA_AVRO, text, import, import != NULL};
    struct schema *s = NULL;
    struct errmsg why = {""};

    if (schema_parse(&source, &s, &why) == ERR_NONE)
        return s;
    CHECK(why.text[0] != '\0');
    return NULL;
}

/* As in Java, a field whose alias is a name in its own record makes even equal schemas fail. */
static bool can_read(const struct schema *reader, const struct schema *writer)
{
    struct schema_findings found = {0};
    int64_t steps = SCHEMA_COMPARISON_STEPS / 100;

    if (schema_compare(&(struct schema_comparison){reader, writer, true, false, &steps}, &found) !=
        ERR_NONE)
        return true;
    for (int32_t i = 0; i < found.count; i++) {
        if (strcmp(found.kept[i].type, "AMBIGUOUS_FIELD_ALIAS") == 0)
            return true;
    }
    return found.error_count == 0 || found.count == SCHEMA_FINDINGS_MAX;
}

static void check_form(const struct schema *s, enum schema_form form,
                       const struct schema_import *import)
{
    struct buffer first, second;

    buffer_init(&first, PRINTED_BYTES_MAX);
    buffer_init(&second, PRINTED_BYTES_MAX);
    schema_print(s, form, &first);
    if (!first.overflowed && form != SCHEMA_FORM_RESOLVED) {
        struct schema *again = parse(buffer_str(&first), import);

        CHECK(again != NULL);
        schema_print(again, form, &second);
        CHECK(str_eq(buffer_str(&first), buffer_str(&second)));
        CHECK(can_read(s, again) && can_read(again, s));
        schema_unref(again);
    }
    buffer_deinit(&second);
    buffer_deinit(&first);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    const char *text = (const char *)data, *zero = size > 0 ? memchr(text, 0, size) : NULL;
    int32_t length = (int32_t)(zero != NULL ? (size_t)(zero - text) : size);
    struct schema_import other = {STR_LIT("other"), STR_EMPTY};

    if (zero != NULL)
        other.text = (struct str){zero + 1, (int32_t)size - length - 1};

    struct schema *partner = parse(other.text, NULL), *s = parse((struct str){text, length}, NULL);
    const struct schema_import *import = s == NULL && partner != NULL ? &other : NULL;

    if (import != NULL)
        s = parse((struct str){text, length}, import);
    if (s != NULL) {
        check_form(s, SCHEMA_FORM_STORED, import);
        check_form(s, SCHEMA_FORM_NORMAL, import);
        check_form(s, SCHEMA_FORM_RESOLVED, import);
        if (partner != NULL)
            (void)can_read(s, partner);
    }
    schema_unref(s);
    schema_unref(partner);
    return 0;
}
