/* broker/client/registry_client.h -- calls of the schema registry's REST API, over Kafka's
 * protocol.
 *
 * A call travels in a tagged field of DescribeCluster (OWN_TAG_REGISTRY). So it has the
 * connection's principal, and it works on a node without `schema.registry.listener`.
 *
 * Thread:    one. Calls block.
 * Ownership: a reply, and all that is read from it, lies in the arena of the call.
 */
#ifndef FLUXMQ_BROKER_CLIENT_REGISTRY_CLIENT_H
#define FLUXMQ_BROKER_CLIENT_REGISTRY_CLIENT_H

#include "broker/client/admin.h"
#include "broker/schemas/json_node.h"

/* The compatibility levels and the modes, as lists for words_have(). */
#define REGISTRY_LEVELS                                                                            \
    "BACKWARD BACKWARD_TRANSITIVE FORWARD FORWARD_TRANSITIVE FULL FULL_TRANSITIVE NONE"
#define REGISTRY_MODES "READWRITE READONLY READONLY_OVERRIDE IMPORT"

struct registry_request {
    const char *method; /* "GET", "POST", "PUT" or "DELETE" */
    struct str target;  /* the path and the query, percent-encoded */
    struct str body;    /* may be null or zeroed */
};

struct registry_reply {
    int status;
    struct str body;
    /* Only registry_client_ask() sets these. */
    const struct json_node *json;
    int32_t error_code; /* such as 40401; 0 after a success */
};

/* A way to reach a registry. `call` succeeds if there is a reply, whatever its status.
 *
 * Errors: ERR_CLOSED if no response came, and a single connection is then of no use any more;
 * ERR_UNSUPPORTED_VERSION if the node has no registry. */
struct registry_client {
    enum err (*call)(void *ctx, const struct registry_request *q, struct arena *a,
                     struct registry_reply *out, struct errmsg *why);
    void *ctx;
};

struct registry_client registry_client_of_connection(struct connection *c);
/* It goes to any node, and repeats a call as admin_ask() does. */
struct registry_client registry_client_of_admin(struct admin *a);

/* For a caller that sends DescribeCluster itself. The first returns false if the arena is full. */
MUST_USE bool registry_client_wrap(const struct registry_request *q, struct arena *a,
                                   struct describe_cluster_request *out);
MUST_USE enum err registry_client_unwrap(const struct describe_cluster_response *r, struct arena *a,
                                         struct registry_reply *out, struct errmsg *why);

/* Makes the call, and parses the reply. It succeeds only with status 200.
 *
 * Errors: those of `call`, and then `out->status` is 0; ERR_NOT_FOUND for status 404;
 * ERR_INVALID_REQUEST for any other status; ERR_MALFORMED if the reply is not JSON. For an error
 * status, `why` is the registry's message. */
MUST_USE enum err registry_client_ask(const struct registry_client *c,
                                      const struct registry_request *q, struct arena *a,
                                      struct registry_reply *out, struct errmsg *why);

/* Percent-encodes a subject for a path or a query. The result is null if the arena is full. */
struct str registry_client_escape(struct arena *a, struct str text);

#endif
