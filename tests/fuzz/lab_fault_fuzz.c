/* tests/fuzz/lab_fault_fuzz.c -- any bytes as a fault of the lab. */
#include "broker/lab/fault.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct errmsg why = {""};
    struct fault f;

    if (!fault_parse((struct str){(const char *)data, (int32_t)size}, 3, &f, &why)) {
        CHECK(why.text[0] != '\0');
        return 0;
    }
    CHECK(memcmp(data, fault_name(f.kind), strlen(fault_name(f.kind))) == 0);
    CHECK(f.node >= 0 && f.node <= 3 && f.nth >= 0 && f.for_ms >= 0 && f.by_ms >= 0);
    if (f.kind == FAULT_ERROR && f.api != NULL)
        CHECK((fault_error(&f, f.api->key, FAULT_BEFORE) == ERR_NONE) !=
              (fault_error(&f, f.api->key, FAULT_AFTER) == ERR_NONE));
    return 0;
}
