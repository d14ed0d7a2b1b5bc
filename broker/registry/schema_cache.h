/* broker/registry/schema_cache.h -- the parsed schemas of a node.
 *
 * The image holds only compressed texts (SR2). This cache parses a schema when it is first needed,
 * and drops the least recently used ones when it is full.
 *
 * Thread: any. The cache has one lock, so a hot path keeps the reference that it got.
 */
#ifndef FLUXMQ_BROKER_SCHEMA_CACHE_H
#define FLUXMQ_BROKER_SCHEMA_CACHE_H

#include "broker/schemas/schema.h"
#include "protocol/base/env.h"
#include "raft-meta/image/schema_table.h"

#define SCHEMA_CACHE_BYTES ((size_t)64 << 20)

struct schema_cache;

struct schema_cache *schema_cache_new(struct env *env, size_t bytes_max);
void schema_cache_free(struct schema_cache *c);

/* Returns a reference, or NULL if the schema is not parsed yet. It is quick enough for a worker. */
struct schema *schema_cache_find(struct schema_cache *c, const struct stored_schema *s);
/* Returns a reference, and parses the schema with its references if necessary. That can take a
 * large part of a second, so it belongs on the pool. It fails for a schema that was imported
 * although it does not parse, and remembers that. */
MUST_USE enum err schema_cache_load(struct schema_cache *c, const struct schema_table *t,
                                    const struct stored_schema *s, struct schema **out,
                                    struct errmsg *why);
size_t schema_cache_bytes(struct schema_cache *c);

#endif
