/* broker/client/connection.h -- a command's connection to a node: Kafka's protocol, one request at
 * a time.
 *
 * Thread: one. Calls wait, but never longer than CLIENT_CONNECT_MS and CLIENT_ANSWER_MS.
 */
#ifndef FLUXMQ_BROKER_CLIENT_CONNECTION_H
#define FLUXMQ_BROKER_CLIENT_CONNECTION_H

#include "broker/client/security.h"
#include "protocol/base/arena.h"
#include "protocol/wire/api.h"

#define CLIENT_CONNECT_MS      2000
#define CLIENT_ANSWER_MS       10000
#define CLIENT_ANSWER_SIZE_MAX ((size_t)256 << 20)

struct node_address {
    char host[256];
    int port;
};

#define NODE_ADDRESSES_MAX 256
struct node_addresses {
    struct node_address v[NODE_ADDRESSES_MAX]; /* each once */
    int n;
};
/* "HOST", "HOST:PORT" or "[::1]:PORT"; false: it is none of these. */
bool node_addresses_add(struct node_addresses *l, struct str text);
/* Reads a list as Kafka's clients read bootstrap.servers. After a failure, `wrong` is the entry. */
MUST_USE bool node_addresses_add_list(struct node_addresses *l, struct str list, struct str *wrong);

/* Why a connection could not be opened, or a request got no response. Callers decide by this, and
 * never by the words of the message. */
enum client_failure {
    CLIENT_FAILED,        /* for a cause that no caller treats specially */
    CLIENT_REFUSED,       /* nothing listens at the address */
    CLIENT_NOT_SERVING,   /* the address accepts connections, but does not respond to ApiVersions */
    CLIENT_CLOSED,        /* the node closed or reset the connection */
    CLIENT_NEEDS_SASL,    /* it did so at the first request of a client that has no login */
    CLIENT_TIMED_OUT,     /* or the wait was cancelled */
    CLIENT_LOGIN_REFUSED, /* the node does not accept the password or the token */
    CLIENT_TOO_LARGE,     /* the response exceeds CLIENT_ANSWER_SIZE_MAX or the arena */
    CLIENT_UNENCODABLE,   /* the request does not fit the version that the node has */
};

struct connection;

struct connection_opening {
    struct node_address address;
    struct connection *client; /* the result; NULL: `failure` and `why` give the cause */
    enum client_failure failure;
    struct errmsg why;
    int64_t took_ms; /* with a client: from the end of all connects until its node responded */
    bool may_repeat; /* only for connections_open(): the node closed a SCRAM login */
};
/* Opens at most NODE_ADDRESSES_MAX clients. It connects to all addresses together, and then
 * waits for all responses together: `answer_ms` in total, and at most `grace_ms` after the
 * first node has responded. */
void connections_open(const struct client_security *security, struct connection_opening *v,
                      int count, int grace_ms, int answer_ms);
/* Replaces CLIENT_ANSWER_MS for the later requests of this client. */
void connection_set_timeout(struct connection *c, int answer_ms);
void connection_close(struct connection *c); /* NULL is allowed */
bool connection_has(const struct connection *c, int16_t api_key);
/* The version that a request would be sent in, or -1. */
int connection_version(const struct connection *c, int16_t api_key);
/* Newer versions than this one are of no use to the caller. */
void connection_limit(struct connection *c, int16_t api_key, int16_t version);
/* Sends a request in the newest version that both know, and returns the answer, which lives in the
 * arena; NULL: the connection is of no use any more, and `why` says what happened. */
void *connection_ask(struct connection *c, int16_t api_key, const void *request, struct arena *a,
                     struct errmsg *why);
/* After connection_ask() has returned NULL. */
enum client_failure connection_failure(const struct connection *c);

#endif
