#include "broker/network/authenticator.h"

#include <stdio.h>
#include <stdlib.h>

#include "broker/network/conn.h"
#include "broker/network/worker.h"
#include "broker/security/audit.h"
#include "broker/security/kerberos_acceptor.h"
#include "broker/security/sasl_service.h"
#include "protocol/base/utf8.h"
#include "protocol/wire/frame.h"

#define LOGGED_TEXT_BYTES_MAX 100
/* A request header without a client id, and the length of the token. */
#define TOKEN_HEADER_BYTES (REQUEST_HEADER_MIN + 2 + 4)
/* The first byte of a GSSAPI exchange (RFC 2743, 3.1). No API key starts with it. */
#define GSSAPI_INITIAL_TAG 0x60

static void count(const struct authenticator *a, enum sasl_event event)
{
    sasl_listener_count(sasl_service_listener(a->worker->node, a->listener), event);
}

/* ---- failures (AN5) ---- */

/* A name that is not a user's is left out, because it may be a password in the wrong field. */
static struct str claimed_user(const struct authenticator *a)
{
    return a->exchange != NULL && a->exchange->user_exists ? a->exchange->user : STR_EMPTY;
}

static const char *with_detail(const struct authenticator *a, const char *cause, struct errmsg *out)
{
    const struct kerberos_exchange *x = a->exchange != NULL ? a->exchange->kerberos : NULL;

    if (x == NULL || kerberos_exchange_detail(x)[0] == '\0')
        return cause;
    errmsg_set(out, "%s: %s", cause, kerberos_exchange_detail(x));
    return out->text;
}

static void audit_failure(const struct authenticator *a, const struct request *r, const char *cause)
{
    char claimed[sizeof PRINCIPAL_USER_PREFIX + AUDIT_TEXT_BYTES_MAX] = "";
    struct str user = claimed_user(a);
    struct errmsg detail;

    if (user.len > 0)
        (void)snprintf(claimed, sizeof claimed, PRINCIPAL_USER_PREFIX "%.*s", STR_ARG(user));
    audit_record(a->worker->node->audit,
                 &(struct audit_event){
                     .kind = AUDIT_AUTHENTICATION_FAILED,
                     .principal = user.len > 0 ? str_from(claimed) : conn_principal(a->conn)->name,
                     .address = conn_peer_host(a->conn),
                     .listener = a->listener->name,
                     .client_id = r != NULL ? r->client_id : STR_NULL,
                     .api = a->exchange != NULL ? sasl_mechanism_name(a->mechanism) : "SASL",
                     .detail = with_detail(a, cause, &detail)});
}

static void log_failure(const struct authenticator *a, const struct request *r, const char *cause)
{
    const char *mechanism = a->exchange != NULL ? sasl_mechanism_name(a->mechanism) : "SASL";
    struct errmsg key, detail, user = {""}, client = {""};

    errmsg_set(&key, "%s %s", mechanism, cause);
    if (!worker_first_offence(a->worker, conn_peer_host(a->conn), key.text))
        return;
    if (claimed_user(a).len > 0)
        errmsg_set(&user, " of user \"%.*s\"",
                   STR_ARG(utf8_prefix(claimed_user(a), LOGGED_TEXT_BYTES_MAX)));
    if (r != NULL && r->client_id.len > 0)
        errmsg_set(&client, " at %s from client \"%.*s\"", r->api->name,
                   STR_ARG(utf8_prefix(r->client_id, LOGGED_TEXT_BYTES_MAX)));
    log_warn(a->worker->node->logger, "sasl",
             "%s: %s %sauthentication%s on listener %s failed%s: %s (logged once per peer)",
             conn_peer(a->conn), mechanism, a->has_authenticated ? "re-" : "", user.text,
             a->listener->name, client.text, with_detail(a, cause, &detail));
}

bool authenticator_record(struct authenticator *a, const struct request *r, const char *cause)
{
    if (a->has_reported)
        return false;
    a->has_reported = true;
    count(a, a->has_authenticated ? SASL_REAUTHENTICATION_FAILED : SASL_AUTHENTICATION_FAILED);
    audit_failure(a, r, cause);
    return true;
}

void authenticator_report(struct authenticator *a, const struct request *r, const char *cause)
{
    if (authenticator_record(a, r, cause))
        log_failure(a, r, cause);
}

static void end_failed(struct request *r)
{
    r->close_after = true;
    if (r->response != NULL)
        request_send(r);
    else
        request_finish_silent(r, true);
}

/* The delay counts from the start of the request, which hides how long its check took. */
void authenticator_fail(struct authenticator *a, struct request *r, const char *cause)
{
    int64_t delay_ms =
        config_number(r->home->config, NULL, "connection.failed.authentication.delay.ms");

    authenticator_report(a, r, cause);
    a->state = AUTHENTICATOR_FAILED;
    loop_timer_stop(&a->deadline);
    request_park(r, after_ms(r->started_ns, delay_ms), end_failed);
}

/* ---- frames before the first authentication (AN1 to AN3) ---- */

static void release(struct authenticator *a)
{
    if (a->reserved_bytes == 0)
        return;
    list_remove(&a->reserved_node);
    a->worker->unauthenticated_bytes -= a->reserved_bytes;
    a->reserved_bytes = 0;
}

static void reserve(struct authenticator *a, int64_t bytes)
{
    struct worker *w = a->worker;
    int64_t budget = MIN(AUTHENTICATOR_BUDGET_BYTES, w->inflight_bytes_max / 4);

    while (w->unauthenticated_bytes + bytes > budget && !list_empty(&w->unauthenticated)) {
        struct authenticator *oldest =
            list_entry(list_first(&w->unauthenticated), struct authenticator, reserved_node);

        authenticator_report(oldest, NULL,
                             "too many unauthenticated connections are sending large frames");
        conn_close(oldest->conn);
    }
    a->reserved_bytes = bytes;
    w->unauthenticated_bytes += bytes;
    list_push_back(&w->unauthenticated, &a->reserved_node);
}

bool authenticator_begin_frame(struct authenticator *a, size_t length)
{
    release(a);
    if (++a->frame_count > AUTHENTICATOR_FRAMES_MAX) {
        authenticator_report(a, NULL, "the client sent too many requests without authenticating");
        return false;
    }
    if (length > (size_t)a->listener->sasl->receive_bytes_max) {
        authenticator_report(a, NULL, "a frame is longer than sasl.server.max.receive.size");
        return false;
    }
    if (length > AUTHENTICATOR_SMALL_BYTES_MAX)
        reserve(a, (int64_t)length);
    return true;
}

bool authenticator_expects_token(const struct authenticator *a)
{
    return a->has_bare_tokens && a->state == AUTHENTICATOR_EXCHANGE;
}

struct iobuf *authenticator_token_frame(struct authenticator *a, size_t length, size_t *have)
{
    struct iobuf *frame = worker_frame_new(a->worker, TOKEN_HEADER_BYTES + length);
    uint8_t *header = worker_frame_bytes(frame);

    memset(header, 0, TOKEN_HEADER_BYTES); /* version, correlation id and client id */
    store_be16(header, API_SASL_AUTHENTICATE);
    store_be32(header + TOKEN_HEADER_BYTES - 4, (uint32_t)length);
    *have = TOKEN_HEADER_BYTES;
    return frame;
}

/* Older releases of sarama and franz-go send no SaslHandshake for GSSAPI, as Kafka 3 allows. */
struct iobuf *authenticator_end_frame(struct authenticator *a, struct iobuf *frame)
{
    if (a->state != AUTHENTICATOR_HANDSHAKE || frame->ptr[0] != GSSAPI_INITIAL_TAG ||
        !a->listener->sasl->enabled[SASL_GSSAPI] || a->listener->controller)
        return frame;

    size_t header_bytes = 0;
    struct iobuf *request = authenticator_token_frame(a, frame->len, &header_bytes);

    memcpy(worker_frame_bytes(request) + header_bytes, frame->ptr, frame->len);
    iobuf_unref(frame);
    authenticator_begin_exchange(a, SASL_GSSAPI, true);
    return request;
}

static void on_deadline(struct loop_timer *t)
{
    struct authenticator *a = CONTAINER_OF(t, struct authenticator, deadline);

    authenticator_report(a, NULL, "the client did not finish in sasl.authentication.timeout.ms");
    conn_close(a->conn);
}

static void start_deadline(struct authenticator *a)
{
    loop_timer_set(&a->deadline,
                   after_ms(env_now_ns(a->worker->node->env), a->listener->sasl->timeout_ms));
}

/* ---- requests ---- */

static void close_expired(struct authenticator *a, struct request *r)
{
    const char *cause = "the SASL session has expired, and the client did not re-authenticate";

    count(a, SASL_SESSION_EXPIRED);
    audit_failure(a, r, cause);
    if (worker_first_offence(a->worker, conn_peer_host(a->conn), cause))
        log_info(r->home->logger, "sasl",
                 "%s: closing the connection of %.*s: %s (logged once per peer)",
                 conn_peer(a->conn),
                 STR_ARG(utf8_prefix(r->principal->name, LOGGED_TEXT_BYTES_MAX)), cause);
    request_finish_silent(r, true);
}

static void refuse_in_exchange(struct authenticator *a, struct request *r)
{
    if (r->api->key == API_API_VERSIONS && r->version <= r->api->version_max) {
        struct api_versions_response *out = request_response(r);

        out->error_code = err_to_wire(ERR_ILLEGAL_SASL_STATE);
    }
    authenticator_fail(a, r, "the client sent another request in the middle of the exchange");
}

bool authenticator_admit(struct authenticator *a, struct request *r)
{
    int16_t key = r->api->key;

    if (a->state == AUTHENTICATOR_OPEN &&
        (a->expires_ns == 0 || key == API_SASL_HANDSHAKE || request_now_ns(r) < a->expires_ns))
        return true;
    if (a->state == AUTHENTICATOR_HANDSHAKE &&
        (key == API_API_VERSIONS || key == API_SASL_HANDSHAKE))
        return true;
    if (a->state == AUTHENTICATOR_EXCHANGE &&
        (key == API_SASL_AUTHENTICATE || key == API_SASL_HANDSHAKE))
        return true;
    r->state = REQUEST_STARTED;
    r->started_ns = request_now_ns(r);
    if (a->state == AUTHENTICATOR_OPEN)
        close_expired(a, r);
    else if (a->state == AUTHENTICATOR_HANDSHAKE)
        authenticator_fail(a, r,
                           "the client sent a request before SaslHandshake; check its "
                           "security.protocol");
    else
        refuse_in_exchange(a, r);
    return false;
}

void authenticator_begin_exchange(struct authenticator *a, enum sasl_mechanism mechanism,
                                  bool has_bare_tokens)
{
    a->state = AUTHENTICATOR_EXCHANGE;
    a->mechanism = mechanism;
    a->exchange = sasl_server_new(mechanism);
    a->has_bare_tokens = has_bare_tokens;
    if (a->has_authenticated) /* AN2; the first deadline runs since the connection was opened */
        start_deadline(a);
}

void authenticator_succeed(struct authenticator *a, struct str user, int64_t session_ms,
                           bool can_reauthenticate)
{
    count(a, a->has_authenticated ? SASL_REAUTHENTICATED : SASL_AUTHENTICATED);
    if (!a->has_authenticated && !can_reauthenticate)
        count(a, SASL_AUTHENTICATED_WITHOUT_REAUTH);
    conn_set_principal(a->conn, user, a->exchange->group_list); /* a new token has its own groups */
    a->state = AUTHENTICATOR_OPEN;
    a->has_authenticated = true;
    a->expires_ns = session_ms > 0 ? after_ms(env_now_ns(a->worker->node->env), session_ms) : 0;
    sasl_server_free(a->exchange);
    a->exchange = NULL;
    loop_timer_stop(&a->deadline);
    release(a);
}

/* ---- lifecycle ---- */

struct authenticator *authenticator_new(struct conn *c, struct worker *w,
                                        const struct listener_config *listener)
{
    if (listener->sasl == NULL)
        return NULL;

    struct authenticator *a = xcalloc(1, sizeof *a);

    a->conn = c;
    a->worker = w;
    a->listener = listener;
    loop_timer_init(&a->deadline, w->loop, on_deadline);
    start_deadline(a);
    return a;
}

void authenticator_move(struct authenticator *a, struct worker *w)
{
    CHECK(a->reserved_bytes == 0 && !loop_timer_is_set(&a->deadline));
    a->worker = w;
    loop_timer_init(&a->deadline, w->loop, on_deadline);
}

void authenticator_free(struct authenticator *a)
{
    if (a == NULL)
        return;
    loop_timer_stop(&a->deadline);
    release(a);
    sasl_server_free(a->exchange);
    free(a);
}
