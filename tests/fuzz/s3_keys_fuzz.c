/* tests/fuzz/s3_keys_fuzz.c -- any bytes as the JSON or the XML of a source of credentials.
 *
 * Accepted keys expire, and cannot add a line to a request.
 */
#include "broker/os/s3_keys.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void check(const struct s3_keys *k)
{
    CHECK(k->access_key_id[0] != '\0' && k->secret[0] != '\0' && k->expiry_ms != INT64_MAX);
    CHECK(strpbrk(k->access_key_id, "\r\n") == NULL && strpbrk(k->token, "\r\n") == NULL);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    const struct str document = {(const char *)data, (int32_t)size};
    struct s3_keys keys;

    if (s3_keys_parse_json(&keys, document) == NULL)
        check(&keys);
    if (s3_keys_parse_xml(&keys, document) == NULL)
        check(&keys);
    return 0;
}
