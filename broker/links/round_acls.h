/* broker/links/round_acls.h -- which of the source's ACLs a link copies (Y11). This is a core.
 *
 * An ACL belongs to the link if it covers one of the link's topics or groups. An ACL for a
 * transactional id belongs to it if its principal may write to one of those topics. A prefix or a
 * wildcard is copied as it is, unless it would also cover a topic or group of this cluster that is
 * not the link's. Then it is copied as one literal ACL for each of the link's names.
 *
 * Y17: a revoked right does not return. An ACL follows the cluster that serves what it covers. The
 * link adds no ACL that a user has deleted here, and removes a local ACL that a user has deleted at
 * the source. If both clusters may need an ACL, it stays and the report names it.
 *
 * Thread: one at a time.
 */
#ifndef FLUXMQ_BROKER_LINKS_ROUND_ACLS_H
#define FLUXMQ_BROKER_LINKS_ROUND_ACLS_H

#include "broker/links/round_offsets.h"
#include "raft-meta/image/acl_table.h"

/* Each phase begins when the one before has succeeded. So at no time does this cluster allow what
 * neither the old nor the new ACLs allow. */
enum acl_phase {
    ACLS_ADD_REMAINDERS, /* what must stay of a prefix or a wildcard that is removed */
    ACLS_ADD_DENIALS,
    ACLS_REMOVE_GRANTS,
    ACLS_ADD_GRANTS,
    ACLS_REMOVE_DENIALS,
    ACLS_FORGET_REVOCATIONS,
    ACL_PHASES
};

struct round_acls {
    struct acl_table wanted, local, remainders, revoked; /* they hold the ACLs of the phases */
    struct acl_list {
        const struct acl **acls;
        int32_t count, capacity;
    } phases[ACL_PHASES];
};

struct round_acls_input {
    const struct describe_acls_response *source; /* a complete listing */
    const struct image *image;
    uint64_t link_id;
    const struct round_topics *topics;
    const struct link_pattern *topic_pattern, *group_pattern;
    const struct round_offsets *groups; /* NULL: they are not known */
};

/* `plan` is all zero. Returns false, with a problem in the report and an empty plan, if the ACLs
 * exceed a limit. */
bool round_acls_plan(struct round_acls *plan, const struct round_acls_input *in,
                     struct round_report *report);
/* Leaves it all zero. */
void round_acls_clear(struct round_acls *plan);

#endif
