#include "broker/security/principal.h"

#include <openssl/sha.h>
#include <stdlib.h>
#include <string.h>

#include "broker/text/words.h"
#include "protocol/base/check.h"

struct principal *principal_new(struct str user, const char *host)
{
    size_t prefix = strlen(PRINCIPAL_USER_PREFIX);
    size_t name_length = prefix + (size_t)user.len;
    size_t host_length = strlen(host);
    struct principal *p = xcalloc(1, sizeof *p + name_length + 1 + host_length + 1);
    char *host_copy = p->text + name_length + 1;

    memcpy(p->text, PRINCIPAL_USER_PREFIX, sizeof PRINCIPAL_USER_PREFIX);
    if (user.len > 0)
        memcpy(p->text + prefix, user.ptr, (size_t)user.len);
    memcpy(host_copy, host, host_length + 1);
    p->name = (struct str){p->text, (int32_t)name_length};
    p->user = (struct str){p->text + prefix, user.len};
    p->host = (struct str){host_copy, (int32_t)host_length};
    p->references = 1;
    return p;
}

static int compare_names(const void *a, const void *b)
{
    return str_cmp(*(const struct str *)a, *(const struct str *)b);
}

struct principal *principal_new_in_groups(struct str user, struct str group_list, const char *host)
{
    const struct str prefix = STR_LIT(PRINCIPAL_GROUP_PREFIX);
    struct principal *p = principal_new(user, host);
    uint8_t digest[SHA256_DIGEST_LENGTH];

    for (int32_t i = 0; i < group_list.len; i++)
        p->group_count += group_list.ptr[i] == '\n';
    if (p->group_count == 0)
        return p;
    p->groups = xmalloc((size_t)p->group_count * (sizeof *p->groups + (size_t)prefix.len) +
                        2 * (size_t)group_list.len);

    char *at = (char *)(p->groups + p->group_count);

    p->group_list = str_put(&at, group_list);
    CHECK(SHA256((const uint8_t *)group_list.ptr, (size_t)group_list.len, digest) != NULL);
    memcpy(p->group_digest, digest, sizeof p->group_digest);
    for (int32_t g = 0; g < p->group_count; g++) {
        struct str name;

        CHECK(words_split(&group_list, '\n', &name));
        p->groups[g] = str_put(&at, prefix);
        p->groups[g].len += str_put(&at, name).len;
    }
    qsort(p->groups, (size_t)p->group_count, sizeof *p->groups, compare_names);
    return p;
}

struct principal *principal_new_anonymous(const char *host)
{
    return principal_new(str_from(PRINCIPAL_ANONYMOUS), host);
}

struct principal *principal_ref(struct principal *p)
{
    p->references++;
    return p;
}

void principal_unref(struct principal *p)
{
    if (p != NULL && --p->references == 0) {
        free(p->groups);
        free(p);
    }
}

bool principal_is(const struct principal *p, struct str name)
{
    return str_eq(name, p->name) ||
           (p->group_count > 0 &&
            bsearch(&name, p->groups, (size_t)p->group_count, sizeof name, compare_names) != NULL);
}

bool principal_names_group(struct str name)
{
    const struct str prefix = STR_LIT(PRINCIPAL_GROUP_PREFIX);

    return name.len > prefix.len && str_eq((struct str){name.ptr, prefix.len}, prefix);
}
