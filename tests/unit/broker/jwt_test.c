/* OAuth tokens: algorithms, keys and claims. Single quotes in the JSON here stand for double ones.
 */
#include "broker/security/jwt.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <cmocka.h>

#include <cjose/cjose.h>
#include <jansson.h>
#include <openssl/evp.h>

#include "broker/security/sasl_text.h"
#include "protocol/base/base64.h"

#define NOW_MS 1500000
#define TIMES  "'iat':1000,'exp':2000"
#define CLAIMS "{'sub':'alice','iss':'me','aud':'kafka'," TIMES "}"

enum key { LONG_RSA, P256, P384, SHORT_RSA, SYMMETRIC, FOREIGN, KEYS };

struct fixture {
    cjose_jwk_t *private_keys[KEYS]; /* the id of each is its number; FOREIGN is not in the set */
    struct jwt_keys *keys;
    struct oauth_claims expected;
    struct arena a;
};

static char *json_of(struct fixture *f, const char *text)
{
    char *json = (char *)arena_printf(&f->a, "%s", text).ptr;

    for (char *p = json; (p = strchr(p, '\'')) != NULL;)
        *p = '"';
    return json;
}

static int setup(void **state)
{
    struct fixture *f = xcalloc(1, sizeof *f);
    struct str list = STR_LIT("7");
    struct errmsg why;

    arena_init(&f->a, (size_t)1 << 20);
    f->private_keys[LONG_RSA] = cjose_jwk_create_RSA_random(2048, NULL, 0, NULL);
    f->private_keys[P256] = cjose_jwk_create_EC_random(CJOSE_JWK_EC_P_256, NULL);
    f->private_keys[P384] = cjose_jwk_create_EC_random(CJOSE_JWK_EC_P_384, NULL);
    f->private_keys[SHORT_RSA] = cjose_jwk_create_RSA_random(1024, NULL, 0, NULL);
    f->private_keys[SYMMETRIC] = cjose_jwk_create_oct_random(256, NULL);
    f->private_keys[FOREIGN] = cjose_jwk_create_EC_random(CJOSE_JWK_EC_P_256, NULL);
    for (int k = 0; k < FOREIGN; k++) {
        assert_true(
            cjose_jwk_set_kid(f->private_keys[k], arena_printf(&f->a, "%d", k).ptr, 1, NULL));

        char *key = cjose_jwk_to_json(f->private_keys[k], true, NULL);

        list = arena_printf(&f->a, "%s,%s", list.ptr, key);
        free(key);
    }
    assert_int_equal(
        jwt_keys_parse(arena_printf(&f->a, "{\"keys\":[%s]}", list.ptr), &f->keys, &why), ERR_NONE);
    f->expected = (struct oauth_claims){.audiences = STR_LIT("other, kafka"),
                                        .issuer = "me",
                                        .subject_claim = "sub",
                                        .clock_skew_s = 30};
    *state = f;
    return 0;
}

static int teardown(void **state)
{
    struct fixture *f = *state;

    for (int k = 0; k < KEYS; k++)
        (void)cjose_jwk_release(f->private_keys[k]);
    jwt_keys_unref(f->keys);
    arena_deinit(&f->a);
    free(f);
    return 0;
}

static struct str sign(struct fixture *f, enum key key, const char *header, const char *claims)
{
    json_t *fields = json_loads(json_of(f, header), 0, NULL);
    cjose_jws_t *jws = cjose_jws_sign(f->private_keys[key], fields,
                                      (const uint8_t *)json_of(f, claims), strlen(claims), NULL);
    const char *text = NULL;

    assert_true(jws != NULL && cjose_jws_export(jws, &text, NULL));

    struct str token = arena_printf(&f->a, "%s", text);

    cjose_jws_release(jws);
    json_decref(fields);
    return token;
}

static struct jwt_verdict verify(struct fixture *f, struct str token)
{
    return jwt_verify(f->keys, &f->expected, token, NOW_MS, &f->a);
}

/* `cause` is a part of the expected one, or NULL for a valid token. */
static void assert_cause(struct jwt_verdict v, const char *cause, const char *input)
{
    if (cause == NULL ? v.cause != NULL : v.cause == NULL || strstr(v.cause, cause) == NULL)
        fail_msg("%s: found \"%s\", expected \"%s\"", input, v.cause != NULL ? v.cause : "valid",
                 cause != NULL ? cause : "valid");
}

static void only_strong_public_keys_are_in_the_set(void **state)
{
    static const char *const malformed[] = {"", "[]", "{}", "{'keys':7}", "{'keys':["};
    static const char *const empty[] = {"{'keys':[]}", "{'keys':null}", "{'keys':[{'kty':'RSA'}]}",
                                        "{'keys':[{'kty':'EC','crv':'P-256','x':'AA','y':'AA'}]}"};
    struct fixture *f = *state;
    struct jwt_keys *keys = NULL;
    struct errmsg why;

    assert_int_equal(jwt_keys_count(f->keys), 3);
    for (size_t i = 0; i < ARRAY_COUNT(malformed); i++)
        assert_int_equal(jwt_keys_parse(str_from(json_of(f, malformed[i])), &keys, &why),
                         ERR_MALFORMED);
    for (size_t i = 0; i < ARRAY_COUNT(empty); i++) {
        assert_int_equal(jwt_keys_parse(str_from(json_of(f, empty[i])), &keys, &why), ERR_NONE);
        assert_int_equal(jwt_keys_count(keys), 0);
        jwt_keys_unref(keys);
    }
}

static struct jwt_verdict verify_with(struct fixture *f, const char *key_set, struct str token)
{
    struct jwt_keys *keys = NULL;
    struct errmsg why;

    if (jwt_keys_parse(str_from(json_of(f, key_set)), &keys, &why) != ERR_NONE)
        fail_msg("%s: %s", key_set, why.text);

    struct jwt_verdict v = jwt_verify(keys, &f->expected, token, NOW_MS, &f->a);

    jwt_keys_unref(keys);
    return v;
}

static struct bytes modulus_of(struct fixture *f)
{
    char *text = cjose_jwk_to_json(f->private_keys[LONG_RSA], false, NULL);
    json_t *key = json_loads(text, 0, NULL);
    struct bytes modulus;

    assert_true(
        base64url_decode(&f->a, str_from(json_string_value(json_object_get(key, "n"))), &modulus));
    json_decref(key);
    free(text);
    return modulus;
}

static void a_key_serves_only_its_purpose(void **state)
{
    static const char *const cases[][2] = {
        {"'key_ops':['sign','verify']", NULL},
        {"'key_ops':null,'use':null,'alg':null", NULL},
        {"'alg':'RSA','x5c':['AAAA'],'serial':18446744073709551615", NULL},
        {"'key_ops':['encrypt','wrapKey']", "key_ops"},
        {"'key_ops':['sign'],'use':'sig'", "key_ops"},
        {"'key_ops':[]", "key_ops"},
        {"'key_ops':'verify'", "key_ops"},
        {"'key_ops':['verify\\u0000']", "key_ops"},
        {"'key_ops':['verify'],'use':'enc'", "key_ops"},
        {"'alg':'RSA-OAEP'", "not supported"},
        {"'alg':'PS256'", "does not fit"},
    };
    struct fixture *f = *state;
    struct str token = sign(f, LONG_RSA, "{'alg':'RS256'}", CLAIMS);
    struct str modulus = base64url_encode(&f->a, modulus_of(f));

    for (size_t i = 0; i < ARRAY_COUNT(cases); i++) {
        struct str set = arena_printf(&f->a, "{'keys':[{'kty':'RSA','e':'AQAB','n':'%s',%s}]}",
                                      modulus.ptr, cases[i][0]);

        assert_cause(verify_with(f, set.ptr, token), cases[i][1], cases[i][0]);
    }
}

static void other_forms_of_base64_are_read(void **state)
{
    struct fixture *f = *state;
    struct str token = sign(f, LONG_RSA, "{'alg':'RS256'}", CLAIMS);
    const char *padded = base64_encode(&f->a, modulus_of(f)).ptr, *dot = strrchr(token.ptr, '.');
    const char *moduli[] = {padded,
                            arena_printf(&f->a, "AAAA%.64s\\r\\n%s", padded, padded + 64).ptr};
    struct bytes signature;

    for (size_t i = 0; i < ARRAY_COUNT(moduli); i++) {
        struct str set = arena_printf(
            &f->a, "\xef\xbb\xbf{'keys':[{'kty':'new'},{'kty':'RSA','e':'AQAB','n':'%s'},\n]}",
            moduli[i]);

        assert_cause(verify_with(f, set.ptr, token), NULL, set.ptr);
    }
    assert_true(base64url_decode(&f->a, str_from(dot + 1), &signature));
    assert_null(verify(f, arena_printf(&f->a, "%.*s.%s", (int)(dot - token.ptr), token.ptr,
                                       base64_encode(&f->a, signature).ptr))
                    .cause);
}

static const char *encoded(struct fixture *f, const char *json)
{
    return base64url_encode(&f->a, sasl_bytes_of(str_from(json_of(f, json)))).ptr;
}

static void check_edwards_curve(struct fixture *f, const char *curve)
{
    EVP_PKEY *key = EVP_PKEY_Q_keygen(NULL, NULL, curve);
    EVP_MD_CTX *context = EVP_MD_CTX_new();
    struct str text =
        arena_printf(&f->a, "%s.%s", encoded(f, "{'alg':'EdDSA'}"), encoded(f, CLAIMS));
    uint8_t point[57], signature[114];
    size_t point_size = sizeof point, size = sizeof signature;

    assert_int_equal(EVP_PKEY_get_raw_public_key(key, point, &point_size), 1);
    assert_int_equal(EVP_DigestSignInit(context, NULL, NULL, NULL, key), 1);
    assert_int_equal(
        EVP_DigestSign(context, signature, &size, sasl_bytes_of(text).ptr, (size_t)text.len), 1);

    struct str set =
        arena_printf(&f->a, "{'keys':[{'kty':'OKP','crv':'%s','x':'%s'}]}", curve,
                     base64url_encode(&f->a, (struct bytes){point, (int32_t)point_size}).ptr);

    for (int is_changed = 0; is_changed <= 1; is_changed++) {
        signature[0] ^= (uint8_t)is_changed;

        struct str token =
            arena_printf(&f->a, "%s.%s", text.ptr,
                         base64url_encode(&f->a, (struct bytes){signature, (int32_t)size}).ptr);

        assert_cause(verify_with(f, set.ptr, token), is_changed ? "signature is wrong" : NULL,
                     curve);
    }
    EVP_MD_CTX_free(context);
    EVP_PKEY_free(key);
}

static void eddsa_is_verified(void **state)
{
    check_edwards_curve(*state, "Ed25519");
    check_edwards_curve(*state, "Ed448");
}

static void the_signature_must_be_by_a_key_of_the_set(void **state)
{
    static const struct {
        enum key key;
        bool may_be_of_new_key;
        const char *header, *cause;
    } cases[] = {
        {LONG_RSA, false, "{'alg':'RS256','kid':'0'}", NULL},
        {LONG_RSA, false, "{'alg':'PS512','kid':'0'}", NULL},
        {P256, false, "{'alg':'ES256','kid':'1'}", NULL},
        {P384, false, "{'alg':'ES384'}", NULL},
        {FOREIGN, true, "{'alg':'ES256','kid':'1'}", "signature is wrong"},
        {FOREIGN, true, "{'alg':'ES256'}", "signature is wrong"},
        {FOREIGN, true, "{'alg':'ES256','kid':'new'}", "no key with"},
        {P256, true, "{'alg':'ES256','kid':'0'}", "does not fit"},
        {P256, false, "{'alg':'ES384','kid':'1'}", "wrong length"},
        {SHORT_RSA, true, "{'alg':'RS256','kid':'3'}", "too short"},
        {SYMMETRIC, false, "{'alg':'HS256','kid':'4'}", "its algorithm is not"},
        {P256, false, "{'alg':'ES256','kid':'1','crit':['b64']}", "critical"},
    };
    struct fixture *f = *state;

    for (size_t i = 0; i < ARRAY_COUNT(cases); i++) {
        struct jwt_verdict v = verify(f, sign(f, cases[i].key, cases[i].header, CLAIMS));

        assert_cause(v, cases[i].cause, cases[i].header);
        assert_int_equal(v.may_be_of_new_key, cases[i].may_be_of_new_key);
        assert_true(str_eq_lit(v.subject, cases[i].cause == NULL ? "alice" : ""));
    }
    assert_cause(verify(f, STR_LIT("eyJhbGciOiJub25lIn0.eyJzdWIiOiJhbGljZSJ9.")), "unsigned",
                 "none");
}

static void a_truncated_or_changed_token_is_refused(void **state)
{
    struct fixture *f = *state;
    struct str token = sign(f, P256, "{'alg':'ES256','kid':'1'}", CLAIMS);
    char *text = (char *)token.ptr;

    for (int32_t size = 0; size < token.len; size++)
        assert_non_null(verify(f, (struct str){text, size}).cause);
    for (int32_t at = 0; at < token.len - 1; at++) { /* the last digit has unused bits */
        text[at] ^= 1;
        assert_non_null(verify(f, token).cause);
        text[at] ^= 1;
    }
    assert_null(verify(f, token).cause);
}

static void claims_are_checked_with_the_clock_skew(void **state)
{
    static const char *const cases[][2] = {
        {"'aud':['x','kafka'],'iss':'me'," TIMES, NULL},
        {"'aud':['x',7],'iss':'me'," TIMES, "audience"},
        {"'aud':'','iss':'me'," TIMES, "audience"},
        {"'iss':'me'," TIMES, "audience"},
        {"'aud':'kafka','iss':'mee'," TIMES, "issuer"},
        {"'aud':'kafka'," TIMES, "issuer"},
        {"'aud':'kafka','iss':'me','iat':1,'exp':1470.5", NULL},
        {"'aud':'kafka','iss':'me','iat':1,'exp':1470", "expired"},
        {"'aud':'kafka','iss':'me','iat':1,'exp':1e300", NULL},
        {"'aud':'kafka','iss':'me','iat':1,'exp':'2000'", "no numeric"},
        {"'aud':'kafka','iss':'me','exp':2000", "no numeric"},
        {"'aud':'kafka','iss':'me','nbf':1530," TIMES, NULL},
        {"'aud':'kafka','iss':'me','nbf':1531," TIMES, "not valid yet"},
        {"'aud':'kafka','iss':'me','sub':'admin'," TIMES, "not a JSON object"},
    };
    struct fixture *f = *state;

    for (size_t i = 0; i < ARRAY_COUNT(cases); i++) {
        const char *claims = arena_printf(&f->a, "{'sub':'alice',%s}", cases[i][0]).ptr;

        assert_cause(verify(f, sign(f, P256, "{'alg':'ES256'}", claims)), cases[i][1], claims);
    }
}

/* Kafka accepts each of these. */
static void unused_claims_are_ignored(void **state)
{
    struct fixture *f = *state;
    char deep[2 * 3000 + 5] = "'x':";
    const char *const members[] = {"'x':18446744073709551615",
                                   "'x':[-1e400,007]",
                                   "'x':'a\\u0000b','\\u0000':1",
                                   "'\\ud800':'\\udc00\\ud83d\\ude00','\\ud801':1",
                                   "'x':'\xff\t\n\\q\\\\'",
                                   "'nbf':null",
                                   deep};

    memset(deep + 4, '[', 3000);
    memset(deep + 4 + 3000, ']', 3000);
    for (size_t i = 0; i < ARRAY_COUNT(members); i++) {
        struct str claims = arena_printf(&f->a, "{%s,%s", members[i], &CLAIMS[1]);
        struct str token = sign(f, P256, "{'alg':'ES256','crit':[]}", claims.ptr);
        int64_t expires_ms = 0;

        assert_cause(verify(f, token), NULL, claims.ptr);
        assert_true(jwt_peek_expiry(token, &expires_ms) && expires_ms == 2000000);
    }
}

static void a_zero_character_does_not_end_a_claim(void **state)
{
    static const char *const cases[][2] = {
        {"{'sub':'alice\\u0000x','iss':'me','aud':'kafka'," TIMES "}", "subject"},
        {"{'sub':'alice\\ud800','iss':'me','aud':'kafka'," TIMES "}", "subject"},
        {"{'sub\\u0000':'alice','iss':'me','aud':'kafka'," TIMES "}", "subject"},
        {"{'sub':'alice','iss':'me\\u0000x','aud':'kafka'," TIMES "}", "issuer"},
        {"{'sub':'alice','iss':'me','aud':['kafka\\u0000']," TIMES "}", "audience"},
    };
    struct fixture *f = *state;

    for (size_t i = 0; i < ARRAY_COUNT(cases); i++)
        assert_cause(verify(f, sign(f, P256, "{'alg':'ES256'}", cases[i][0])), cases[i][1],
                     cases[i][0]);
}

static void the_subject_may_be_another_claim(void **state)
{
    struct fixture *f = *state;
    const struct oauth_claims by_mail = {.audiences = STR_EMPTY, .subject_claim = "email"};
    struct str token = sign(f, P256, "{'alg':'ES256'}", "{'sub':'1','email':'a@b'," TIMES "}");
    struct jwt_verdict v = jwt_verify(f->keys, &by_mail, token, NOW_MS, &f->a);
    int64_t expires_ms = 0;

    assert_null(v.cause);
    assert_true(str_eq_lit(v.subject, "a@b"));
    assert_true(jwt_peek_expiry(token, &expires_ms) && expires_ms == v.expires_unix_ms);
    assert_int_equal(expires_ms, 2000000);
    token = sign(f, P256, "{'alg':'ES256'}", CLAIMS);
    assert_cause(jwt_verify(f->keys, &by_mail, token, NOW_MS, &f->a), "subject", CLAIMS);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(only_strong_public_keys_are_in_the_set),
        cmocka_unit_test(a_key_serves_only_its_purpose),
        cmocka_unit_test(other_forms_of_base64_are_read),
        cmocka_unit_test(eddsa_is_verified),
        cmocka_unit_test(the_signature_must_be_by_a_key_of_the_set),
        cmocka_unit_test(a_truncated_or_changed_token_is_refused),
        cmocka_unit_test(claims_are_checked_with_the_clock_skew),
        cmocka_unit_test(unused_claims_are_ignored),
        cmocka_unit_test(a_zero_character_does_not_end_a_claim),
        cmocka_unit_test(the_subject_may_be_another_claim),
    };

    return cmocka_run_group_tests(tests, setup, teardown);
}
