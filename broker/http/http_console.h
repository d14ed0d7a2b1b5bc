/* broker/http/http_console.h -- serves the web console (broker/console/console.h) through libevent.
 *
 * Thread: the HTTP thread, or another one while that does not run.
 */
#ifndef FLUXMQ_BROKER_HTTP_CONSOLE_H
#define FLUXMQ_BROKER_HTTP_CONSOLE_H

#include "broker/console/console.h"
#include "broker/http/http_connections.h"

struct http_console;

struct http_console *http_console_new(struct event_base *base, struct http_connections *connections,
                                      const struct console_options *options);
/* options->cancel_fd must be readable. `h` may be NULL. */
void http_console_free(struct http_console *h);

/* Responds to a GET, a HEAD or a POST, now or later. */
void http_console_serve(struct http_console *h, struct evhttp_request *r, const char *path);

#endif
