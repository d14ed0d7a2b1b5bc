/* broker/handlers/cluster/tier_admin.h -- the calls of `fluxmq tier`
 * (protocol/schema/peer/tier.msg).
 *
 * Only nodes have the bucket's credentials, so the commands ask a node. A call keeps no state, and
 * may be repeated on any broker.
 *
 *   action   what it does                                       right
 *   status   a page of tiered partitions, from the image        Describe on each topic
 *   retired  a page of retired folders                          Describe on the cluster
 *   probe    reads the owner object, and lists the prefix       the same
 *   recheck  makes some checks of the bucket due                the same
 *   checked  says whether those checks have ended               the same
 *   folders  lists the bucket's folders                         the same
 *   survey   lists the partitions of some folders               the same
 *   unknown  a survey of only the folders that the image lacks  the same
 *   heads    reads the newest manifests of some partitions      the same
 *   verify   reads the objects of some partitions               the same, and Read on each topic
 *   suspect  tells a leader where a verification has failed     the same
 *   compare  TS5's verdict on a log, for the command of 0.3.0   Alter on the cluster
 *   plan     says what a claim would do to each partition       the same
 *   fence, adopt, commit: the steps of a claim                  the same
 *   barrier  waits until the node's image is current            the same
 *   restore  creates a topic from a folder                      the same, Create on the topic, and
 *   borrow   the same, read-only and as of an earlier time      Read on the folder's known topic
 *
 * TA1  A response names only topics that the principal may describe, unless the action needs Alter.
 * TA2  Alter must be an explicit right. A restore makes records readable whose ACLs may be gone,
 *      and the holder of that right could create any ACL anyway.
 * TA3  Each step of a claim and each restore is in the audit log.
 * TA4  All calls together have at most TIER_CALL_NODE_JOBS_MAX jobs. If a call's connection
 *      closes, the call begins no further request to the store.
 *
 * Thread: the request's worker.
 */
#ifndef FLUXMQ_BROKER_HANDLERS_TIER_ADMIN_H
#define FLUXMQ_BROKER_HANDLERS_TIER_ADMIN_H

#include "broker/network/request.h"

/* Sends the response, which is complete but for the tag OWN_TAG_TIER. */
void tier_admin_and_send(struct request *r);

/* What `fluxmq status` should say of this node's tiering. Each text continues "node N ", lives in
 * the request's arena, and is empty if there is nothing to say. */
struct tier_admin_problems {
    struct str no_store, uploads, reads, emptying, gap;
};
struct tier_admin_problems tier_admin_problems(struct request *r);
/* Adds one such text for each kind of finding in the bucket. */
typedef void tier_admin_line_fn(void *ctx, const char *kind, struct str text);
void tier_admin_findings(struct request *r, tier_admin_line_fn *add, void *ctx);

#endif
