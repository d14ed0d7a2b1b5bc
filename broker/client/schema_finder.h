/* broker/client/schema_finder.h -- finds the parsed schema that a record's frame names.
 *
 * It keeps the most recently used schemas, up to a number of bytes. It also remembers a failure for
 * SCHEMA_FINDER_MISS_MS, so that a run of records with one unknown id costs one call.
 *
 * The registry authorizes a lookup, and the finder does not. So one finder must serve only one
 * principal.
 *
 * Thread: one at a time. Calls block.
 */
#ifndef FLUXMQ_BROKER_CLIENT_SCHEMA_FINDER_H
#define FLUXMQ_BROKER_CLIENT_SCHEMA_FINDER_H

#include "broker/client/registry_client.h"
#include "broker/schemas/schema.h"
#include "broker/schemas/schema_frame.h"

#define SCHEMA_FINDER_MISS_MS 5000

struct schema_finder;

struct found_schema {
    struct schema *schema; /* borrowed until the finder's next call */
    int32_t id;            /* -1 if the frame has a GUID and the registry names no id */
};

/* The last schema that was found stays, even if it alone exceeds `bytes_max`. */
struct schema_finder *schema_finder_new(size_t bytes_max);
void schema_finder_free(struct schema_finder *f); /* `f` may be NULL */

struct schema_wanted {
    /* It may start with a context, as in ":.staging:orders". Otherwise the subject TOPIC-key or
     * TOPIC-value chooses the context of an id. */
    struct str topic;
    bool is_key;
    const struct schema_frame *frame;
    int64_t now_ms; /* monotonic */
};

/* `why` is a sentence to show beside the record's bytes. If `c` is NULL and a call would be needed,
 * it returns ERR_AGAIN. It has the errors of registry_schema_parse() too. Of these, ERR_CLOSED is
 * never remembered. */
MUST_USE enum err schema_finder_find(struct schema_finder *f, const struct registry_client *c,
                                     const struct schema_wanted *wanted, struct found_schema *out,
                                     struct errmsg *why);

#endif
