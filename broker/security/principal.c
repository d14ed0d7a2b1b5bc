#include "broker/security/principal.h"

#include <stdlib.h>
#include <string.h>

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
    if (p != NULL && --p->references == 0)
        free(p);
}
