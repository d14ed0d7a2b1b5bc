/* tests/fuzz/jwt_fuzz.c -- any bytes as an OAuth key set, a newline, and a token.
 *
 * A token that is accepted has a subject and has not expired.
 */
#include "broker/security/jwt.h"
#include "broker/security/sasl_text.h"

#define INPUT_BYTES_MAX ((size_t)1 << 20)
#define NOW_MS          1500000

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    const struct oauth_claims expected = {
        .audiences = STR_LIT("kafka"), .issuer = "me", .subject_claim = "sub"};
    struct str token = {(const char *)data, (int32_t)MIN(size, INPUT_BYTES_MAX)};
    struct str key_set = sasl_take_field(&token, '\n');
    struct jwt_keys *keys = NULL;
    struct errmsg why = {""};
    int64_t expires_ms = 0;
    bool has_expiry = jwt_peek_expiry(token, &expires_ms);
    struct arena a;

    if (jwt_keys_parse(key_set, &keys, &why) != ERR_NONE) {
        CHECK(why.text[0] != '\0');
        return 0;
    }
    arena_init(&a, INPUT_BYTES_MAX);

    struct jwt_verdict v = jwt_verify(keys, &expected, token, NOW_MS, &a);

    CHECK(v.cause != NULL || (v.subject.len > 0 && has_expiry && expires_ms > NOW_MS));
    arena_deinit(&a);
    jwt_keys_unref(keys);
    return 0;
}
