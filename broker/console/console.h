/* broker/console/console.h -- the web console: its files and its API, without the HTTP server.
 *
 * The console reads the cluster as a Kafka client, with the login of the person at the browser. The
 * brokers therefore authenticate, authorize and audit each of its requests. From the node's own
 * memory, a browser gets only the age of the metadata and the ids of unreachable brokers.
 *
 * Invariants
 *  CS1  If the console's listener has SASL, no request reaches a broker without the login of a
 *       session. The exception is the ApiVersions of a probe, which precedes any login.
 *  CS2  Only the APIs of console_relay.c, a consumer's Fetch, GET calls of the schema registry,
 *       descriptions of links and of tiered partitions, and reads of events are sent. None of them
 *       changes anything.
 *  CS3  A request whose Host header is not a name of this node gets neither a file nor data.
 *  CS4  Sessions, connections, pending calls and response sizes are bounded
 *       (docs/reference/limits.md).
 *  CS5  A call does not wait for a broker that is known to be unreachable, nor for a group or a
 *       transaction on a node without a quorum. /api/view never waits behind other calls.
 *
 * Thread: the HTTP thread, which owns all state. Between console_begin() and console_finish(), a
 * call belongs to the thread that runs it. Only the probe's results have a lock.
 */
#ifndef FLUXMQ_BROKER_CONSOLE_H
#define FLUXMQ_BROKER_CONSOLE_H

#include "broker/context/node_context.h"

struct authorizer;
struct console;
struct console_call;
struct console_probe;

struct console_options {
    struct node *node;
    const struct authorizer *authorizer; /* NULL: none */
    bool is_loopback;                    /* the HTTP listener is bound to a loopback address */
    int cancel_fd;                       /* once it is readable, running calls end */
    struct console_probe *probe;         /* console_new() sets it in its own copy */
};

/* A header that is missing is NULL. */
struct console_request {
    bool is_post;
    const char *path, *host, *authorization, *content_type, *fetch_site;
    const char *peer; /* the client's IP address */
    struct str body;
};

struct console_response {
    int status;
    const char *content_type;
    const char *body;
    size_t size;
    char *to_free; /* the body if the receiver must free it, or NULL if the body is a constant */
};

/* Every response of the console has these headers. A NULL name ends the list. */
extern const char *const console_headers[][2];

bool console_owns_path(const char *path);

struct console *console_new(const struct console_options *o);
/* Every call must have been finished. `c` may be NULL. */
void console_free(struct console *c);

/* Either fills `out` and returns NULL, or returns a call. The caller runs the call on a thread that
 * may block, and then finishes it. */
struct console_call *console_begin(struct console *c, const struct console_request *r,
                                   struct console_response *out);
/* Logins need no session, so they must not share threads with other calls. */
bool console_call_is_login(const struct console_call *call);
/* Call it after console_begin(). If a round of probes is due, it returns a call for which no
 * request waits. */
struct console_call *console_begin_probe(struct console *c);
/* These calls must all run on one thread, which runs no others. */
bool console_call_is_probe(const struct console_call *call);
void console_call_run(struct console_call *call);
/* Frees the call, which need not have run. */
void console_finish(struct console *c, struct console_call *call, struct console_response *out);

/* Ends old sessions and connections. Returns false if none is left. */
bool console_expire(struct console *c);

#endif
