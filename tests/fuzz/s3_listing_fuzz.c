/* tests/fuzz/s3_listing_fuzz.c -- pages of ListObjectsV2, separated by zero bytes.
 *
 * A refused page changes nothing, and the accepted keys ascend and have the prefix.
 */
#include "broker/os/s3_listing.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct s3_listing l = {.entries = NULL};

    for (size_t at = 0, length; at < size; at += length + 1) {
        const char *page = (const char *)data + at, *token = l.token;
        size_t count = l.count;

        length = strnlen(page, size - at);
        if (s3_listing_add_page(&l, (struct str){page, (int32_t)length}, "p") != NULL)
            CHECK(l.count == count && l.token == token);
    }
    for (size_t i = 0; i < l.count; i++) {
        const struct s3_entry *e = &l.entries[i];

        CHECK(e->key[0] == 'p' && strlen(e->key) <= S3_OBJECT_KEY_BYTES_MAX && e->size >= 0);
        CHECK(i == 0 || strcmp(e[-1].key, e->key) < 0);
    }
    s3_listing_deinit(&l);
    return 0;
}
