/* broker/http/http_registry_request.h -- what the schema registry reads from the head of a request.
 *
 * Invariant: a web page cannot change the registry, although the browser may reach it and may have
 * a login for it. Browsers send an Origin with every write, and other clients send none.
 *
 * Thread: the listener's.
 */
#ifndef FLUXMQ_BROKER_HTTP_REGISTRY_REQUEST_H
#define FLUXMQ_BROKER_HTTP_REGISTRY_REQUEST_H

#include "broker/registry/registry.h"

struct evhttp_request;

struct http_refusal {
    int status;          /* 0: the request may go on */
    int code;            /* the API's error_code; 0: the status */
    const char *message; /* a constant */
    bool closes;         /* it is not clear where the next request begins */
};

/* If `loopback` is not NULL, the Host header must name the node of that configuration. */
struct http_refusal http_registry_check(struct evhttp_request *r, const struct config *loopback);

/* These two are for a request that has passed the check. The target is borrowed from it. */
enum registry_method http_registry_method(const struct evhttp_request *r);
struct str http_registry_target(const struct evhttp_request *r);

/* The Content-Type of the response: the best JSON type that Accept names, or else the API's own. */
const char *http_registry_response_type(struct evhttp_request *r);

#endif
