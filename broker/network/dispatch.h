/* broker/network/dispatch.h -- from a frame to a request to its handler, and which APIs there are.
 *
 * An API is advertised if and only if a handler for it stands in handlers/api_table.c: what
 * does not work is not offered.
 */
#ifndef FLUXMQ_BROKER_DISPATCH_H
#define FLUXMQ_BROKER_DISPATCH_H

#include "broker/network/request.h"
#include "raft-meta/image/acl.h"

/* The right that an API needs (authorize.h). */
struct api_rule {
    enum {
        RULE_MISSING, /* the node does not start */
        RULE_OPEN,    /* every client may use the API */
        RULE_WHOLE,   /* dispatch checks one resource, and refuses the request as a whole */
        RULE_EACH,    /* the handler checks each resource that the request names */
    } scope;
    enum acl_operation operation;
    enum acl_resource resource;
    size_t name_offset; /* for RULE_WHOLE: of the resource's name in the request's struct */
};

struct api_row {
    handler_fn *handler; /* NULL: the API is not implemented */
    struct api_rule rule;
};

/* The rows are indexed by API key. */
struct api_table {
    const struct api_row *rows;
    size_t count;
    /* If the audit log is on, it is called for each request when its handler has ended it. */
    void (*audit)(const struct request *r);
};

/* Stops the process if a handler has no valid rule. */
void dispatch_check_table(const struct api_table *t);

/* Why a connection is closed. The log has one line for each host, `kind` and `api`. */
struct refusal {
    const char *kind;
    const struct api_desc *api; /* NULL: not known */
    struct errmsg text;
};

/* Fills `why` with the reason and the request that it is about. */
void dispatch_explain(struct refusal *why, const char *reason, const struct api_desc *api,
                      int16_t version, struct str client_id);

/* A request from a whole frame (whose reference it takes), still undecoded: queued requests keep
 * no more than their bytes. NULL with a reason when it can neither be served nor answered. */
struct request *dispatch_parse(struct conn *c, struct worker *w,
                               const struct listener_config *listener, struct iobuf *frame,
                               struct refusal *why);
/* Decodes the body and calls the handler. */
void dispatch_start(struct request *r);
/* The last step of dispatch_start(): authorizes the request and calls its handler. */
void dispatch_serve(struct request *r);

/* Whether the API works here, and from which version on it is advertised (Produce: 0, although 0
 * to 2 are refused; KAFKA-18659). */
bool dispatch_has(const struct worker *w, const struct api_desc *api);
int16_t dispatch_version_min(const struct api_desc *api);

/* The connection has gone or the answer was taken: frees the request, or, when its handler has
 * not ended it yet, leaves it to end as an orphan, whose time is over if it is parked and still
 * holds its receive buffer. */
void request_detach(struct request *r);
/* If the request is parked, its deadline is now. */
void request_expire(struct request *r);
bool request_is_produce(const struct request *r);

#endif
