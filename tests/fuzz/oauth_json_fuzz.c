/* tests/fuzz/oauth_json_fuzz.c -- any bytes as the JSON of a token or a key set.
 *
 * If Jansson accepts a document as it is, the rewriting does not change its meaning.
 */
#include "broker/security/oauth_json.h"

#define INPUT_BYTES_MAX ((size_t)1 << 20)

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct str text = {size > 0 ? (const char *)data : "", (int32_t)MIN(size, INPUT_BYTES_MAX)};
    json_t *ours = oauth_json_parse(text, 0);
    json_t *strict = json_loadb(text.ptr, (size_t)text.len, JSON_DECODE_INT_AS_REAL, NULL);
    int32_t brackets = 0;

    for (int32_t i = 0; i < text.len; i++)
        brackets += text.ptr[i] == '[' || text.ptr[i] == '{';
    /* Jansson overlooks a zero byte after a number or a word. */
    if (strict != NULL && memchr(text.ptr, '\0', (size_t)text.len) == NULL)
        CHECK(ours != NULL && (brackets > OAUTH_JSON_DEPTH_MAX || json_equal(ours, strict)));
    json_decref(ours);
    json_decref(strict);
    return 0;
}
