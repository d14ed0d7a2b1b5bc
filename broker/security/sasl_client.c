#include "broker/security/sasl_client.h"

#include <openssl/rand.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "broker/os/clock.h"
#include "broker/security/kerberos_login.h"
#include "broker/security/sasl_text.h"
#include "protocol/base/utf8.h"
#include "protocol/wire/api.h"
#include "protocol/wire/frame.h"

#define VERSION         1
#define ARENA_BYTES_MAX ((size_t)1 << 20)
#define FAILED          ERR_SASL_AUTHENTICATION_FAILED

/* The request that is to be sent, or whose response is awaited. */
enum stage { STAGE_HANDSHAKE, STAGE_FIRST, STAGE_PROOF, STAGE_DONE };

struct sasl_client {
    const struct sasl_login_settings *settings;
    struct sasl_login *login; /* NULL in a command */
    const char *token;
    struct sasl_derivation *cache;
    enum stage stage;
    bool awaits_response, was_refused;
    struct scram scram;
    struct kerberos_attempt *kerberos;
    struct str challenge; /* the server's last message of GSSAPI */
    const atomic_bool *cancelled;
    struct arena arena;
    int64_t session_ms;
};

struct sasl_client *sasl_client_new_blocking(const struct sasl_login_settings *settings,
                                             const char *token, struct sasl_derivation *cache)
{
    struct sasl_client *c = xcalloc(1, sizeof *c);

    c->settings = settings;
    c->token = token;
    c->cache = cache;
    c->scram.mechanism = (int32_t)settings->mechanism;
    arena_init(&c->arena, ARENA_BYTES_MAX);
    return c;
}

void sasl_client_use_kerberos(struct sasl_client *c, struct kerberos_login *login, const char *host,
                              const atomic_bool *cancelled)
{
    c->kerberos = login != NULL ? kerberos_attempt_new(login, host) : NULL;
    c->challenge = STR_EMPTY;
    c->cancelled = cancelled;
}

struct sasl_client *sasl_client_new(struct sasl_login *login, const char *host)
{
    struct sasl_client *c = sasl_client_new_blocking(sasl_login_settings(login), NULL, NULL);

    c->login = login;
    sasl_client_use_kerberos(c, sasl_login_kerberos(login), host, NULL);
    return c;
}

void sasl_client_free(struct sasl_client *c)
{
    if (c == NULL)
        return;
    kerberos_attempt_free(c->kerberos);
    arena_deinit(&c->arena);
    free(c);
}

bool sasl_client_awaits_response(const struct sasl_client *c)
{
    return c->awaits_response;
}

bool sasl_client_was_refused(const struct sasl_client *c)
{
    return c->was_refused;
}

bool sasl_client_is_done(const struct sasl_client *c)
{
    return c->stage == STAGE_DONE;
}

int64_t sasl_client_session_ms(const struct sasl_client *c)
{
    return c->session_ms;
}

static const struct api_desc *api_of(const struct sasl_client *c)
{
    return api_find(c->stage == STAGE_HANDSHAKE ? API_SASL_HANDSHAKE : API_SASL_AUTHENTICATE);
}

/* ---- requests ---- */

static enum err token_message(struct sasl_client *c, struct str *out)
{
    char *token = NULL;

    if (c->login != NULL && !sasl_login_token(c->login, &token))
        return ERR_AGAIN;
    *out = arena_printf(&c->arena, "n,,\1auth=Bearer %s\1\1", token != NULL ? token : c->token);
    free(token);
    return ERR_NONE;
}

static void derive_keys(struct sasl_client *c)
{
    struct scram *s = &c->scram;
    struct sasl_derivation *cache = c->cache;

    CHECK(s->salt.len <= SCRAM_SALT_BYTES_MAX && s->iterations > 0);
    if (cache != NULL && sasl_derivation_fits(cache, s->salt, s->iterations)) {
        s->keys = cache->keys;
        return;
    }
    scram_keys_of_password(s->mechanism, str_from(c->settings->password), s->salt, s->iterations,
                           &s->keys);
    if (cache == NULL)
        return;
    *cache = (struct sasl_derivation){
        .salt_bytes = s->salt.len, .iterations = s->iterations, .is_done = true, .keys = s->keys};
    memcpy(cache->salt, s->salt.ptr, (size_t)s->salt.len);
}

static enum err proof_message(struct sasl_client *c, struct str *out)
{
    struct scram *s = &c->scram;

    if (c->login == NULL)
        derive_keys(c);
    else if (!sasl_login_keys(c->login, s->salt, s->iterations, &s->keys))
        return ERR_AGAIN;
    *out = scram_client_final(s, &c->arena);
    return ERR_NONE;
}

static enum err kerberos_message(struct sasl_client *c, struct str *out, struct errmsg *why)
{
    enum err e;

    while ((e = kerberos_attempt_step(c->kerberos, c->challenge, out, why)) == ERR_AGAIN &&
           c->login == NULL) {
        if (c->cancelled != NULL && atomic_load(c->cancelled)) {
            errmsg_set(why, "the wait for the KDC was cancelled");
            return FAILED;
        }
        clock_sleep_ms(1);
    }
    c->was_refused = e == FAILED;
    return e;
}

static enum err next_message(struct sasl_client *c, struct str *out, struct errmsg *why)
{
    const struct sasl_login_settings *s = c->settings;
    uint8_t entropy[SCRAM_RANDOM_BYTES];

    if (s->mechanism == SASL_GSSAPI)
        return kerberos_message(c, out, why);
    if (s->mechanism == SASL_OAUTHBEARER)
        return token_message(c, out);
    if (c->stage == STAGE_PROOF)
        return proof_message(c, out);
    if (s->mechanism == SASL_PLAIN) {
        *out = arena_printf(&c->arena, "%c%s%c%s", '\0', s->user, '\0', s->password);
    } else {
        CHECK(RAND_bytes(entropy, sizeof entropy) == 1);
        *out = scram_client_first(&c->scram, &c->arena, str_from(s->user), entropy);
    }
    return ERR_NONE;
}

enum err sasl_client_send(struct sasl_client *c, struct ioqueue *out, struct errmsg *why)
{
    const struct sasl_handshake_request handshake = {
        .mechanism = str_from(sasl_mechanism_name(c->settings->mechanism))};
    struct str message = STR_EMPTY;

    CHECK(c->stage != STAGE_DONE && !c->awaits_response);

    enum err e = c->stage == STAGE_HANDSHAKE ? ERR_NONE : next_message(c, &message, why);

    if (e != ERR_NONE)
        return e;

    const struct sasl_authenticate_request authenticate = {.auth_bytes = sasl_bytes_of(message)};

    if (str_is_null(message) ||
        request_encode(api_of(c), VERSION, SASL_CLIENT_CORRELATION_ID, STR_LIT("fluxmq"),
                       c->stage == STAGE_HANDSHAKE ? (const void *)&handshake : &authenticate,
                       out) != ERR_NONE) {
        errmsg_set(why, "the user name or the password is too long");
        return FAILED;
    }
    c->awaits_response = true;
    return ERR_NONE;
}

/* ---- responses ---- */

static enum err take_handshake(struct sasl_client *c, const struct sasl_handshake_response *r,
                               struct errmsg *why)
{
    char offered[128] = "";
    enum sasl_mechanism m;

    if (r->error_code == ERR_NONE) {
        c->stage = STAGE_FIRST;
        return ERR_NONE;
    }
    for (int32_t i = 0; i < r->mechanisms.n; i++)
        if (sasl_mechanism_find(r->mechanisms.v[i], &m))
            (void)snprintf(offered + strlen(offered), sizeof offered - strlen(offered), "%s%s",
                           offered[0] != '\0' ? ", " : "; it has ", sasl_mechanism_name(m));
    if (r->error_code == ERR_UNSUPPORTED_SASL_MECHANISM)
        errmsg_set(why, "the listener does not have the mechanism %s%s",
                   sasl_mechanism_name(c->settings->mechanism), offered);
    else
        errmsg_set(why, "the listener does not ask for SASL (%s); check the security protocol",
                   err_name((enum err)r->error_code));
    return FAILED;
}

/* The exchange ends only when the server has proved its identity, whatever it sends. */
static enum err take_challenge(struct sasl_client *c, struct str message, struct errmsg *why)
{
    if (kerberos_attempt_is_complete(c->kerberos))
        c->stage = STAGE_DONE;
    if (arena_str(&c->arena, message, &c->challenge))
        return ERR_NONE;
    errmsg_set(why, "the server's Kerberos message is too long");
    return FAILED;
}

static enum err take_authenticate(struct sasl_client *c, const struct sasl_authenticate_response *r,
                                  struct errmsg *why)
{
    bool is_scram = sasl_mechanism_is_scram(c->settings->mechanism);
    struct str message = sasl_text_of(r->auth_bytes);
    const char *cause = NULL;

    c->was_refused =
        r->error_code == ERR_SASL_AUTHENTICATION_FAILED ||
        (r->error_code == ERR_NONE && !is_scram && c->kerberos == NULL && message.len > 0);
    if (c->was_refused && c->kerberos != NULL)
        kerberos_attempt_on_refusal(c->kerberos);
    if (r->error_code != ERR_NONE) {
        errmsg_set(why, "%s", err_name((enum err)r->error_code));
        if (r->error_message.len > 0)
            (void)utf8_escape(r->error_message, UTF8_PLAIN, why->text, 256);
        return FAILED;
    }
    c->session_ms = MAX(r->session_lifetime_ms, (int64_t)0);
    if (c->kerberos != NULL)
        return take_challenge(c, message, why);
    if (is_scram && c->stage == STAGE_FIRST)
        cause = scram_client_read_challenge(&c->scram, &c->arena, message);
    else if (is_scram)
        cause = scram_client_read_signature(&c->scram, &c->arena, message);
    else if (message.len > 0) /* RFC 7628 refuses a token with a challenge */
        cause = "the server does not accept the token";
    if (cause != NULL) {
        errmsg_set(why, "%s", cause);
        return FAILED;
    }
    c->stage = is_scram && c->stage == STAGE_FIRST ? STAGE_PROOF : STAGE_DONE;
    return ERR_NONE;
}

enum err sasl_client_receive(struct sasl_client *c, struct bytes frame, struct errmsg *why)
{
    const struct api_desc *api = api_of(c);
    union {
        struct sasl_handshake_response handshake;
        struct sasl_authenticate_response authenticate;
    } r;
    size_t size = (size_t)frame.len, head = 0, body = 0;
    int32_t correlation_id = 0;

    if (!c->awaits_response ||
        response_header_read(api, VERSION, frame.ptr, size, &correlation_id, &head) != ERR_NONE ||
        correlation_id != SASL_CLIENT_CORRELATION_ID ||
        codec_decode(api->response, VERSION, frame.ptr + head, size - head, &c->arena, &r, &body) !=
            ERR_NONE) {
        errmsg_set(why, "the response to %s cannot be decoded", api->name);
        return FAILED;
    }
    c->awaits_response = false;
    return c->stage == STAGE_HANDSHAKE ? take_handshake(c, &r.handshake, why)
                                       : take_authenticate(c, &r.authenticate, why);
}
