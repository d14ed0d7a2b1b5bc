/* broker/network/authenticator.h -- what a connection of a SASL listener may send, and when.
 *
 * handlers/cluster/sasl.c runs the exchange and moves the authenticator through its states.
 *
 * Rules
 *  AN1  Until its first authentication has succeeded, a connection may send only ApiVersions and
 *       SASL frames. They are read one at a time, and their number and size are bounded.
 *  AN2  A connection that has not authenticated in sasl.authentication.timeout.ms is closed. So is
 *       one that has not finished a re-authentication in that time.
 *  AN3  The large frames of a worker's unauthenticated connections share a budget. If it is used
 *       up, the connection that has held its part the longest is closed. So these connections
 *       cannot take the memory that the requests of authenticated clients need.
 *  AN4  After its session has expired, a connection may only authenticate again (KIP-368).
 *  AN5  A failure is counted, audited and logged once. The connection is closed after
 *       connection.failed.authentication.delay.ms, and nothing that follows the failure is served.
 *
 * Thread: the connection's worker.
 */
#ifndef FLUXMQ_BROKER_AUTHENTICATOR_H
#define FLUXMQ_BROKER_AUTHENTICATOR_H

#include "broker/network/request.h"
#include "broker/security/sasl_server.h"

#define AUTHENTICATOR_FRAMES_MAX 10
#define AUTHENTICATOR_SMALL_BYTES_MAX                                                              \
    1024 /* a frame up to this size needs no part of the budget                                    \
          */
#define AUTHENTICATOR_BUDGET_BYTES ((int64_t)16 << 20)

enum authenticator_state {
    AUTHENTICATOR_HANDSHAKE, /* it waits for ApiVersions or SaslHandshake */
    AUTHENTICATOR_EXCHANGE,  /* it waits for the mechanism's next message */
    AUTHENTICATOR_OPEN,
    AUTHENTICATOR_FAILED,
};

struct authenticator {
    struct conn *conn;
    struct worker *worker;
    const struct listener_config *listener;
    enum authenticator_state state;
    enum sasl_mechanism mechanism; /* from the first handshake on */
    struct sasl_server *exchange;  /* from a handshake until the success */
    bool has_authenticated;        /* so a further exchange is a re-authentication */
    bool has_bare_tokens;          /* after SaslHandshake 0, messages have no request header */
    bool has_reported;
    int frame_count;
    int64_t reserved_bytes;
    struct list_node reserved_node; /* in worker->unauthenticated while reserved_bytes > 0 */
    uint64_t expires_ns;            /* 0: never */
    struct loop_timer deadline;
};

/* Returns NULL if the listener does not ask for SASL. */
struct authenticator *authenticator_new(struct conn *c, struct worker *w,
                                        const struct listener_config *listener);
/* `a` may be NULL. */
void authenticator_free(struct authenticator *a);

/* Its connection has moved to `w`, in the state AUTHENTICATOR_OPEN. */
void authenticator_move(struct authenticator *a, struct worker *w);

/* Whether AN1 applies. `a` may be NULL. */
static inline bool authenticator_is_pending(const struct authenticator *a)
{
    return a != NULL && !a->has_authenticated;
}

/* ---- for conn.c ---- */

/* While AN1 applies: a frame of `length` bytes begins. Returns false, after reporting it, if the
 * connection must not be read any further. It may close other connections (AN3). */
MUST_USE bool authenticator_begin_frame(struct authenticator *a, size_t length);
/* Whether the next frame is a bare token, which authenticator_token_frame() must receive. */
bool authenticator_expects_token(const struct authenticator *a);
/* A receive buffer that starts with *have bytes which make a SaslAuthenticate of the token. */
struct iobuf *authenticator_token_frame(struct authenticator *a, size_t length, size_t *have);
/* While AN1 applies: takes over a whole frame, and returns the frame to parse. If it is a Kerberos
 * ticket in place of SaslHandshake, an exchange of bare tokens begins. */
struct iobuf *authenticator_end_frame(struct authenticator *a, struct iobuf *frame);
/* Counts and audits a failure that the caller logs. Returns false if one was recorded before. */
bool authenticator_record(struct authenticator *a, const struct request *r, const char *cause);
/* Returns false if the request may not start. The authenticator then ends it. */
MUST_USE bool authenticator_admit(struct authenticator *a, struct request *r);

/* ---- for the handlers ---- */

/* Counts, audits and logs a failure, unless that was done before. `cause` is a constant. `r` is the
 * request at which it failed, or NULL. */
void authenticator_report(struct authenticator *a, const struct request *r, const char *cause);
/* Reports the failure. After the delay it sends r->response, if there is one, and closes. */
void authenticator_fail(struct authenticator *a, struct request *r, const char *cause);
/* After an accepted SaslHandshake. */
void authenticator_begin_exchange(struct authenticator *a, enum sasl_mechanism mechanism,
                                  bool has_bare_tokens);
/* Gives the connection its principal. `session_ms` is 0 if the session never expires. */
void authenticator_succeed(struct authenticator *a, struct str user, int64_t session_ms,
                           bool can_reauthenticate);

#endif
