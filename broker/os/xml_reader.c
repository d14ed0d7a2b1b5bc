#include "broker/os/xml_reader.h"

#include <expat.h>

#include "protocol/base/buffer.h"

struct reading {
    XML_Parser parser;
    struct buffer path, text;
    xml_visitor *visit;
    void *ctx;
    const char *failure; /* Expat may call further handlers after it has been stopped */
};

static void stop(struct reading *r, const char *failure)
{
    if (r->failure != NULL || failure == NULL)
        return;
    r->failure = failure;
    (void)XML_StopParser(r->parser, XML_FALSE);
}

static void on_doctype(void *ctx, UNUSED const char *name, UNUSED const char *system_id,
                       UNUSED const char *public_id, UNUSED int has_subset)
{
    stop(ctx, "the XML has a DTD");
}

static void on_start(void *ctx, const char *name, UNUSED const char **attributes)
{
    struct reading *r = ctx;

    buffer_add_char(&r->path, '/');
    buffer_add_text(&r->path, name);
    buffer_truncate(&r->text, 0);
    if (r->path.overflowed)
        stop(r, "the XML is nested too deeply");
}

static void on_text(void *ctx, const char *text, int size)
{
    struct reading *r = ctx;

    buffer_add(&r->text, text, (size_t)size);
}

static void on_end(void *ctx, const char *name)
{
    struct reading *r = ctx;

    if (r->failure != NULL)
        return;
    stop(r, r->visit(r->ctx, r->path.ptr, r->text.size > 0 ? r->text.ptr : ""));
    buffer_truncate(&r->path, r->path.size - strlen(name) - 1);
    buffer_truncate(&r->text, 0);
}

static bool is_blank(char c)
{
    return c == ' ' || c == '\t' || c == '\r' || c == '\n';
}

const char *xml_reader_read(struct str document, xml_visitor *visit, void *ctx)
{
    struct reading r = {.parser = XML_ParserCreate("UTF-8"), .visit = visit, .ctx = ctx};

    CHECK(r.parser != NULL);
    /* S3 sends blanks before the declaration, to keep the connection of a slow request alive. */
    while (document.len > 0 && is_blank(document.ptr[0]))
        document = (struct str){document.ptr + 1, document.len - 1};
    buffer_init(&r.path, XML_READER_PATH_BYTES_MAX);
    buffer_init(&r.text, INT32_MAX);
    XML_SetUserData(r.parser, &r);
    XML_SetStartDoctypeDeclHandler(r.parser, on_doctype);
    XML_SetElementHandler(r.parser, on_start, on_end);
    XML_SetCharacterDataHandler(r.parser, on_text);
    if (XML_Parse(r.parser, document.ptr, document.len, XML_TRUE) != XML_STATUS_OK &&
        r.failure == NULL)
        r.failure = "the XML is malformed or incomplete";
    XML_ParserFree(r.parser);
    buffer_deinit(&r.path);
    buffer_deinit(&r.text);
    return r.failure;
}
