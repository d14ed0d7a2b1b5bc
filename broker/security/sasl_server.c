#include "broker/security/sasl_server.h"

#include <openssl/crypto.h>
#include <openssl/sha.h>
#include <stdlib.h>
#include <strings.h>

#include "broker/security/kerberos_acceptor.h"
#include "broker/security/sasl_text.h"

/* Enough for the longest SCRAM messages and the copies that the transcript needs. */
#define ARENA_BYTES_MAX ((size_t)20 * SCRAM_MESSAGE_BYTES_MAX)
#define FAILED          "Authentication failed: "

_Static_assert((int)SASL_SCRAM_SHA_256 == (int)SCRAM_SHA_256 &&
                   (int)SASL_SCRAM_SHA_512 == (int)SCRAM_SHA_512,
               "a SASL mechanism is used as a SCRAM mechanism");

struct sasl_server *sasl_server_new(enum sasl_mechanism mechanism)
{
    struct sasl_server *s = xcalloc(1, sizeof *s);

    s->mechanism = mechanism;
    s->user = STR_EMPTY;
    s->scram.mechanism = (int32_t)mechanism;
    arena_init(&s->arena, ARENA_BYTES_MAX);
    return s;
}

void sasl_server_free(struct sasl_server *s)
{
    if (s == NULL)
        return;
    kerberos_exchange_free(s->kerberos);
    arena_deinit(&s->arena);
    OPENSSL_cleanse(&s->scram.keys, sizeof s->scram.keys);
    free(s);
}

static struct sasl_step reject(const char *cause, const char *message)
{
    return (struct sasl_step){.outcome = SASL_REJECT, .cause = cause, .message = message};
}

/* ---- PLAIN ---- */

/* Digests are compared, so that the time depends neither on the lengths nor on a common prefix. */
static bool passwords_are_equal(struct str a, struct str b)
{
    uint8_t x[SHA256_DIGEST_LENGTH], y[SHA256_DIGEST_LENGTH];

    CHECK(SHA256(sasl_bytes_of(a).ptr, (size_t)a.len, x) != NULL);
    CHECK(SHA256(sasl_bytes_of(b).ptr, (size_t)b.len, y) != NULL);
    return CRYPTO_memcmp(x, y, sizeof x) == 0;
}

/* It always walks the whole list. The first entry of a name counts. */
static const char *password_of(const struct jaas_option *users, struct str user)
{
    const char *password = NULL;

    for (const struct jaas_option *u = users; u != NULL; u = u->next)
        if (str_eq_lit(user, u->name) && password == NULL)
            password = u->value;
    return password;
}

bool sasl_plain_password_is_right(const struct jaas_option *users, struct str user,
                                  struct str password, bool *user_exists)
{
    const char *expected = password_of(users, user);

    *user_exists = expected != NULL;
    return passwords_are_equal(password, str_from(expected != NULL ? expected : "")) &&
           *user_exists;
}

static struct sasl_step step_plain(struct sasl_server *s, const struct jaas_option *users,
                                   struct str message)
{
    struct str authorization_id = sasl_take_field(&message, '\0');
    struct str user = sasl_take_field(&message, '\0');
    struct str password = sasl_take_field(&message, '\0');

    if (str_is_null(password) || !str_is_null(message))
        return reject("the PLAIN message does not have three parts",
                      "Invalid SASL/PLAIN response: expected 3 tokens");
    if (user.len == 0)
        return reject("the user name is empty", FAILED "username not specified");
    if (user.len > SASL_USER_BYTES_MAX || !arena_str(&s->arena, user, &s->user))
        return reject("the user name is too long", FAILED "Invalid username or password");

    bool is_right = sasl_plain_password_is_right(users, user, password, &s->user_exists);

    if (password.len == 0)
        return reject("the password is empty", FAILED "password not specified");
    if (!is_right)
        return reject(s->user_exists ? "the password is wrong"
                                     : "the listener's JAAS entry does not have this user",
                      FAILED "Invalid username or password");
    if (authorization_id.len > 0 && !str_eq(authorization_id, user))
        return reject("the authorization id differs from the user name", FAILED
                      "Client requested an authorization id that is different from username");
    return (struct sasl_step){.outcome = SASL_ACCEPT, .text = STR_EMPTY};
}

/* ---- SCRAM ---- */

static struct sasl_step step_scram(struct sasl_server *s, const struct user_table *users,
                                   const uint8_t entropy[SCRAM_RANDOM_BYTES], struct str message)
{
    bool is_first = s->scram.nonce.len <= 0;
    struct sasl_step step = {.outcome = is_first ? SASL_CONTINUE : SASL_ACCEPT};
    const char *cause =
        is_first ? scram_server_first(&s->scram, &s->arena, users, entropy, message, &step.text)
                 : scram_server_final(&s->scram, &s->arena, users, message, &step.text);

    if (s->scram.user.len > 0)
        s->user = s->scram.user;
    s->user_exists = s->scram.user_exists;
    if (s->scram.is_outdated)
        return (struct sasl_step){.outcome = SASL_RETRY, .cause = cause};
    return cause != NULL ? reject(cause, NULL) : step;
}

/* ---- OAUTHBEARER ---- */

/* The token of "Bearer TOKEN", or the null string. */
static struct str bearer_token(struct str value)
{
    struct str scheme = sasl_take_field(&value, ' ');

    if (scheme.len != 6 || strncasecmp(scheme.ptr, "Bearer", 6) != 0)
        return STR_NULL;
    while (str_take_prefix(&value, " "))
        continue;
    return value;
}

/* The message is a GS2 header, \1, pairs KEY=VALUE\1, and another \1. Pairs other than `auth` are
 * extensions (KIP-342), which Kafka's validator ignores too. */
static struct sasl_step step_oauthbearer(struct sasl_server *s, struct str message)
{
    const struct sasl_step malformed = reject("the OAUTHBEARER message is malformed", NULL);
    struct str authorization_id, pair, token = STR_NULL;

    if (!sasl_take_gs2_header(&message, &s->arena, &authorization_id) ||
        authorization_id.len > SASL_USER_BYTES_MAX || !str_take_prefix(&message, "\1"))
        return malformed;
    while ((pair = sasl_take_field(&message, '\1')).len > 0) {
        struct str key = sasl_take_field(&pair, '=');

        if (key.len == 0 || str_is_null(pair))
            return malformed;
        if (str_eq_lit(key, "auth"))
            token = bearer_token(pair);
    }
    if (message.len != 0 || token.len <= 0)
        return malformed;
    s->user = authorization_id;
    return (struct sasl_step){.outcome = SASL_VERIFY, .text = token};
}

struct sasl_step sasl_server_step(struct sasl_server *s, const struct jaas_option *plain_users,
                                  const struct user_table *scram_users,
                                  const uint8_t entropy[SCRAM_RANDOM_BYTES], struct str message)
{
    CHECK(s->mechanism != SASL_GSSAPI);
    if (s->mechanism == SASL_PLAIN)
        return step_plain(s, plain_users, message);
    if (s->mechanism == SASL_OAUTHBEARER)
        return step_oauthbearer(s, message);
    return step_scram(s, scram_users, entropy, message);
}
