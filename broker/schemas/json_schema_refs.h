/* broker/schemas/json_schema_refs.h -- the documents of a JSON schema, and what a `$ref` names in
 * them. A URI is only a name here: nothing is ever fetched (SR6).
 *
 * Thread: one at a time. Ownership: the trees and the resources lie in the arena, and outlive this.
 */
#ifndef FLUXMQ_BROKER_JSON_SCHEMA_REFS_H
#define FLUXMQ_BROKER_JSON_SCHEMA_REFS_H

#include "broker/schemas/json_schema.h"
#include "protocol/base/hmap.h"

struct json_document {
    struct str name; /* empty for the root */
    const struct json_node *json;
};

struct json_refs {
    struct arena *arena;
    struct arena scratch; /* for the entries of the maps */
    struct hmap by_uri, by_json, anchors;
    struct json_document *documents; /* the root is the first */
    int32_t document_count;
    int64_t uri_bytes; /* of all URIs that were joined */
    enum err error;    /* the first one */
    struct errmsg *why;
};

struct json_target {
    const struct json_node *json;
    const struct json_resource *resource;
};

void json_refs_init(struct json_refs *r, struct arena *a, struct errmsg *why);
void json_refs_deinit(struct json_refs *r);

/* Parses the imports, sorts the members of all documents, and finds their ids and anchors. */
MUST_USE bool json_refs_load(struct json_refs *r, const struct json_node *root,
                             const struct schema_source *source);
/* The resource that `json` starts, or otherwise `outer`. */
const struct json_resource *json_refs_resource(const struct json_refs *r,
                                               const struct json_node *json,
                                               const struct json_resource *outer);
/* `ref` is the string of a reference that stands in the resource `from`. */
MUST_USE bool json_refs_resolve(struct json_refs *r, const struct json_resource *from,
                                const struct json_node *ref, struct json_target *out);

/* Records an error, whose message starts with the place of `at`. Returns false. */
bool json_refs_fail(struct json_refs *r, enum err error, const struct json_node *at,
                    const char *fmt, ...) PRINTF(4, 5);
/* Returns zeroed memory, or records an error and returns NULL. */
void *json_refs_alloc(struct json_refs *r, struct arena *a, int32_t count, size_t size);

#endif
