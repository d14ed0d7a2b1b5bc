/* raft-meta/image/acl_table.h -- a set of ACLs, indexed by resource and by principal.
 *
 * Like the rest of the image, a table is persistent: a change copies O(log n) nodes and leaves
 * every shared version as it was. A table of zeroes is empty.
 *
 * Thread:    a table that is being changed belongs to one thread. Any thread may read a shared one.
 * Ownership: the table copies what is put into it, and lends what is found in it.
 */
#ifndef FLUXMQ_RAFT_META_ACL_TABLE_H
#define FLUXMQ_RAFT_META_ACL_TABLE_H

#include "raft-meta/image/acl.h"
#include "raft-meta/image/pmap.h"

#define ACL_TABLE_COUNT_MAX 250000
/* The sum of all names, principals and hosts. */
#define ACL_TABLE_TEXT_BYTES_MAX ((int64_t)32 * 1024 * 1024)

struct acl_table {
    struct pmap by_resource, by_principal;
    int64_t text_bytes;
};

struct acl_table acl_table_share(const struct acl_table *t);
void acl_table_drop(struct acl_table *t);
/* True if one table was shared from the other and neither has changed since. */
bool acl_table_is_same(const struct acl_table *a, const struct acl_table *b);
int32_t acl_table_count(const struct acl_table *t);

/* The ACL must have passed acl_check(). Putting an ACL that the table has already changes nothing.
 * Returns false, and changes nothing, if the table would exceed one of its two limits. */
MUST_USE bool acl_table_put(struct acl_table *t, const struct acl *a);
/* The ACL must have passed acl_check(). It may be one that the table has lent. */
void acl_table_remove(struct acl_table *t, const struct acl *a);
bool acl_table_has(const struct acl_table *t, const struct acl *a);
/* Lends the table's own copy of the ACL, or returns NULL. */
const struct acl *acl_table_get(const struct acl_table *t, const struct acl *a);

/* Y11: an ACL remembers the id of the cluster link that has added it, or 0. The id of a deleted
 * link is never used again, so its ACLs stay as ordinary ones. The table must have the ACL. */
void acl_table_set_link(struct acl_table *t, const struct acl *a, uint64_t link_id);
/* Of an ACL that a table has lent. */
uint64_t acl_table_link(const struct acl *a);

/* Returns false to end the search. */
typedef bool acl_visitor(void *ctx, const struct acl *a);

/* Calls `visit` for each ACL that the filter matches. The order depends only on the table's content
 * and the filter, and the ACLs of one resource pattern follow each other. Returns the number of
 * ACLs that it had to look at, which is all of them if the filter has neither name nor principal.
 */
int64_t acl_table_find(const struct acl_table *t, const struct acl *filter, acl_visitor *visit,
                       void *ctx);
/* The same for the ACLs of several principals, which are sorted by str_cmp() and have no NUL. The
 * filter has no principal. For each pattern, the work grows with the smaller of `count` and the
 * number of its principals. */
int64_t acl_table_find_for(const struct acl_table *t, const struct acl *filter,
                           const struct str *principals, int32_t count, acl_visitor *visit,
                           void *ctx);

/* Calls `visit` for every ACL, in the order of the principals. */
void acl_table_visit_by_principal(const struct acl_table *t, acl_visitor *visit, void *ctx);

/* The parsed host of an ACL that a table has lent. */
const struct acl_network *acl_table_network(const struct acl *a);

#endif
