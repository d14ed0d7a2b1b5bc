#include "broker/schemas/schema.h"

#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <strings.h>

#include "broker/schemas/schema_format.h"
#include "protocol/base/utf8.h"

static const struct {
    const char *name;
    const struct schema_format_ops *ops;
} formats[SCHEMA_FORMATS] = {
    [SCHEMA_AVRO] = {"AVRO", &avro_ops},
    [SCHEMA_PROTOBUF] = {"PROTOBUF", &protobuf_ops},
    [SCHEMA_JSON] = {"JSON", &json_schema_ops},
};

const char *schema_format_name(enum schema_format format)
{
    CHECK(format < SCHEMA_FORMATS);
    return formats[format].name;
}

bool schema_format_parse(struct str name, enum schema_format *out)
{
    for (enum schema_format f = 0; f < SCHEMA_FORMATS; f++) {
        size_t size = strlen(formats[f].name);

        if ((size_t)name.len == size && strncasecmp(name.ptr, formats[f].name, size) == 0) {
            *out = f;
            return true;
        }
    }
    return false;
}

static struct str without_byte_order_mark(struct str text)
{
    if (text.len >= 3 && memcmp(text.ptr, "\xef\xbb\xbf", 3) == 0)
        return (struct str){text.ptr + 3, text.len - 3};
    return text.len > 0 ? text : STR_EMPTY;
}

static enum err check_sizes(const struct schema_source *source, struct errmsg *why)
{
    int64_t import_bytes = 0;

    for (int32_t i = 0; i < source->import_count; i++)
        import_bytes += source->imports[i].text.len;
    if (source->text.len > SCHEMA_TEXT_BYTES_MAX)
        errmsg_set(why, "The schema has %d bytes, and the limit is %d.", source->text.len,
                   SCHEMA_TEXT_BYTES_MAX);
    else if (source->import_count > SCHEMA_IMPORTS_MAX || import_bytes > SCHEMA_IMPORT_BYTES_MAX)
        errmsg_set(why, "The references exceed the limit of %d schemas or of %d bytes.",
                   SCHEMA_IMPORTS_MAX, SCHEMA_IMPORT_BYTES_MAX);
    else
        return ERR_NONE;
    return ERR_TOO_LARGE;
}

enum err schema_parse(const struct schema_source *source, struct schema **out, struct errmsg *why)
{
    CHECK(source->format < SCHEMA_FORMATS);

    enum err e = check_sizes(source, why);

    if (e != ERR_NONE)
        return e;

    struct schema_import *imports = xcalloc((size_t)source->import_count + 1, sizeof *imports);
    const struct schema_source clean = {source->format, without_byte_order_mark(source->text),
                                        imports, source->import_count};

    for (int32_t i = 0; i < source->import_count; i++)
        imports[i] = (struct schema_import){source->imports[i].name,
                                            without_byte_order_mark(source->imports[i].text)};
    e = formats[source->format].ops->parse(&clean, out, why);
    free(imports);
    if (e == ERR_NONE) {
        (*out)->format = source->format;
        (*out)->references = 1;
    }
    return e;
}

struct schema *schema_ref(struct schema *s)
{
    __atomic_fetch_add(&s->references, 1, __ATOMIC_RELAXED);
    return s;
}

void schema_unref(struct schema *s)
{
    if (s != NULL && __atomic_sub_fetch(&s->references, 1, __ATOMIC_ACQ_REL) == 0)
        formats[s->format].ops->free(s);
}

enum schema_format schema_format_of(const struct schema *s)
{
    return s->format;
}

size_t schema_bytes(const struct schema *s)
{
    return s->bytes;
}

const char *schema_flaw(const struct schema *s)
{
    return s->flaw;
}

void schema_print(const struct schema *s, enum schema_form form, struct buffer *out)
{
    formats[s->format].ops->print(s, form, out);
}

/* Returns NULL if the finding is not kept. */
static struct schema_finding *place_of_finding(struct schema_findings *f, bool is_warning)
{
    if (f->count < SCHEMA_FINDINGS_MAX)
        return &f->kept[f->count++];
    for (int32_t i = f->count - 1; !is_warning && i >= 0; i--) {
        if (f->kept[i].is_warning)
            return &f->kept[i];
    }
    return NULL;
}

PRINTF(4, 0)
static void add_finding(struct schema_findings *f, bool is_warning, const char *type,
                        const char *fmt, va_list args)
{
    struct schema_finding *finding = place_of_finding(f, is_warning);

    f->error_count += !is_warning;
    if (finding == NULL)
        return;
    finding->type = type;
    finding->is_warning = is_warning;
    (void)vsnprintf(finding->description.text, sizeof finding->description.text, fmt, args);
    utf8_trim(finding->description.text);
}

void schema_findings_error(struct schema_findings *f, const char *type, const char *fmt, ...)
{
    va_list args;

    va_start(args, fmt);
    add_finding(f, false, type, fmt, args);
    va_end(args);
}

void schema_findings_warning(struct schema_findings *f, const char *type, const char *fmt, ...)
{
    va_list args;

    va_start(args, fmt);
    add_finding(f, true, type, fmt, args);
    va_end(args);
}

enum err schema_compare(const struct schema_comparison *c, struct schema_findings *out)
{
    if (c->reader->format == c->writer->format)
        return formats[c->reader->format].ops->compare(c, out);

    const struct schema *older = c->reader_is_new ? c->writer : c->reader;
    const struct schema *newer = c->reader_is_new ? c->reader : c->writer;

    schema_findings_error(out, "SCHEMA_TYPE_CHANGED",
                          "The old schema has the type %s, and the new schema has the type %s",
                          schema_format_name(older->format), schema_format_name(newer->format));
    return ERR_NONE;
}

enum err schema_validate(const struct schema *s, struct bytes payload, struct errmsg *why)
{
    return formats[s->format].ops->validate(s, payload, why);
}

enum err schema_decode(const struct schema *s, struct bytes payload, struct buffer *out,
                       struct errmsg *why)
{
    return formats[s->format].ops->decode(s, payload, out, why);
}

enum err schema_encode(const struct schema *s, struct str message, struct str json,
                       struct buffer *out, struct errmsg *why)
{
    return formats[s->format].ops->encode(s, message, json, out, why);
}

bool schema_record_name(const struct schema *s, struct bytes payload, struct buffer *out)
{
    return formats[s->format].ops->record_name(s, payload, out);
}
