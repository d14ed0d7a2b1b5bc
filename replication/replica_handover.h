/* replication/replica_handover.h -- one replica's part in a planned change of its leader (R30).
 *
 * broker/replicas/handover.h says when these are called.
 *
 * Thread: any.
 */
#ifndef FLUXMQ_REPLICATION_REPLICA_HANDOVER_H
#define FLUXMQ_REPLICATION_REPLICA_HANDOVER_H

#include "replication/replica_manager.h"

/* The old leader accepts no more records from clients in its leader epoch. Returns true if
 * `successor` has fetched its whole log and no Produce needs to wait, or if there is nothing to
 * hand over. */
bool replica_give_way(struct replica *r, int32_t successor);
/* Whether every append of this epoch had met these acks when the leader gave way. A request may get
 * to look only after the resignation. */
bool replica_has_handed_over(struct replica *r, int16_t acks, int32_t leader_epoch);
/* Whether this replica may still get records from `leader`, which it follows. */
bool replica_awaits_records_of(struct replica *r, int32_t leader);
/* The leader of this epoch has responded to a Fetch that it leads no longer. */
void replica_on_leader_gone(struct replica *r, int32_t leader_epoch);

#endif
