/* broker/handlers/share/share_lookup.h -- finds the start offset and the lag of a share partition.
 *
 * The partition's leader knows both if it has loaded the share partition. Otherwise they follow
 * from the stored state, or from the base offset, and the ends of the leader's log.
 *
 * Thread: the worker's.
 */
#ifndef FLUXMQ_BROKER_HANDLERS_SHARE_LOOKUP_H
#define FLUXMQ_BROKER_HANDLERS_SHARE_LOOKUP_H

#include "broker/share/share_client.h"
#include "raft-meta/image/share_table.h"

/* If `progress` is NULL, `e` says why: ERR_LEADER_NOT_AVAILABLE, ERR_FENCED_STATE_EPOCH, or
 * ERR_COORDINATOR_NOT_AVAILABLE for the store. Otherwise its start offset, lag and archiving count
 * are set, even if it is not loaded. It is valid only during the call. */
typedef void share_lookup_fn(void *ctx, enum err e, const struct share_progress *progress);

/* done() runs once, and never inside this call. `group` and `share` must stay valid until then. */
void share_lookup_start(struct worker *w, struct str group, const struct share_image *share,
                        share_lookup_fn *done, void *ctx);

#endif
