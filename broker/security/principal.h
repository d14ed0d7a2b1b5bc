/* broker/security/principal.h -- the identity on whose behalf a connection sends requests.
 *
 * Every connection has a principal. It starts as User:ANONYMOUS, and mTLS or SASL replaces it. A
 * request takes the principal that its connection has when the request starts, and keeps it after
 * the connection has closed.
 *
 * Thread:    a principal never changes, so any thread may read it. Only the connection's worker may
 *            call principal_ref() and principal_unref().
 */
#ifndef FLUXMQ_BROKER_PRINCIPAL_H
#define FLUXMQ_BROKER_PRINCIPAL_H

#include <stdbool.h>

#include "protocol/base/bytes.h"

#define PRINCIPAL_USER_PREFIX  "User:"
#define PRINCIPAL_ANONYMOUS    "ANONYMOUS"
#define PRINCIPAL_GROUP_PREFIX "Group:"
#define PRINCIPAL_DIGEST_BYTES 16

struct principal {
    /* Each of these strings ends with a NUL, which its length does not count. */
    struct str name; /* as an ACL names it: "User:alice" */
    struct str user; /* without the type, as a quota names it: "alice" */
    struct str host; /* the client's address, as stream_peer_host() gives it */
    /* The user's groups as ACLs name them ("Group:ops"), sorted. They have no NUL at their end. */
    struct str *groups;
    int32_t group_count;
    struct str group_list;                        /* as it was given to principal_new_in_groups() */
    uint8_t group_digest[PRINCIPAL_DIGEST_BYTES]; /* from SHA-256 of that list */
    uint64_t login_ns; /* when a connection got this principal; otherwise 0 */
    int references;
    char text[];
};

struct principal *principal_new(struct str user, const char *host);
/* In `group_list`, a newline follows each name. A name is not empty, and has no NUL. */
struct principal *principal_new_in_groups(struct str user, struct str group_list, const char *host);
struct principal *principal_new_anonymous(const char *host);
struct principal *principal_ref(struct principal *p);
/* `p` may be NULL. */
void principal_unref(struct principal *p);

/* Whether `name`, as in an ACL, is the user's or that of one of its groups. */
bool principal_is(const struct principal *p, struct str name);
bool principal_names_group(struct str name);

#endif
