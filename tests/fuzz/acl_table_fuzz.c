/* tests/fuzz/acl_table_fuzz.c -- any bytes as ACLs, hosts and filters.
 *
 * A line has four digits (resource, pattern, operation, permission), and then name, principal and
 * host between '|'. A text that is empty or missing is null. Each line is first a filter, for which
 * the table's indexes must find exactly what a plain list finds. Then it is added if it is valid.
 */
#include "raft-meta/image/acl_table.h"

#define ACLS_MAX 64

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static struct str take_until(struct str *rest, char separator)
{
    struct str part = {rest->ptr, 0};

    while (part.len < rest->len && part.ptr[part.len] != separator)
        part.len++;

    int32_t used = MIN(part.len + 1, rest->len);

    *rest = (struct str){rest->ptr + used, rest->len - used};
    return part.len > 0 ? part : STR_NULL;
}

static struct acl parse(struct str line)
{
    struct acl a = {.resource = (enum acl_resource)(line.ptr[0] & 15),
                    .pattern = (enum acl_pattern)(line.ptr[1] & 15),
                    .operation = (enum acl_operation)(line.ptr[2] & 15),
                    .permission = (enum acl_permission)(line.ptr[3] & 15)};

    line = (struct str){line.ptr + 4, line.len - 4};
    a.name = take_until(&line, '|');
    a.principal = take_until(&line, '|');
    a.host = take_until(&line, '|');
    return a;
}

static bool count_match(void *ctx, const struct acl *a)
{
    const struct acl_network *network = acl_table_network(a);

    CHECK(acl_network_contains(network, network) == (network->size != 0));
    ++*(int *)ctx;
    return true;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct str rest = {(const char *)data, (int32_t)MIN(size, (size_t)1 << 16)};
    struct acl list[ACLS_MAX];
    struct acl_table t = {0};
    struct errmsg why;
    int count = 0;

    while (rest.len > 0 && count < ACLS_MAX) {
        struct str line = take_until(&rest, '\n');

        if (line.len < 4)
            continue;

        struct acl a = parse(line);
        int expected = 0, found = 0;

        for (int i = 0; i < count; i++)
            expected += acl_filter_matches(&a, &list[i]);
        if (acl_filter_is_valid(&a)) {
            acl_table_find(&t, &a, count_match, &found);
            CHECK(found == expected);
        }
        if (!str_is_null(a.host) && acl_check(&a, &why) == ERR_NONE && !acl_table_has(&t, &a)) {
            CHECK(acl_table_put(&t, &a));
            list[count++] = a;
        }
    }
    while (count > 0)
        acl_table_remove(&t, &list[--count]);
    CHECK(acl_table_count(&t) == 0 && pmap_count(&t.by_principal) == 0 && t.text_bytes == 0);
    acl_table_drop(&t);
    return 0;
}
