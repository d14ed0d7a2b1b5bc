/* broker/links/link_reverse.h -- the calls `inspect`, `reverse` and `unfreeze`, with which a topic
 * becomes a mirror of the cluster that was promoted from it.
 *
 * protocol/schema/peer/link.msg gives the order of the calls. A node keeps nothing between two of
 * them. For each `reverse` it inspects the logs of both clusters, and proposes at most one command.
 *
 * RV1  A topic is frozen only if the source has promoted a mirror of this very topic, later than
 *      this cluster's own last promotion. Freezing changes no record, offset or cut, and `unfreeze`
 *      undoes it.
 * RV2  A topic becomes a mirror only if its logs were compared while they could not change: it was
 *      frozen, its transactions had ended, and each leader epoch is still the same.
 * RV3  Records are truncated only above the source's cut, and only if the caller has named the
 *      exact ends up to which it has saved them.
 * RV4  No replica leads or follows with truncated records, also if it was down at the time.
 * RV5  A log that compaction has changed above the cut is never truncated and then used.
 * RV6  The command truncates only after it has watched the topics and seen no new record. If one
 *      arrives before its topic is frozen, it unfreezes the topics
 *      (broker/commands/link/link_reverse.c).
 * RV11 A tiered log is never truncated below its tiered end, nor while a transaction is open there.
 *
 * Thread: the request's worker.
 */
#ifndef FLUXMQ_BROKER_LINKS_LINK_REVERSE_H
#define FLUXMQ_BROKER_LINKS_LINK_REVERSE_H

#include "broker/network/request.h"

#define LINK_REVERSE_TOPICS_MAX 1000 /* in one call */

typedef void link_reverse_sender(struct request *r, struct peer_link_result *out);

/* Each fills `out`, and then runs `send(r, out)`, at once or later. Both messages must live as long
 * as the request. They use r->handler_state. The caller has authorized the last two. */
void link_reverse_inspect(struct request *r, const struct peer_link_call *call,
                          struct peer_link_result *out, link_reverse_sender *send);
void link_reverse_step(struct request *r, const struct peer_link_call *call,
                       struct peer_link_result *out, link_reverse_sender *send);
void link_reverse_unfreeze(struct request *r, const struct peer_link_call *call,
                           struct peer_link_result *out, link_reverse_sender *send);

/* For these three: checks the call, and gives `out` one log for each topic, with what the image
 * knows of it. If it returns false, `out` has the error. */
MUST_USE bool link_reverse_list_topics(struct request *r, const struct image *i,
                                       const struct peer_link_call *call,
                                       struct peer_link_result *out);

#endif
