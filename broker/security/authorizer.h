/* broker/security/authorizer.h -- decides what a principal may do, as Kafka's StandardAuthorizer
 * does. Handlers use broker/network/authorize.h, which also writes the audit log.
 *
 * A1  A super user may do everything. super.users names the user or one of its groups.
 * A2  An ACL applies if its pattern matches the resource, its principal is the client's user, one
 *     of its groups or User:*, and its host is "*" or contains the client's address.
 * A3  An operation is denied if an applicable ACL denies it or All. Otherwise it is allowed if an
 *     applicable ACL allows it, All, or an operation that implies it. Read, Write, Delete and Alter
 *     imply Describe, and AlterConfigs implies DescribeConfigs. A denial implies nothing.
 * A4  If no ACL of any principal matches the resource, allow.everyone.if.no.acl.found decides.
 * A5  The cluster's ACLs and those of the node's ACL file count as one set.
 * A6  A right is explicit if A1 or A3 gives it. A4 never gives an explicit right.
 *
 * Thread: an authorizer never changes, so any thread may use it. A cache belongs to one thread.
 */
#ifndef FLUXMQ_BROKER_AUTHORIZER_H
#define FLUXMQ_BROKER_AUTHORIZER_H

#include "broker/security/principal.h"
#include "raft-meta/image/acl_table.h"

struct authorizer {
    struct str super_users; /* the value of super.users, borrowed from the configuration */
    bool allow_if_no_acl;
    struct acl_table file_acls;
};

/* The set of operations (ACL_BIT) that the principal may perform on the resource. */
uint32_t authorizer_operations(const struct authorizer *a, const struct acl_table *cluster_acls,
                               const struct principal *p, enum acl_resource resource,
                               struct str name);
/* The subset of those operations for which the principal has an explicit right (A6). */
uint32_t authorizer_explicit_operations(const struct authorizer *a,
                                        const struct acl_table *cluster_acls,
                                        const struct principal *p, enum acl_resource resource,
                                        struct str name);
/* The set of operations that the principal may perform on at least one resource of this type. */
uint32_t authorizer_operations_on_any(const struct authorizer *a,
                                      const struct acl_table *cluster_acls,
                                      const struct principal *p, enum acl_resource resource);

enum authorizer_rule {
    AUTHORIZER_SUPER_USER,
    AUTHORIZER_GRANT,
    AUTHORIZER_OPEN, /* A4 allows it */
    AUTHORIZER_DENIAL,
    AUTHORIZER_NO_GRANT,
};

struct authorizer_decision {
    bool is_allowed;
    enum authorizer_rule rule;
    struct errmsg reason; /* it names the deciding ACL or setting, and may hold users' text */
};

/* Why authorizer_operations() has or lacks one operation, which is not ACL_ALL. */
struct authorizer_decision authorizer_explain(const struct authorizer *a,
                                              const struct acl_table *cluster_acls,
                                              const struct principal *p,
                                              enum acl_operation operation,
                                              enum acl_resource resource, struct str name);

/* Remembers recent decisions of one authorizer in a fixed amount of memory. It forgets all of them
 * when it is given other ACLs, so it never returns a decision that is out of date. */
struct authorizer_cache;
struct authorizer_cache *authorizer_cache_new(const struct authorizer *a, uint64_t seed);
void authorizer_cache_free(struct authorizer_cache *c); /* NULL is harmless */
/* A number that rises whenever the cache is given other ACLs, as it may be by this call. */
uint64_t authorizer_cache_generation(struct authorizer_cache *c,
                                     const struct acl_table *cluster_acls);
/* As authorizer_operations(). If `name` is null, as authorizer_operations_on_any(). */
uint32_t authorizer_cache_operations(struct authorizer_cache *c,
                                     const struct acl_table *cluster_acls,
                                     const struct principal *p, enum acl_resource resource,
                                     struct str name);

#endif
