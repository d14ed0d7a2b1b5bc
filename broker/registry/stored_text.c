#include "broker/registry/stored_text.h"

#include <openssl/evp.h>
#include <stdlib.h>
#include <zstd.h>

#include "protocol/base/hmap.h"

/* NOLINTNEXTLINE(misc-redundant-expression): two folders define the limit, and must agree. */
_Static_assert(SCHEMA_TEXT_BYTES_MAX == STORED_SCHEMA_TEXT_SIZE_MAX, "the table holds every text");
_Static_assert(SCHEMA_FORMATS == STORED_SCHEMA_FORMATS, "the table knows every format");

/* ---- hashes ---- */

struct digests {
    EVP_MD_CTX *guid, *hash;
};

/* Confluent's GUID is the MD5 of the parts without separators. The hash also covers their sizes. */
static void add_part(const struct digests *d, const void *bytes, int32_t size)
{
    uint8_t prefix[4];

    store_be32(prefix, (uint32_t)size);
    CHECK(EVP_DigestUpdate(d->hash, prefix, sizeof prefix) == 1);
    CHECK(EVP_DigestUpdate(d->hash, bytes, (size_t)size) == 1);
    CHECK(EVP_DigestUpdate(d->guid, bytes, (size_t)size) == 1);
}

/* What this computes is stored, so it must never change (SR5). */
static void set_hashes(struct stored_schema *s, struct str text)
{
    const struct digests d = {EVP_MD_CTX_new(), EVP_MD_CTX_new()};
    const uint8_t format = (uint8_t)s->format;

    CHECK(d.guid != NULL && EVP_DigestInit_ex(d.guid, EVP_md5(), NULL) == 1);
    CHECK(d.hash != NULL && EVP_DigestInit_ex(d.hash, EVP_sha256(), NULL) == 1);
    CHECK(EVP_DigestUpdate(d.hash, &format, sizeof format) == 1);
    add_part(&d, text.ptr, text.len);
    for (int32_t i = 0; i < s->reference_count; i++) {
        const struct schema_reference *r = &s->references[i];
        uint8_t version[4];

        store_be32(version, (uint32_t)r->version);
        add_part(&d, r->name.ptr, r->name.len);
        add_part(&d, r->subject.ptr, r->subject.len);
        add_part(&d, version, sizeof version);
    }
    add_part(&d, s->metadata.ptr, s->metadata.len);
    add_part(&d, s->rule_set.ptr, s->rule_set.len);
    CHECK(EVP_DigestFinal_ex(d.guid, s->guid.b, NULL) == 1);
    CHECK(EVP_DigestFinal_ex(d.hash, s->hash, NULL) == 1);
    EVP_MD_CTX_free(d.guid);
    EVP_MD_CTX_free(d.hash);
}

/* ---- texts ---- */

bool stored_text_set(struct stored_schema *s, struct str text, struct arena *a)
{
    size_t capacity = ZSTD_compressBound((size_t)text.len);
    uint8_t *bytes = arena_alloc(a, capacity);

    if (bytes == NULL)
        return false;

    size_t size = ZSTD_compress(bytes, capacity, text.ptr, (size_t)text.len, ZSTD_CLEVEL_DEFAULT);

    CHECK(!ZSTD_isError(size));
    s->text = (struct bytes){bytes, (int32_t)size};
    s->text_size = text.len;
    set_hashes(s, text);
    return true;
}

enum err stored_text_get(const struct stored_schema *s, struct buffer *out, struct errmsg *why)
{
    size_t size = (size_t)s->text_size;

    buffer_truncate(out, 0);

    char *text = buffer_extend(out, size);

    CHECK(text != NULL);
    if (ZSTD_decompress(text, size, s->text.ptr, (size_t)s->text.len) == size)
        return ERR_NONE;
    errmsg_set(why, "The stored text of schema %d is damaged.", s->id);
    return ERR_MALFORMED;
}

/* ---- references ---- */

/* A chain of references can be as long as their limit, so the walk has a stack of its own. */
struct walk {
    struct hmap names; /* that have been reached */
    int32_t name_count, depth;
    struct text_node name_nodes[SCHEMA_IMPORTS_MAX];
    struct walk_level {
        const struct stored_schema *schema;
        struct str name;
        int32_t next_reference;
    } levels[SCHEMA_IMPORTS_MAX + 1];
};

static enum err follow(const struct schema_table *t, const struct stored_schema *from,
                       const struct schema_reference *r, const struct stored_schema **out,
                       struct errmsg *why)
{
    const struct subject_version *v = schema_table_referenced(t, from->context, r);

    if (v == NULL) {
        errmsg_set(why, "No schema reference found for subject \"%.*s\" and version %d.",
                   STR_ARG(r->subject), r->version);
        return ERR_NOT_FOUND;
    }
    *out = schema_table_schema_of(t, v);
    if ((*out)->format == from->format)
        return ERR_NONE;
    errmsg_set(why, "The reference to subject \"%.*s\" has the type %s, and the schema has %s.",
               STR_ARG(r->subject), schema_format_name((enum schema_format)(*out)->format),
               schema_format_name((enum schema_format)from->format));
    return ERR_MALFORMED;
}

/* If two references have one name, the first that the walk reaches is used. */
static enum err descend(const struct schema_table *t, struct walk *w, struct stored_imports *out,
                        struct errmsg *why)
{
    struct walk_level *level = &w->levels[w->depth];
    const struct schema_reference *r = &level->schema->references[level->next_reference++];
    const struct stored_schema *s = NULL;

    if (hmap_find_text(&w->names, r->name) != NULL)
        return ERR_NONE;

    enum err e = follow(t, level->schema, r, &s, why);

    if (e != ERR_NONE)
        return e;
    out->text_bytes += s->text_size;
    if (w->name_count == SCHEMA_IMPORTS_MAX || out->text_bytes > SCHEMA_IMPORT_BYTES_MAX) {
        errmsg_set(why, "The references exceed the limit of %d schemas or of %d bytes.",
                   SCHEMA_IMPORTS_MAX, SCHEMA_IMPORT_BYTES_MAX);
        return ERR_TOO_LARGE;
    }
    hmap_insert_text(&w->names, &w->name_nodes[w->name_count++], r->name);
    w->levels[++w->depth] = (struct walk_level){.schema = s, .name = r->name};
    return ERR_NONE;
}

enum err stored_imports_find(const struct schema_table *t, const struct stored_schema *s,
                             struct stored_imports *out, struct errmsg *why)
{
    out->count = 0;
    out->text_bytes = 0;
    if (s->reference_count == 0)
        return ERR_NONE;

    struct walk *w = xcalloc(1, sizeof *w);
    enum err e = ERR_NONE;

    hmap_init(&w->names, t->revision);
    w->levels[0].schema = s;
    while (e == ERR_NONE && w->depth >= 0) {
        const struct walk_level *level = &w->levels[w->depth];

        if (level->next_reference < level->schema->reference_count) {
            e = descend(t, w, out, why);
        } else if (w->depth-- > 0) {
            out->names[out->count] = level->name;
            out->schemas[out->count++] = level->schema;
        }
    }
    hmap_deinit(&w->names);
    free(w);
    return e;
}

enum err stored_imports_parse(const struct stored_imports *imports, enum schema_format format,
                              struct str text, struct schema **out, struct errmsg *why)
{
    struct buffer *texts = xcalloc((size_t)imports->count + 1, sizeof *texts);
    struct schema_import *list = xcalloc((size_t)imports->count + 1, sizeof *list);
    enum err e = ERR_NONE;

    for (int32_t i = 0; e == ERR_NONE && i < imports->count; i++) {
        buffer_init(&texts[i], SCHEMA_TEXT_BYTES_MAX);
        e = stored_text_get(imports->schemas[i], &texts[i], why);
        list[i] = (struct schema_import){imports->names[i], buffer_str(&texts[i])};
    }
    if (e == ERR_NONE)
        e = schema_parse(&(struct schema_source){format, text, list, imports->count}, out, why);
    for (int32_t i = 0; i < imports->count; i++)
        buffer_deinit(&texts[i]);
    free(list);
    free(texts);
    return e;
}
