/* broker/lab/feed_schema.h -- the schema of an input topic's values, from --input-schema.
 *
 * Thread: one at a time. Calls block.
 */
#ifndef FLUXMQ_BROKER_LAB_FEED_SCHEMA_H
#define FLUXMQ_BROKER_LAB_FEED_SCHEMA_H

#include "broker/client/admin.h"
#include "broker/schemas/schema.h"

struct feed_schema {
    struct schema *parsed; /* NULL: the topic has none */
    struct str text;
    int32_t id; /* 0 until it is registered */
};

/* The file's extension gives the format. The text lies in `arena`. The caller unrefs `parsed`. */
MUST_USE bool feed_schema_read(struct feed_schema *s, const char *path, struct arena *arena,
                               struct errmsg *why);
/* Registers it under TOPIC-value, and records a failure in `a`. */
MUST_USE bool feed_schema_register(struct feed_schema *s, struct admin *a, const char *topic);

#endif
