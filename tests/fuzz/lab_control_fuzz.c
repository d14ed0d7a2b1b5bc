/* tests/fuzz/lab_control_fuzz.c -- any bytes as a request on the lab's control socket. */
#include "broker/lab/control.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct control_request q;
    struct errmsg why = {""};

    if (!control_parse((struct str){(const char *)data, (int32_t)size}, 3, &q, &why))
        CHECK(why.text[0] != '\0');
    else if (q.action == CONTROL_CHECK)
        CHECK(q.wait_ms >= -1 &&
              (q.verdict.input == NULL || q.verdict.output != NULL || q.verdict.sink != NULL));
    else
        CHECK(q.fault.node >= 0 && q.fault.node <= 3);
    json_decref(q.json);
    return 0;
}
