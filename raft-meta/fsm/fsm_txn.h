/* raft-meta/fsm/fsm_txn.h -- the state machine's part of transactions.
 *
 * Commands about one transaction come from its coordinator, from partition leaders and from group
 * coordinators, so the state machine makes every decision itself. docs/internals/transactions.md
 * describes the whole path.
 *
 *  X1  A decision records the result, commits or drops the pending offsets and queues the due
 *      markers in one step. No limit refuses it.
 *  X2  A command that was meant for one transaction never ends or joins a later one. In the newer
 *      protocol the epoch names the transaction. In the older one, the coordinator names the
 *      serial.
 *  X3  A producer is given epochs up to TXN_EPOCH_MAX, so that a marker can always carry the next.
 *  X6  A producer whose id was evicted cannot take the id back with its producer id and epoch,
 *      because a successor may have fenced it before the eviction.
 */
#ifndef FLUXMQ_RAFT_META_FSM_TXN_H
#define FLUXMQ_RAFT_META_FSM_TXN_H

#include "raft-meta/fsm/fsm.h"

#define TXN_EPOCH_MAX      (INT16_MAX - 1)
#define TXN_ID_MAX         INT16_MAX
#define TXN_PARTITIONS_MAX 100000 /* of one transaction */
#define TXN_GROUPS_MAX     1000
/* Above this txn_table.id_bytes, a new transactional id waits for an eviction. Below
 * TXN_FAIRNESS_LEVEL, it is refused above this txn_table.bytes. */
#define TXN_IDS_BYTES_MAX ((int64_t)256 << 20)
/* Above this, nothing can be enrolled. The difference is for the ids that exist. */
#define TXN_TABLE_BYTES_MAX ((int64_t)320 << 20)
/* Above this, a transaction whose enrolments exceed TXN_LARGE_BYTES cannot grow. */
#define TXN_TABLE_BYTES_FOR_LARGE ((int64_t)288 << 20)
#define TXN_LARGE_BYTES           ((int64_t)256 << 10)
/* Eviction begins so far below the limit on ids, or below the budget for new client state. */
#define TXN_EVICTION_MARGIN_BYTES ((int64_t)16 << 20)
/* Ids that take less than this are never evicted. */
#define TXN_IDS_BYTES_KEPT ((int64_t)64 << 20)

bool txn_has_room_for_id(const struct image *i);
/* Whether the coordinators are to evict idle ids. */
bool txn_ids_are_crowded(const struct image *i);

/* Whether the item ends a transaction or forgets an id. A full disk does not refuse these. */
bool txn_item_frees(const MetaGroupBatch__Item *item);

/* `node` proposed the batch. The outcome has items if one was refused or has a result. */
MetaOutcome *fsm_txn_batch(struct fsm_step *s, int32_t node, const MetaGroupBatch *c);
MetaOutcome *fsm_retire_markers(struct fsm_step *s, int32_t node, const MetaRetireMarkers *c);

#endif
