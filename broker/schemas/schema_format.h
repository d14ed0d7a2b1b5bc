/* broker/schemas/schema_format.h -- what each format implements for schema.h.
 *
 * schema.c has checked the sizes of the source before it calls parse(), and has removed byte-order
 * marks. It calls compare() only with two schemas of that format.
 */
#ifndef FLUXMQ_BROKER_SCHEMA_FORMAT_H
#define FLUXMQ_BROKER_SCHEMA_FORMAT_H

#include "broker/schemas/schema.h"

/* The first member of each format's own struct. parse() sets `bytes` and `flaw`, and schema.c the
 * rest. */
struct schema {
    enum schema_format format;
    int references; /* changed atomically */
    size_t bytes;
    const char *flaw;
};

struct schema_format_ops {
    enum err (*parse)(const struct schema_source *source, struct schema **out, struct errmsg *why);
    void (*free)(struct schema *s);
    void (*print)(const struct schema *s, enum schema_form form, struct buffer *out);
    enum err (*compare)(const struct schema_comparison *c, struct schema_findings *out);
    enum err (*validate)(const struct schema *s, struct bytes payload, struct errmsg *why);
    enum err (*decode)(const struct schema *s, struct bytes payload, struct buffer *out,
                       struct errmsg *why);
    enum err (*encode)(const struct schema *s, struct str message, struct str json,
                       struct buffer *out, struct errmsg *why);
    bool (*record_name)(const struct schema *s, struct bytes payload, struct buffer *out);
};

extern const struct schema_format_ops avro_ops, protobuf_ops, json_schema_ops;

/* `type` must be a constant. */
void schema_findings_error(struct schema_findings *f, const char *type, const char *fmt, ...)
    PRINTF(3, 4);
void schema_findings_warning(struct schema_findings *f, const char *type, const char *fmt, ...)
    PRINTF(3, 4);

#endif
