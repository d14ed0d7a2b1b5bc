/* raft-meta/fsm/snapshot_txn.h -- the transaction table as records of a snapshot. */
#ifndef FLUXMQ_RAFT_META_SNAPSHOT_TXN_H
#define FLUXMQ_RAFT_META_SNAPSHOT_TXN_H

#include "meta_snapshot.pb-c.h"
#include "raft-meta/image/image.h"

/* Below TRANSACTIONS_LEVEL there are no records. They must follow those of the topics. */
void snapshot_txn_put(const struct image *i, void (*put)(void *ctx, const MetaSnapshotRecord *r),
                      void *ctx);
/* Adds one of these records to the image. Returns what is wrong with it, or NULL. */
const char *snapshot_txn_take(struct image *i, const MetaSnapshotRecord *r);

#endif
