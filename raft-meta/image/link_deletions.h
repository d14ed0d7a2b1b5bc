/* raft-meta/image/link_deletions.h -- what was deleted in this cluster, and may still exist in the
 * other cluster of a link (Y16, Y17). The entries belong to no link, so they outlive it.
 *
 * If a list exceeds a limit, it forgets its oldest quarter.
 *
 * Thread:    as the image. Ownership: what is looked up is borrowed from the lists.
 */
#ifndef FLUXMQ_RAFT_META_LINK_DELETIONS_H
#define FLUXMQ_RAFT_META_LINK_DELETIONS_H

#include "raft-meta/image/acl_table.h"

#define LINK_DELETED_TOPICS_MAX         100000
#define LINK_REVOKED_ACLS_MAX           50000
#define LINK_REVOKED_ACL_TEXT_BYTES_MAX ((int64_t)8 << 20)

/* A topic that was promoted and then deleted. In the list, a NUL follows each text. */
struct link_deleted_topic {
    struct uuid source_topic_id;
    struct str name;
    struct str source_cluster_id; /* empty: its link was deleted before it */
    uint64_t index;               /* of the deletion */
    uint64_t cut_sum; /* over its partitions; a cut that was not known yet counts as 0 */
};

struct link_deletions {
    struct pmap topics; /* by the source's topic id */
    int64_t topic_bytes;
    struct acl_table acls; /* acl_table_link() of each is the index of its deletion */
};

const struct link_deleted_topic *link_deletions_topic(const struct link_deletions *d,
                                                      const struct uuid *source_topic_id);
/* In the order of the source's topic ids. Start with NULL. NULL ends. */
const struct link_deleted_topic *link_deletions_topic_next(const struct link_deletions *d,
                                                           const struct link_deleted_topic *after);
/* At least what the lists take in a snapshot. */
int64_t link_deletions_bytes(const struct link_deletions *d);

/* ---- for the state machine and the snapshot alone ---- */

struct link_deletions link_deletions_share(const struct link_deletions *d);
void link_deletions_drop(struct link_deletions *d);
void link_deletions_put_topic(struct link_deletions *d, const struct link_deleted_topic *t);
void link_deletions_remove_topic(struct link_deletions *d, struct uuid source_topic_id);
/* The ACL must have passed acl_check(). */
void link_deletions_put_acl(struct link_deletions *d, const struct acl *a, uint64_t index);

#endif
