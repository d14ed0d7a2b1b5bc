/* tests/fuzz/kerberos_rules_fuzz.c -- the first line as sasl.kerberos.principal.to.local.rules, and
 * the rest as a principal. */
#include <stdlib.h>

#include "broker/security/kerberos_rules.h"
#include "broker/security/sasl_text.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct str principal = {(const char *)data, (int32_t)size};
    struct str text = sasl_take_field(&principal, '\n');
    struct kerberos_rules *rules = NULL;
    struct errmsg why;

    if (str_is_null(principal) || kerberos_rules_new(text, &rules, &why) != ERR_NONE)
        return 0;

    char *user = kerberos_rules_apply(rules, "HOME", principal);

    CHECK(user == NULL || (user[0] != '\0' && strlen(user) <= PRINCIPAL_NAME_BYTES_MAX &&
                           strpbrk(user, "/@") == NULL));
    free(user);
    kerberos_rules_free(rules);
    return 0;
}
