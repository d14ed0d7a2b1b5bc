/* tests/fuzz/tier_formats_fuzz.c -- a footer, a manifest or a page without its CRC, or a key.
 *
 * Whatever is accepted gives the same bytes when it is encoded again.
 */
#include <stdlib.h>

#include "protocol/records/crc32c.h"
#include "storage/tier/tier_manifest.h"
#include "storage/tier/tier_object.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void check_same(struct bytes in, uint8_t *again, const size_t *size)
{
    CHECK(*size == (size_t)in.len && memcmp(in.ptr, again, *size) == 0);
    free(again);
}

static void try_key(const char *text)
{
    struct tier_place place;
    enum tier_kind kind;
    struct tier_name name;

    if (tier_key_parse("p", text, &place, &kind, &name))
        CHECK(strcmp(tier_key_of("p", &place, kind, name).text, text) == 0);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    uint8_t *copy = xcalloc(1, size + 4);
    const struct bytes in = {copy, (int32_t)size + 4};
    struct tier_footer footer;
    struct tier_manifest manifest;
    struct tier_page page;
    size_t encoded;

    if (size > 0)
        memcpy(copy, data, size);
    try_key((const char *)copy);
    store_be32(copy + size, crc32c(0, copy, size));
    if (tier_footer_decode(in, &footer))
        check_same(in, tier_footer_encode(&footer, &encoded), &encoded);
    if (tier_manifest_decode(in, &manifest))
        check_same(in, tier_manifest_encode(&manifest, &encoded), &encoded);
    if (tier_page_decode(in, &page))
        check_same(in, tier_page_encode(&page, &encoded), &encoded);
    tier_footer_deinit(&footer);
    tier_manifest_deinit(&manifest);
    tier_page_deinit(&page);
    free(copy);
    return 0;
}
