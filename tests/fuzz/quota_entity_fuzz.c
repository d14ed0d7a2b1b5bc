/* Any bytes as the name of a quota resource: what is decoded lies inside the name, and is encoded
 * to the same name again. */
#include "broker/security/quota_entity.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct str name = {(const char *)data, (int32_t)size};
    struct quota_resource_name storage;
    struct quota_entity e;

    if (!quota_entity_decode(name, &e))
        return 0;
    for (int part = 0; part < QUOTA_PARTS; part++)
        CHECK(str_is_null(e.name[part]) ||
              (e.name[part].ptr > name.ptr &&
               e.name[part].ptr + e.name[part].len <= name.ptr + size));
    CHECK(str_eq(quota_entity_encode(&e, &storage), name));
    return 0;
}
