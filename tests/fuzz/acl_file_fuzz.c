/* tests/fuzz/acl_file_fuzz.c -- any bytes as the file of acl.config.file.
 *
 * The result is either a table of valid ACLs, or one line that starts with the path.
 */
#include "broker/security/acl_file.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static bool check_acl(void *ctx, const struct acl *a)
{
    CHECK(acl_check_new(a, ctx) == ERR_NONE);
    return true;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct acl_table t = {0};
    struct errmsg why = {""};

    if (acl_file_parse("path", (const char *)data, size, &t, &why) != ERR_NONE) {
        CHECK(strncmp(why.text, "path:", 5) == 0 && strchr(why.text, '\n') == NULL);
        CHECK(acl_table_count(&t) == 0);
    }
    acl_table_find(&t, &ACL_FILTER_ALL, check_acl, &why);
    acl_table_drop(&t);
    return 0;
}
