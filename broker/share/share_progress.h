/* broker/share/share_progress.h -- both ends of SHARE_CALL_PROGRESS, whose value is a
 * PeerShareProgress.
 *
 * Thread: a worker.
 */
#ifndef FLUXMQ_BROKER_SHARE_PROGRESS_H
#define FLUXMQ_BROKER_SHARE_PROGRESS_H

#include "broker/share/share_client.h"
#include "broker/share/share_store_host.h"

/* Encodes the result of share_leader_progress() as the outcome's value. */
MUST_USE enum err share_progress_serve(struct worker *w,
                                       const struct peer_share_request_peer_share_call *call,
                                       uint64_t caller_index, struct share_outcome *out);
/* `out` borrows the text of `p`. */
void share_progress_to_wire(const struct share_progress *p, struct peer_share_progress *out);
/* `out` points into `value`. */
MUST_USE bool share_progress_decode(struct bytes value, struct share_progress *out);

#endif
