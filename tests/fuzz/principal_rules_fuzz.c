/* tests/fuzz/principal_rules_fuzz.c -- the first line as ssl.principal.mapping.rules, and the rest
 * as a distinguished name. */
#include <stdlib.h>

#include "broker/tls/principal_rules.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    const char *text = (const char *)data, *end = size > 0 ? memchr(text, '\n', size) : NULL;
    struct principal_rules *rules = NULL;
    struct errmsg why;

    if (end == NULL ||
        principal_rules_new((struct str){text, (int32_t)(end - text)}, &rules, &why) != ERR_NONE)
        return 0;

    char *name = strndup(end + 1, size - (size_t)(end + 1 - text));
    char *user = principal_rules_apply(rules, name);

    CHECK(user == NULL || strlen(user) <= PRINCIPAL_NAME_BYTES_MAX);
    free(user);
    free(name);
    principal_rules_free(rules);
    return 0;
}
