/* broker/handlers/cluster/salvage_admin.h -- lists, reads and drops this node's salvage entries,
 * for `fluxmq salvage` and `fluxmq status` (protocol/schema/peer/salvage.msg).
 *
 * SD1  A list has only the entries whose topics the principal may describe.
 * SD2  Reading needs Read on the topic, and dropping needs Delete. If the entry's topic id is not
 *      that of today's topic with its name, the ACLs that protected it may be gone. Both then also
 *      need Alter on the cluster as an explicit right, whose holder could create any ACL anyway.
 * SD3  Each page that is read and each drop is in the audit log.
 * SD4  A call holds one page, keeps no state, and needs no quorum.
 *
 * Thread: the request's worker, and then the pool. A node that stops closes its logs only after its
 * last request has ended.
 */
#ifndef FLUXMQ_BROKER_HANDLERS_SALVAGE_ADMIN_H
#define FLUXMQ_BROKER_HANDLERS_SALVAGE_ADMIN_H

#include "broker/network/request.h"

#define SALVAGE_ADMIN_PAGE_ENTRIES 256
#define SALVAGE_ADMIN_PAGE_BYTES   ((size_t)1 << 20)

/* Both send the response, which is complete but for the tag OWN_TAG_SALVAGE. */
void salvage_admin_and_send(struct request *r);
void salvage_admin_refuse(struct request *r, enum err e);

#endif
