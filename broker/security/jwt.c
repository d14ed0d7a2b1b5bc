#include "broker/security/jwt.h"

#include <cjose/cjose.h>
#include <jansson.h>
#include <openssl/err.h>
#include <stdatomic.h>
#include <stdlib.h>

#include "broker/config/config_keys.h"
#include "broker/security/sasl_server.h"
#include "broker/security/sasl_text.h"

/* Decoding needs less than two bytes for each one of the token. */
#define SCRATCH_BYTES_MAX ((size_t)4 * JWT_BYTES_MAX)
/* A token without a key id is tried with at most so many keys. */
#define TRIES_MAX       8
#define SECONDS_MAX     4e12 /* as milliseconds, this still fits easily */
#define RSA_BITS_MAX    16384
#define MALFORMED_TOKEN "the token is not a signed JWT"

struct key {
    json_t *description;
    cjose_jwk_t *jwk;
};

struct jwt_keys {
    atomic_int references;
    int count;
    struct key keys[JWT_KEYS_MAX];
};

static const struct algorithm {
    const char *name, *key_type, *curve;
    int32_t signature_bytes; /* 0: as long as the key */
} algorithms[] = {
    {"RS256", "RSA", NULL, 0},    {"RS384", "RSA", NULL, 0},    {"RS512", "RSA", NULL, 0},
    {"PS256", "RSA", NULL, 0},    {"PS384", "RSA", NULL, 0},    {"PS512", "RSA", NULL, 0},
    {"ES256", "EC", "P-256", 64}, {"ES384", "EC", "P-384", 96}, {"ES512", "EC", "P-521", 132},
};

/* Returns NULL if the member is missing or is not a string. */
static const char *text_of(const json_t *object, const char *name)
{
    return json_string_value(json_object_get(object, name));
}

static bool has_text(const json_t *object, const char *name, const char *expected)
{
    const char *text = text_of(object, name);

    return text != NULL && strcmp(text, expected) == 0;
}

static bool lacks_or_has_text(const json_t *object, const char *name, const char *expected)
{
    return json_object_get(object, name) == NULL || has_text(object, name, expected);
}

/* ---- keys ---- */

static bool key_fits(const json_t *key, const struct algorithm *a)
{
    return has_text(key, "kty", a->key_type) && lacks_or_has_text(key, "alg", a->name) &&
           lacks_or_has_text(key, "use", "sig") &&
           (a->curve == NULL || has_text(key, "crv", a->curve));
}

/* Decodes a number of the key into the arena. */
static bool number_of(const json_t *key, const char *name, struct arena *a, uint8_t **bytes,
                      size_t *size)
{
    struct bytes b;

    if (!base64url_decode(a, str_from(text_of(key, name)), &b) || b.len == 0)
        return false;
    *bytes = (uint8_t *)b.ptr; /* cjose only reads it */
    *size = (size_t)b.len;
    return true;
}

static cjose_jwk_t *import_rsa(const json_t *key, struct arena *a)
{
    cjose_jwk_rsa_keyspec spec = {.n = NULL};

    if (!number_of(key, "n", a, &spec.n, &spec.nlen) ||
        !number_of(key, "e", a, &spec.e, &spec.elen))
        return NULL;
    for (; spec.nlen > 0 && spec.n[0] == 0; spec.nlen--)
        spec.n++;
    if (spec.nlen * 8 < JWT_RSA_BITS_MIN || spec.nlen * 8 > RSA_BITS_MAX)
        return NULL;
    return cjose_jwk_create_RSA_spec(&spec, NULL);
}

static cjose_jwk_t *import_ec(const json_t *key, struct arena *a)
{
    cjose_jwk_ec_keyspec spec = {.crv = has_text(key, "crv", "P-256")   ? CJOSE_JWK_EC_P_256
                                        : has_text(key, "crv", "P-384") ? CJOSE_JWK_EC_P_384
                                                                        : CJOSE_JWK_EC_P_521};

    if (!number_of(key, "x", a, &spec.x, &spec.xlen) ||
        !number_of(key, "y", a, &spec.y, &spec.ylen))
        return NULL;
    return cjose_jwk_create_EC_spec(&spec, NULL);
}

/* Returns NULL if the key cannot verify any token. Only its public numbers are read. */
static cjose_jwk_t *import_key(const json_t *key)
{
    bool is_usable = false;
    struct arena a;

    for (size_t i = 0; i < ARRAY_COUNT(algorithms); i++)
        is_usable |= key_fits(key, &algorithms[i]);
    if (!is_usable)
        return NULL;
    arena_init(&a, SCRATCH_BYTES_MAX);

    cjose_jwk_t *jwk = has_text(key, "kty", "RSA") ? import_rsa(key, &a) : import_ec(key, &a);

    arena_deinit(&a);
    ERR_clear_error();
    return jwk;
}

enum err jwt_keys_parse(struct str json, struct jwt_keys **out, struct errmsg *why)
{
    json_t *set = json_loadb(json.len > 0 ? json.ptr : "", (size_t)MAX(json.len, 0), 0, NULL);
    json_t *list = json_object_get(set, "keys");
    struct jwt_keys *k = xcalloc(1, sizeof *k);

    atomic_init(&k->references, 1);
    for (size_t i = 0; i < json_array_size(list) && k->count < JWT_KEYS_MAX; i++) {
        cjose_jwk_t *jwk = import_key(json_array_get(list, i));

        if (jwk != NULL)
            k->keys[k->count++] = (struct key){json_incref(json_array_get(list, i)), jwk};
    }
    if (!json_is_array(list))
        errmsg_set(why, "it is not a JSON object with the array \"keys\"");
    else if (k->count == 0)
        errmsg_set(why,
                   "it has no signing key; expected RSA with at least %d bits, or EC on P-256, "
                   "P-384 or P-521",
                   JWT_RSA_BITS_MIN);
    json_decref(set);
    if (k->count == 0) {
        jwt_keys_unref(k);
        return ERR_MALFORMED;
    }
    *out = k;
    return ERR_NONE;
}

int jwt_keys_count(const struct jwt_keys *k)
{
    return k->count;
}

struct jwt_keys *jwt_keys_ref(struct jwt_keys *k)
{
    atomic_fetch_add(&k->references, 1);
    return k;
}

void jwt_keys_unref(struct jwt_keys *k)
{
    if (k == NULL || atomic_fetch_sub(&k->references, 1) != 1)
        return;
    for (int i = 0; i < k->count; i++) {
        json_decref(k->keys[i].description);
        (void)cjose_jwk_release(k->keys[i].jwk);
    }
    free(k);
}

/* ---- the token's form and signature ---- */

struct token {
    struct arena arena;
    struct bytes header, payload, signature;
};

/* The caller deinitializes t->arena, also after a failure. */
static bool split(struct str text, struct token *t)
{
    arena_init(&t->arena, SCRATCH_BYTES_MAX);
    return text.len <= JWT_BYTES_MAX &&
           base64url_decode(&t->arena, sasl_take_field(&text, '.'), &t->header) &&
           base64url_decode(&t->arena, sasl_take_field(&text, '.'), &t->payload) &&
           base64url_decode(&t->arena, sasl_take_field(&text, '.'), &t->signature) &&
           str_is_null(text);
}

/* Duplicates are refused, because two readers might not take the same one. */
static json_t *parse_json(struct bytes b)
{
    return json_loadb((const char *)b.ptr, (size_t)b.len, JSON_REJECT_DUPLICATES, NULL);
}

static bool is_signed_by(struct str text, const cjose_jwk_t *jwk)
{
    cjose_jws_t *jws = cjose_jws_import(text.ptr, (size_t)text.len, NULL);
    bool is_valid = jws != NULL && cjose_jws_verify(jws, jwk, NULL);

    if (jws != NULL)
        cjose_jws_release(jws);
    ERR_clear_error();
    return is_valid;
}

static const char *check_signature(const struct jwt_keys *k, struct str text, const struct token *t,
                                   const json_t *header, bool *may_be_of_new_key)
{
    const char *id = text_of(header, "kid");
    const struct algorithm *a = algorithms, *end = algorithms + ARRAY_COUNT(algorithms);
    bool has_id = false;
    int tries = 0;

    if (text_of(header, "alg") == NULL || t->payload.len == 0)
        return MALFORMED_TOKEN;
    while (a < end && !has_text(header, "alg", a->name))
        a++;
    if (a == end)
        return "the token is unsigned, or its algorithm is not one of RS*, PS* and ES*";
    if (json_object_get(header, "crit") != NULL)
        return "the token's header has critical extensions, which are not supported";
    if (t->signature.len == 0 || (a->signature_bytes > 0 && t->signature.len != a->signature_bytes))
        return "the token's signature has a wrong length";
    for (const struct key *key = k->keys; key < k->keys + k->count && tries < TRIES_MAX; key++) {
        if (id != NULL && !has_text(key->description, "kid", id))
            continue;
        has_id = true;
        if (!key_fits(key->description, a))
            continue;
        if (is_signed_by(text, key->jwk))
            return NULL;
        tries++;
    }
    *may_be_of_new_key = id == NULL || !has_id;
    return !has_id      ? "the key set has no key with the token's key id"
           : tries == 0 ? "the token's algorithm does not fit its key"
                        : "the token's signature is wrong";
}

/* ---- claims ---- */

static bool time_of(const json_t *claims, const char *name, int64_t *unix_ms)
{
    const json_t *value = json_object_get(claims, name);
    double seconds = json_number_value(value);

    *unix_ms = (int64_t)(MIN(MAX(seconds, 0.0), SECONDS_MAX) * 1000);
    return json_is_number(value);
}

static bool has_audience(const json_t *claim, struct str audiences)
{
    for (size_t i = 0; i < json_array_size(claim); i++) {
        const char *name = json_string_value(json_array_get(claim, i));

        if (name != NULL && name[0] != '\0' && config_list_has(audiences, name))
            return true;
    }
    return json_string_length(claim) > 0 && config_list_has(audiences, json_string_value(claim));
}

/* Kafka requires the same claims. */
static const char *check_claims(const json_t *claims, const struct oauth_claims *expected,
                                int64_t now_ms, struct arena *a, struct jwt_verdict *v)
{
    struct str subject = config_trim(str_from(text_of(claims, expected->subject_claim)));
    int64_t skew_ms = expected->clock_skew_s * 1000, issued_ms, begins_ms = 0;

    if (subject.len <= 0 || subject.len > SASL_USER_BYTES_MAX ||
        !arena_str(a, subject, &v->subject))
        return "the token's subject is missing, empty or too long; see "
               "sasl.oauthbearer.sub.claim.name";
    if (!time_of(claims, "exp", &v->expires_unix_ms) || !time_of(claims, "iat", &issued_ms))
        return "the token has no numeric exp or iat claim";
    if (now_ms - skew_ms >= v->expires_unix_ms)
        return "the token has expired";
    if (json_object_get(claims, "nbf") != NULL &&
        (!time_of(claims, "nbf", &begins_ms) || now_ms + skew_ms < begins_ms))
        return "the token is not valid yet";
    if (expected->issuer != NULL && !has_text(claims, "iss", expected->issuer))
        return "the token's issuer is not sasl.oauthbearer.expected.issuer";
    if (expected->audiences.len > 0 &&
        !has_audience(json_object_get(claims, "aud"), expected->audiences))
        return "the token's audience is not in sasl.oauthbearer.expected.audience";
    return NULL;
}

struct jwt_verdict jwt_verify(const struct jwt_keys *keys, const struct oauth_claims *expected,
                              struct str token, int64_t now_unix_ms, struct arena *a)
{
    struct jwt_verdict v = {.cause = MALFORMED_TOKEN, .subject = STR_EMPTY};
    struct token t;

    if (split(token, &t)) {
        json_t *header = parse_json(t.header);

        v.cause = check_signature(keys, token, &t, header, &v.may_be_of_new_key);
        json_decref(header);
    }
    if (v.cause == NULL) {
        json_t *claims = parse_json(t.payload);

        v.cause = json_is_object(claims) ? check_claims(claims, expected, now_unix_ms, a, &v)
                                         : "the token's payload is not a JSON object";
        json_decref(claims);
    }
    arena_deinit(&t.arena);
    return v;
}

bool jwt_peek_expiry(struct str token, int64_t *unix_ms)
{
    struct token t;
    json_t *claims = split(token, &t) ? parse_json(t.payload) : NULL;
    bool has_expiry = time_of(claims, "exp", unix_ms);

    json_decref(claims);
    arena_deinit(&t.arena);
    return has_expiry;
}
