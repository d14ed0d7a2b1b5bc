/* broker/http/http_scrapes.h -- responds to /metrics from a thread of its own.
 *
 * One scrape runs at a time. The requests that arrive meanwhile share the next one, so a response
 * never has values from before its request, and many clients cost no more than one.
 *
 * Thread: the HTTP thread, or another one while that does not run.
 */
#ifndef FLUXMQ_BROKER_HTTP_SCRAPES_H
#define FLUXMQ_BROKER_HTTP_SCRAPES_H

#include "broker/http/http_connections.h"

struct http_scrapes;
struct metrics;

struct http_scrapes *http_scrapes_new(struct event_base *base, struct http_connections *connections,
                                      struct metrics *metrics);
void http_scrapes_free(struct http_scrapes *s);
void http_scrapes_serve(struct http_scrapes *s, struct evhttp_request *r);

#endif
