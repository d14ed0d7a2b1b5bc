#include "broker/security/http_credentials.h"

#include <openssl/crypto.h>

#include "broker/config/config_keys.h"
#include "broker/security/sasl_text.h"
#include "protocol/base/base64.h"

#define ARENA_BYTES_MAX ((size_t)16 * JWT_BYTES_MAX)

static bool is_enabled(const struct http_credentials_source *s, enum sasl_mechanism m)
{
    return s->settings != NULL ? s->settings->enabled[m] : sasl_mechanism_is_scram(m);
}

static bool is_name(struct str user)
{
    return user.len > 0 && user.len <= SASL_USER_BYTES_MAX &&
           memchr(user.ptr, '\0', (size_t)user.len) == NULL;
}

static void set_user(struct http_credentials *c, struct str user)
{
    memcpy(c->user, user.ptr, (size_t)user.len);
    c->user[user.len] = '\0';
}

/* A failure tries every mechanism, so its time does not tell which ones know the user. */
static const char *verify_password(const struct http_credentials_source *s, struct str user,
                                   struct str password, struct http_credentials *out)
{
    bool exists = false, is_right = false;

    if (is_enabled(s, SASL_PLAIN)) {
        out->mechanism = SASL_PLAIN;
        is_right = sasl_plain_password_is_right(s->settings->plain_users, user, password, &exists);
    }
    for (int m = SASL_SCRAM_SHA_256; !is_right && m <= SASL_SCRAM_SHA_512; m++) {
        if (!is_enabled(s, (enum sasl_mechanism)m))
            continue;

        const struct scram_credential *c = user_table_find(s->users, m, user);

        out->mechanism = (enum sasl_mechanism)m;
        is_right = scram_password_is_right(s->users, m, user, password);
        if (c != NULL) {
            exists = true;
            memcpy(out->stored_key, c->stored_key.ptr, (size_t)c->stored_key.len);
        }
    }
    if (!exists)
        return "the user has no credential for any enabled mechanism";
    set_user(out, user);
    return is_right ? NULL : "the password is wrong";
}

static const char *verify_basic(const struct http_credentials_source *s, struct str text,
                                struct arena *a, struct http_credentials *out)
{
    struct bytes decoded;

    if (!base64_decode(a, text, &decoded))
        return "the Basic credentials are not base64";

    struct str password = sasl_text_of(decoded), user = sasl_take_field(&password, ':');

    if (!is_name(user) || password.len <= 0)
        return "the Basic credentials are not USER:PASSWORD";
    return verify_password(s, user, password, out);
}

static const char *verify_bearer(const struct http_credentials_source *s, struct str token,
                                 struct arena *a, struct http_credentials *out)
{
    if (!is_enabled(s, SASL_OAUTHBEARER))
        return "the client sent a token, but OAUTHBEARER is not enabled";
    out->mechanism = SASL_OAUTHBEARER;
    out->may_be_of_new_key = out->lacks_keys = s->keys == NULL;
    if (out->lacks_keys)
        return "the keys that verify tokens have not been fetched";

    struct jwt_verdict v = jwt_verify(s->keys, &s->settings->claims, token, s->now_unix_ms, a);

    out->may_be_of_new_key = v.may_be_of_new_key;
    out->expires_unix_ms = v.expires_unix_ms;
    if (!is_name(v.subject))
        return v.cause != NULL ? v.cause : "the token's subject cannot be a user name";
    set_user(out, v.subject);
    if (v.cause == NULL && v.group_list.len > 0)
        out->group_list = memcpy(xcalloc(1, (size_t)v.group_list.len + 1), v.group_list.ptr,
                                 (size_t)v.group_list.len);
    return v.cause;
}

void http_credentials_verify(const struct http_credentials_source *s, struct str header,
                             struct http_credentials *out)
{
    struct str scheme = sasl_take_field(&header, ' ');
    struct arena a;

    *out = (struct http_credentials){
        .scheme = "HTTP", .cause = "the Authorization header is neither Basic nor Bearer"};
    while (str_take_prefix(&header, " "))
        continue;
    if (header.len <= 0)
        return;
    arena_init(&a, ARENA_BYTES_MAX);
    if (str_eq_nocase(scheme, "Basic")) {
        out->scheme = "Basic";
        out->cause = verify_basic(s, header, &a, out);
    } else if (str_eq_nocase(scheme, "Bearer")) {
        out->scheme = "Bearer";
        out->cause = verify_bearer(s, header, &a, out);
    }
    arena_deinit(&a);
}

bool http_credentials_still_hold(const struct http_credentials *c, const struct user_table *users,
                                 int64_t now_unix_ms)
{
    if (!sasl_mechanism_is_scram(c->mechanism))
        return c->mechanism == SASL_PLAIN || now_unix_ms < c->expires_unix_ms;

    const struct scram_credential *now =
        user_table_find(users, (int32_t)c->mechanism, str_from(c->user));

    return now != NULL &&
           CRYPTO_memcmp(now->stored_key.ptr, c->stored_key, (size_t)now->stored_key.len) == 0;
}
