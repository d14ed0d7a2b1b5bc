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
        fail_msg("%s: found \"%s\", expected \"%s\"", input, v.cause, cause);
}

static void only_strong_public_keys_are_in_the_set(void **state)
{
    static const char *const useless[] = {
        "", "[]", "{'keys':[]}", "{'keys':[{'kty':'RSA'}]}",
        "{'keys':[{'kty':'EC','crv':'P-256','x':'AA','y':'AA'}]}"};
    struct fixture *f = *state;
    struct jwt_keys *keys = NULL;
    struct errmsg why;

    assert_int_equal(jwt_keys_count(f->keys), 3);
    for (size_t i = 0; i < ARRAY_COUNT(useless); i++)
        assert_int_equal(jwt_keys_parse(str_from(json_of(f, useless[i])), &keys, &why),
                         ERR_MALFORMED);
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
        {FOREIGN, false, "{'alg':'ES256','kid':'1'}", "signature is wrong"},
        {FOREIGN, true, "{'alg':'ES256'}", "signature is wrong"},
        {FOREIGN, true, "{'alg':'ES256','kid':'new'}", "no key with"},
        {P256, false, "{'alg':'ES256','kid':'0'}", "does not fit"},
        {P256, false, "{'alg':'ES384','kid':'1'}", "wrong length"},
        {SHORT_RSA, true, "{'alg':'RS256','kid':'3'}", "no key with"},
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
        cmocka_unit_test(the_signature_must_be_by_a_key_of_the_set),
        cmocka_unit_test(a_truncated_or_changed_token_is_refused),
        cmocka_unit_test(claims_are_checked_with_the_clock_skew),
        cmocka_unit_test(the_subject_may_be_another_claim),
    };

    return cmocka_run_group_tests(tests, setup, teardown);
}
