/* broker/registry/registry.h -- Confluent's REST API for schemas, without sockets.
 *
 * Every node has a registry. The listener of `schema.registry.listener`, the tagged field that
 * `fluxmq schema` and the console use, and the simulator all give it the same calls. The caller has
 * authenticated the client. The registry authorizes, and writes the audit log.
 * docs/internals/schema-registry.md has the design and the invariants.
 *
 * Thread: any. The registry keeps its state on the meta thread, and runs the routes on the pool.
 */
#ifndef FLUXMQ_BROKER_REGISTRY_H
#define FLUXMQ_BROKER_REGISTRY_H

#include "broker/context/node_context.h"
#include "broker/security/principal.h"
#include "protocol/base/buffer.h"

/* A schema of 1 MiB grows when it is escaped for JSON. */
#define REGISTRY_BODY_BYTES_MAX     (3 << 20)
#define REGISTRY_TARGET_BYTES_MAX   8192
#define REGISTRY_RESPONSE_BYTES_MAX (64 << 20)
#define REGISTRY_CONTENT_TYPE       "application/vnd.schemaregistry.v1+json"

struct authorizer;
struct mirror_image;
struct registry;

enum registry_method { REGISTRY_GET, REGISTRY_POST, REGISTRY_PUT, REGISTRY_DELETE };

/* The caller owns the call, and all that it points to, until done() runs. */
struct registry_call {
    enum registry_method method;
    struct str target; /* the path and the query, still percent-encoded */
    struct str body;
    const struct principal *principal;
    const char *listener; /* for the audit log */
    bool is_relayed;      /* it came over Kafka's protocol, from a command or the console */
    bool is_from_link;    /* it needs no rights, and every subject is in IMPORT mode for it */
    /* Runs once, on the meta thread, so it must only pass the call on. If the registry has ended,
     * it runs inside registry_submit(). */
    void (*done)(struct registry_call *c);

    /* The result. The registry initializes `response`, and the caller ends it with
     * buffer_deinit(). An error is {"error_code":N,"message":"..."}. */
    int status;
    struct buffer response;
};

/* `authorizer` is NULL if the node has none. */
struct registry *registry_new(struct node *n, const struct authorizer *authorizer);
/* Answers new calls with 503, and posts `over` to the meta thread when no call is left. Call it on
 * the meta thread. */
void registry_end(struct registry *r, struct message *over);
void registry_free(struct registry *r);

/* Answers the call on this thread if that takes only microseconds and no barrier, as for a small
 * schema by its id. Otherwise it returns false, and the call must be submitted. It never calls
 * done(). */
bool registry_answer_at_once(struct registry *r, struct registry_call *c);
void registry_submit(struct registry *r, struct registry_call *c);
/* Answers a GET on this thread from `i`, which may be behind the quorum. It may take long, so it is
 * not for a worker. It never calls done(). */
void registry_read(struct registry *r, const struct image *i, struct registry_call *c);

/* The mirror after which the subject with this key is named, if its link copies schemas, or NULL.
 */
const struct mirror_image *registry_mirror_of(const struct image *i, struct str subject);

/* Sets the result to an error that the caller has found, such as a wrong password. */
void registry_call_refuse(struct registry_call *c, int status, int error_code, const char *message);

#endif
