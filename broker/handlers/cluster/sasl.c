/* broker/handlers/cluster/sasl.c -- SaslHandshake and SaslAuthenticate.
 *
 * network/authenticator.h lets a request come here only in a state in which it may be sent. The
 * texts for clients are Kafka's.
 */
#include "broker/handlers/handlers.h"
#include "broker/network/authenticator.h"
#include "broker/network/conn.h"
#include "broker/network/worker.h"
#include "broker/security/kerberos_acceptor.h"
#include "broker/security/key_source.h"
#include "broker/security/sasl_service.h"
#include "broker/security/sasl_text.h"
#include "protocol/wire/frame.h"

#define INVALID_TOKEN "{\"status\":\"invalid_token\"}"
/* How long a token of an unknown key waits for a newer key set, and how often it looks. */
#define KEY_WAIT_MS 5000
#define KEY_POLL_MS 50
/* 100 years. Clients add the lifetime to a clock in nanoseconds. If that overflows, the Java client
 * cannot log in, and librdkafka re-authenticates without a pause. */
#define SESSION_MS_MAX (INT64_C(100) * 365 * 24 * 3600 * 1000)

/* ---- SaslHandshake ---- */

static bool list_mechanisms(struct request *r, struct sasl_handshake_response *out)
{
    out->mechanisms.v = arena_array(&r->arena, SASL_MECHANISM_COUNT, sizeof *out->mechanisms.v);
    out->mechanisms.n = 0;
    for (int m = 0; out->mechanisms.v != NULL && m < SASL_MECHANISM_COUNT; m++)
        if (r->listener->sasl->enabled[m])
            out->mechanisms.v[out->mechanisms.n++] =
                str_from(sasl_mechanism_name((enum sasl_mechanism)m));
    return out->mechanisms.v != NULL;
}

void handle_sasl_handshake(struct request *r)
{
    const struct sasl_handshake_request *in = r->body;
    struct sasl_handshake_response *out = request_response(r);
    struct authenticator *a = conn_authenticator(r->conn);
    enum sasl_mechanism m = SASL_PLAIN;

    out->error_code = err_to_wire(ERR_ILLEGAL_SASL_STATE);
    /* Only a session that expires can be renewed, and never with bare tokens. */
    if (a == NULL || (a->state == AUTHENTICATOR_OPEN && (a->expires_ns == 0 || r->version == 0))) {
        request_send(r);
    } else if (a->state == AUTHENTICATOR_EXCHANGE) {
        authenticator_fail(a, r, "the client sent a second SaslHandshake");
    } else if (!list_mechanisms(r, out)) {
        request_overflow(r);
    } else if (!sasl_mechanism_find(in->mechanism, &m) || !r->listener->sasl->enabled[m]) {
        out->error_code = err_to_wire(ERR_UNSUPPORTED_SASL_MECHANISM);
        authenticator_fail(a, r, "the client's mechanism is not in sasl.enabled.mechanisms");
    } else if (a->has_authenticated && m != a->mechanism) {
        out->error_code = err_to_wire(ERR_UNSUPPORTED_SASL_MECHANISM);
        authenticator_fail(a, r, "the client changed its mechanism");
    } else {
        authenticator_begin_exchange(a, m, r->version == 0);
        out->error_code = ERR_NONE;
        request_send(r);
    }
}

/* ---- responses to SaslAuthenticate ---- */

/* `text` must live as long as the request. */
static void send_message(struct request *r, bool is_bare, struct str text, int64_t session_ms)
{
    struct bytes message = sasl_bytes_of(text);
    uint8_t length[FRAME_LENGTH_SIZE];

    if (is_bare) {
        store_be32(length, (uint32_t)message.len);
        ioqueue_push_copy(&r->out, length, sizeof length);
        if (message.len > 0)
            ioqueue_push_copy(&r->out, message.ptr, (size_t)message.len);
        request_finish_silent(r, false);
        return;
    }

    struct sasl_authenticate_response *out = request_response(r);

    out->error_message = STR_EMPTY; /* as in Kafka, although the field may be null */
    out->auth_bytes = message;
    out->session_lifetime_ms = session_ms;
    request_send(r);
}

/* `message` is for the client. If it is null, the client gets Kafka's general text. Bare tokens
 * have no way to carry an error, so such a client only sees its connection close. */
static void refuse(struct authenticator *a, struct request *r, const char *cause,
                   struct str message)
{
    if (!a->has_bare_tokens) {
        struct sasl_authenticate_response *out = request_response(r);

        out->error_code = err_to_wire(ERR_SASL_AUTHENTICATION_FAILED);
        out->auth_bytes = sasl_bytes_of(STR_EMPTY);
        out->error_message = message;
        if (str_is_null(message))
            out->error_message = request_text(
                r,
                "Authentication failed during %sauthentication due to invalid credentials with "
                "SASL mechanism %s",
                a->has_authenticated ? "re-" : "", sasl_mechanism_name(a->mechanism));
    }
    authenticator_fail(a, r, cause);
}

/* `credential_ms` is the time for which the credential is still valid, or 0 for no limit. */
static void accept_user(struct authenticator *a, struct request *r, struct str text,
                        int64_t credential_ms)
{
    int64_t session_ms = r->listener->sasl->max_reauth_ms[a->mechanism];
    struct str user = a->exchange->user;

    if (a->has_authenticated && !str_eq(user, r->principal->user)) {
        refuse(a, r, "the client changed its principal",
               request_text(r,
                            "Cannot change principals during re-authentication from User.%.*s: "
                            "User.%.*s",
                            STR_ARG(r->principal->user), STR_ARG(user)));
        return;
    }
    if (credential_ms > 0 && (session_ms == 0 || credential_ms < session_ms))
        session_ms = credential_ms;
    session_ms = MIN(session_ms, SESSION_MS_MAX);
    if (!arena_str(&r->arena, text, &text)) {
        request_overflow(r);
        return;
    }
    authenticator_succeed(a, user, session_ms, r->version > 0);
    if (a->has_bare_tokens && a->mechanism == SASL_GSSAPI) /* the client has the last word */
        request_finish_silent(r, false);
    else
        send_message(r, a->has_bare_tokens, text, session_ms);
}

/* ---- the queue for the pool ---- */

/* A worker has one token on the pool at a time. So a flood of tokens does not delay the other work
 * of the pool, and the token of a connection that has closed is dropped without a check. */
static void verify_next(struct worker *w)
{
    struct list_node *n = w->is_checking_token ? NULL : list_pop_front(&w->token_checks);

    if (n == NULL)
        return;

    struct request *r = CONTAINER_OF(n, struct request, job.node);

    w->is_checking_token = true;
    request_unpark(r);
    request_on_pool(r, JOB_VALIDATE, r->work, r->resume);
}

static void leave_queue(struct request *r)
{
    list_remove(&r->job.node);
    request_finish_silent(r, true);
}

/* `done` must call end_check(). */
static void join_queue(struct request *r, void (*check)(struct request *r),
                       void (*done)(struct request *r))
{
    r->work = check;
    r->resume = done;
    request_park(r, after_ms(r->started_ns, r->listener->sasl->timeout_ms), leave_queue);
    list_push_back(&r->worker->token_checks, &r->job.node);
    verify_next(r->worker);
}

static void end_check(struct worker *w)
{
    w->is_checking_token = false;
    verify_next(w);
}

/* ---- OAUTHBEARER ---- */

struct token_check {
    struct str token; /* in the request's frame */
    struct key_source *source;
    bool has_keys;
    struct jwt_verdict verdict;
    int64_t checked_unix_ms;
    uint64_t fetch; /* the fetch of the key set that the token has waited for; 0: none */
};

/* On the pool. */
static void verify_token(struct request *r)
{
    struct token_check *t = r->handler_state;
    struct jwt_keys *keys = key_source_acquire(t->source);

    t->has_keys = keys != NULL;
    t->checked_unix_ms = request_unix_ms(r);
    if (keys != NULL)
        t->verdict =
            jwt_verify(keys, &r->listener->sasl->claims, t->token, t->checked_unix_ms, &r->arena);
    jwt_keys_unref(keys);
}

static void on_token_verified(struct request *r);

static void wait_for_keys(struct request *r)
{
    struct token_check *t = r->handler_state;
    uint64_t now_ns = request_now_ns(r);

    if (r->conn == NULL)
        request_finish_silent(r, true);
    else if (refresher_has_run(t->source->refresher, t->fetch) ||
             now_ns >= after_ms(r->started_ns, KEY_WAIT_MS))
        join_queue(r, verify_token, on_token_verified);
    else
        request_park(r, after_ms(now_ns, KEY_POLL_MS), wait_for_keys);
}

static void decide_on_token(struct authenticator *a, struct request *r, const struct token_check *t)
{
    struct sasl_server *x = a->exchange;
    bool is_named = x->user.len == 0 || str_eq(x->user, t->verdict.subject);
    int64_t valid_ms = t->verdict.expires_unix_ms - t->checked_unix_ms;

    if (t->verdict.subject.len > 0) /* its provider has signed it */
        x->user_exists = arena_str(&x->arena, t->verdict.subject, &x->user);
    if (t->verdict.cause != NULL) {
        /* RFC 7628: the refusal is a challenge, and the error follows the client's reply to it. */
        authenticator_report(a, r, t->verdict.cause);
        send_message(r, a->has_bare_tokens, STR_LIT(INVALID_TOKEN), 0);
    } else if (!is_named || !x->user_exists) {
        refuse(a, r, "the authorization id differs from the token's subject",
               STR_LIT("Authentication failed: Client requested an authorization id that is "
                       "different from the token's principal name"));
    } else {
        x->group_list = t->verdict.group_list;
        /* A token that is valid only thanks to the allowed clock skew has the rest of that time. */
        accept_user(a, r, STR_EMPTY,
                    valid_ms > 0 ? valid_ms
                                 : valid_ms + r->listener->sasl->claims.clock_skew_s * 1000);
    }
}

static void on_token_verified(struct request *r)
{
    struct token_check *t = r->handler_state;

    end_check(r->worker);
    if (r->conn == NULL) {
        request_finish_silent(r, true);
    } else if ((!t->has_keys || t->verdict.may_be_of_new_key) && t->fetch == 0) {
        t->fetch = refresher_hurry(t->source->refresher);
        wait_for_keys(r);
    } else if (!t->has_keys) {
        /* Clients give up after an authentication error, but they retry a closed connection. */
        authenticator_fail(conn_authenticator(r->conn), r,
                           "no keys have been fetched from sasl.oauthbearer.jwks.endpoint.url yet");
    } else {
        decide_on_token(conn_authenticator(r->conn), r, t);
    }
}

static void check_token(struct request *r, struct str token)
{
    struct token_check *t = arena_alloc(&r->arena, sizeof *t);

    if (t == NULL) {
        request_overflow(r);
        return;
    }
    t->token = token;
    t->source = sasl_service_listener(r->home, r->listener)->keys;
    r->handler_state = t;
    join_queue(r, verify_token, on_token_verified);
}

/* ---- SaslAuthenticate ---- */

static void take_step(struct authenticator *a, struct request *r, struct sasl_step step)
{
    if (step.outcome == SASL_REJECT)
        refuse(a, r, step.cause, str_from(step.message));
    else if (step.outcome == SASL_RETRY)
        authenticator_fail(a, r, step.cause);
    else if (step.outcome == SASL_VERIFY)
        check_token(r, step.text);
    else if (step.outcome == SASL_ACCEPT)
        accept_user(a, r, step.text, 0);
    else if (arena_str(&r->arena, step.text, &step.text))
        send_message(r, a->has_bare_tokens, step.text, 0);
    else
        request_overflow(r);
}

static void take_message(struct authenticator *a, struct request *r, struct str message)
{
    uint8_t entropy[SCRAM_RANDOM_BYTES];

    env_random(r->home->env, entropy, sizeof entropy);

    struct sasl_step step = sasl_server_step(a->exchange, r->listener->sasl->plain_users,
                                             image_users(request_image(r)), entropy, message);

    take_step(a, r, step);
}

/* The connection may close while the pool works, so the request owns the exchange meanwhile. */
struct kerberos_check {
    struct kerberos_exchange *exchange;
    struct str message; /* in the request's frame */
    struct sasl_step step;
};

static void release_kerberos_check(void *check)
{
    kerberos_exchange_free(((struct kerberos_check *)check)->exchange);
}

/* On the pool. */
static void check_kerberos(struct request *r)
{
    struct kerberos_check *k = r->handler_state;

    k->step = kerberos_exchange_step(k->exchange, k->message);
}

static void on_kerberos_checked(struct request *r)
{
    struct kerberos_check *k = r->handler_state;

    end_check(r->worker);
    if (r->conn == NULL) {
        request_finish_silent(r, true);
        return;
    }

    struct authenticator *a = conn_authenticator(r->conn);
    struct sasl_server *x = a->exchange;

    x->kerberos = k->exchange;
    k->exchange = NULL;
    CHECK(arena_str(&x->arena, kerberos_exchange_user(x->kerberos), &x->user));
    x->user_exists = x->user.len > 0;
    take_step(a, r, k->step);
}

static void take_kerberos_message(struct sasl_server *x, struct request *r, struct str message)
{
    struct kerberos_check *k = arena_alloc(&r->arena, sizeof *k);

    if (k == NULL) {
        request_overflow(r);
        return;
    }
    k->message = message;
    k->exchange =
        x->kerberos != NULL
            ? x->kerberos
            : kerberos_exchange_new(sasl_service_listener(r->home, r->listener)->kerberos);
    x->kerberos = NULL;
    arena_hold(&r->arena, k, release_kerberos_check);
    r->handler_state = k;
    join_queue(r, check_kerberos, on_kerberos_checked);
}

void handle_sasl_authenticate(struct request *r)
{
    const struct sasl_authenticate_request *in = r->body;
    struct authenticator *a = conn_authenticator(r->conn);

    if (a == NULL || a->state == AUTHENTICATOR_OPEN) {
        struct sasl_authenticate_response *out = request_response(r);

        out->error_code = err_to_wire(ERR_ILLEGAL_SASL_STATE);
        out->error_message =
            STR_LIT("SaslAuthenticate request received after successful authentication");
        out->auth_bytes = sasl_bytes_of(STR_EMPTY);
        request_send(r);
    } else if (a->has_reported) { /* its token was refused, and there is no second try */
        refuse(a, r, "the token was refused", STR_LIT(INVALID_TOKEN));
    } else if (a->mechanism == SASL_GSSAPI) {
        take_kerberos_message(a->exchange, r, sasl_text_of(in->auth_bytes));
    } else {
        take_message(a, r, sasl_text_of(in->auth_bytes));
    }
}
