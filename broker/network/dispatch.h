/* broker/network/dispatch.h -- from a frame to a request to its handler, and which APIs there are.
 *
 * An API is advertised if and only if a handler for it stands in handlers/api_table.c: what
 * does not work is not offered.
 */
#ifndef FLUXMQ_BROKER_DISPATCH_H
#define FLUXMQ_BROKER_DISPATCH_H

#include "broker/network/request.h"

/* The handlers, indexed by API key. A NULL entry is an API that is not implemented. */
struct api_table {
    handler_fn *const *handlers;
    size_t count;
};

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
