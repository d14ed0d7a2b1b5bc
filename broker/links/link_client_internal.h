/* broker/links/link_client_internal.h -- what the files of a link's client share.
 *
 * link_client.c routes calls and knows the addresses. link_client_channel.c runs one connection.
 * link_client_helper.c does all that may block, on a thread that only a client with a file has: it
 * reads the file, fetches OAuth tokens, derives SCRAM keys and runs TLS handshakes. On the pool,
 * a dead OAuth provider would hold threads that local topics need.
 */
#ifndef FLUXMQ_BROKER_LINKS_LINK_CLIENT_INTERNAL_H
#define FLUXMQ_BROKER_LINKS_LINK_CLIENT_INTERNAL_H

#include "broker/links/link_frames.h"
#include "broker/links/link_response.h"
#include "broker/links/link_source.h"

struct link_channel;
struct sasl_client;
struct tls_handshakes;

struct link_client {
    struct node *node;
    struct loop *loop;
    bool is_local;
    char *addresses, *file, *cluster_id; /* of the link; each may be empty */
    struct link_source *source;          /* NULL: local, or the file has not been read yet */
    uint64_t source_read_ns;
    struct link_brokers brokers;
    struct link_frames *frames;
    struct list channels;
    int channel_count;
    void (*on_closed)(void *ctx, int32_t broker, int channel); /* may be NULL */
    void *on_closed_ctx;
    uint64_t breaks; /* connections that have ended after they had served a call */

    struct list finished; /* calls whose done() is due */
    struct message deliver;
    bool deliver_is_posted;
    struct message *over; /* not NULL: it is ending */

    struct loop *helper; /* NULL: it has not been needed yet */
    struct tls_handshakes *handshakes;
    struct message drain;
    bool is_reading;
    atomic_bool cancelled;
};

/* ---- link_client.c ---- */

struct link_address {
    struct node_address dialed;
    char name[256]; /* the host that the certificate and the Kerberos principal must name */
};

/* Gives the address with the number `turn`, modulo their count, and returns that count. */
int link_client_address(struct link_client *c, int32_t broker, unsigned turn,
                        struct link_address *out);
/* Queues the call's done(). `why` may be NULL. */
void link_client_finish(struct link_client *c, struct link_call *call, enum link_failure failure,
                        const struct errmsg *why);
/* Takes over `s`, and lets the channels that wait for it go on. */
void link_client_take_source(struct link_client *c, struct link_source *s);
/* The helper thread has ended. */
void link_client_on_helper_ended(struct link_client *c);

/* ---- link_client_channel.c ---- */

/* Puts the call on its channel, which is created if necessary. */
void link_channels_ask(struct link_client *c, struct link_call *call);
void link_channels_on_source(struct link_client *c);
/* Fails all calls and frees all channels. */
void link_channels_free(struct link_client *c, enum link_failure failure, const char *why);

/* ---- link_client_helper.c ---- */

/* One SASL authentication. Each step runs on the helper thread. */
struct link_login {
    struct link_client *client;
    struct link_source *source;
    void (*on_step)(void *ctx); /* NULL: the channel has dropped the login */
    void *ctx;
    bool is_away;
    /* The result of a step: a failure, or else the end, or else the next request. */
    struct errmsg failure;
    bool is_done;
    int64_t session_ms;
    struct ioqueue request;

    struct message errand;
    struct sasl_client *sasl;
    char *host, *token;
    uint8_t *response;
    size_t response_size;
};

/* Calls link_client_take_source() later, or at once if the thread cannot be started. */
void link_helper_read_file(struct link_client *c);
/* Calls link_client_on_helper_ended() later. All channels must have been freed. */
void link_helper_end(struct link_client *c);

/* Begins the first step. */
struct link_login *link_login_new(struct link_client *c, struct link_source *source,
                                  const char *host, void (*on_step)(void *ctx), void *ctx);
/* Begins the next step, and takes over `response`. */
void link_login_step(struct link_login *l, uint8_t *response, size_t size);
/* `l` may be NULL, and a step may be running. */
void link_login_drop(struct link_login *l);

#endif
