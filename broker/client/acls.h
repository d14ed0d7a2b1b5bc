/* broker/client/acls.h -- reads, creates and deletes the ACLs of a cluster, for `fluxmq acl`.
 *
 * Thread:    one.
 * Ownership: a list lives in `a->arena`, and borrows the strings of its ACLs.
 */
#ifndef FLUXMQ_BROKER_CLIENT_ACLS_H
#define FLUXMQ_BROKER_CLIENT_ACLS_H

#include <jansson.h>

#include "broker/client/router.h"
#include "raft-meta/image/acl.h"

/* A list of zeroes is empty. */
struct acl_list {
    struct acl *v;
    int32_t n, capacity;
};

void acls_add(struct admin *a, struct acl_list *l, const struct acl *acl);
/* Sorts by resource and principal, and removes duplicates. */
void acls_sort(struct acl_list *l);
/* The ACLs of `l` that the sorted list `others` does not have. */
struct acl_list acls_without(struct admin *a, const struct acl_list *l,
                             const struct acl_list *others);

/* Adds the cluster's ACLs that match the filter, and sorts the list. */
MUST_USE bool acls_describe(struct admin *a, const struct acl *filter, struct acl_list *out);
/* Denials are created first and deleted last, so that no right is wider in between than it is
 * before or after. If one ACL is refused, the others of its request still take effect. */
MUST_USE bool acls_change(struct admin *a, const struct acl_list *created,
                          const struct acl_list *deleted);

/* A new array of objects with the members of an ACL file. */
json_t *acls_json(const struct acl_list *l);
#define ACLS_COLUMNS                                                                               \
    "permission principal operation TYPE=resource_type NAME=resource_name PATTERN=pattern_type "   \
    "host"

/* These ignore case, '-' and '_'. If the word is wrong, the failure names the nearest one. */
MUST_USE bool acls_parse_operation(struct admin *a, struct str word, enum acl_operation *out);
MUST_USE bool acls_parse_resource(struct admin *a, struct str word, enum acl_resource *out);

/* Whether an ACL grants or denies an operation, as the authorizer reads it. */
bool acls_covers(const struct acl *acl, enum acl_operation operation);
#endif
