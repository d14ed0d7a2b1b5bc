/* raft-meta/fsm/snapshot_shares.h -- share partitions as records of a snapshot. */
#ifndef FLUXMQ_RAFT_META_SNAPSHOT_SHARES_H
#define FLUXMQ_RAFT_META_SNAPSHOT_SHARES_H

#include "meta_snapshot.pb-c.h"
#include "raft-meta/image/image.h"

/* Below SHARE_GROUPS_LEVEL there are no records. They must follow those of the topics. */
void snapshot_shares_put(const struct image *i, void (*put)(void *ctx, const MetaSnapshotRecord *r),
                         void *ctx);
/* Adds one of these records to the image. Returns what is wrong with it, or NULL. */
const char *snapshot_shares_take(struct image *i, const MetaSnapshotRecord *r);

#endif
