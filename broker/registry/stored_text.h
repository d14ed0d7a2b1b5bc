/* broker/registry/stored_text.h -- between a schema's text and its compressed form in the table.
 *
 * Thread: any; no state and no I/O.
 */
#ifndef FLUXMQ_BROKER_STORED_TEXT_H
#define FLUXMQ_BROKER_STORED_TEXT_H

#include "broker/schemas/schema.h"
#include "protocol/base/arena.h"
#include "raft-meta/image/schema_table.h"

/* Sets the text, the hash and the GUID of `s`, whose other fields must be set. Returns false if the
 * arena is full. */
MUST_USE bool stored_text_set(struct stored_schema *s, struct str text, struct arena *a);
/* Replaces the content of `out`, which must have room for SCHEMA_TEXT_BYTES_MAX. It fails only if
 * a faulty proposer has stored a damaged text. */
MUST_USE enum err stored_text_get(const struct stored_schema *s, struct buffer *out,
                                  struct errmsg *why);

/* The direct and indirect references of a schema, each after those that it needs. */
struct stored_imports {
    int32_t count;
    int64_t text_bytes;
    struct str names[SCHEMA_IMPORTS_MAX];
    const struct stored_schema *schemas[SCHEMA_IMPORTS_MAX];
};

/* Only the context, the format and the references of `s` are read. Errors: ERR_NOT_FOUND,
 * ERR_MALFORMED (a reference has another format), ERR_TOO_LARGE. */
MUST_USE enum err stored_imports_find(const struct schema_table *t, const struct stored_schema *s,
                                      struct stored_imports *out, struct errmsg *why);
/* Parses `text` with these imports. Errors: those of schema_parse(). */
MUST_USE enum err stored_imports_parse(const struct stored_imports *imports,
                                       enum schema_format format, struct str text,
                                       struct schema **out, struct errmsg *why);

#endif
