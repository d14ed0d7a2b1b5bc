/* broker/client/registry_copy.h -- the contents of a schema registry, read through its REST API.
 *
 * It walks the subjects and their versions, because not every registry has GET /schemas. A registry
 * may lack contexts and modes. Every reply is untrusted input.
 *
 * Thread:    one. Calls block.
 * Ownership: a copy owns all that it points to.
 */
#ifndef FLUXMQ_BROKER_CLIENT_REGISTRY_COPY_H
#define FLUXMQ_BROKER_CLIENT_REGISTRY_COPY_H

#include "broker/client/registry_schema.h"

#define REGISTRY_COPY_BYTES_MAX    ((size_t)1 << 30)
#define REGISTRY_COPY_ITEMS_MAX    1000000 /* of subjects, and again of versions */
#define REGISTRY_COPY_DIGEST_BYTES 32

struct copied_version {
    struct registry_schema schema; /* without its two JSON trees */
    struct str metadata, rule_set; /* JSON; null: none */
    /* Of the type, text, references, metadata and rule set. It is the same in every context. */
    uint8_t digest[REGISTRY_COPY_DIGEST_BYTES];
};

/* A subject, a context (":.name:") or the whole registry (an empty name). */
struct copied_scope {
    struct str name;
    /* Its own settings; each may be null. */
    struct str level, mode;
    struct str config;      /* the other members of its config, as a sorted JSON object */
    struct str unknown_key; /* of a member that fluxmq does not have, and that is left out */
};

struct registry_copy {
    struct arena arena;
    struct copied_scope *scopes;     /* by name, so a context precedes its subjects */
    struct copied_version *versions; /* by subject and version */
    int32_t scope_count, version_count;
};

/* If `other` is not NULL, it reads the settings of exactly those scopes. The copy must be ended
 * even after a failure. It has the errors of registry_client_ask(), and ERR_TOO_LARGE at a limit.
 */
MUST_USE enum err registry_copy_read(const struct registry_client *c,
                                     const struct registry_copy *other, struct registry_copy *out,
                                     struct errmsg *why);
void registry_copy_deinit(struct registry_copy *c); /* it may be zeroed */

bool copied_scope_is_subject(const struct copied_scope *s);
/* These return NULL if there is none. */
const struct copied_scope *registry_copy_scope(const struct registry_copy *c, struct str name);
const struct copied_version *registry_copy_version(const struct registry_copy *c,
                                                   struct str subject, int32_t version);

#endif
