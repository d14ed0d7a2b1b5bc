/* raft-meta/fsm/snapshot_tiers.h -- the tier table as records of a snapshot. */
#ifndef FLUXMQ_RAFT_META_SNAPSHOT_TIERS_H
#define FLUXMQ_RAFT_META_SNAPSHOT_TIERS_H

#include "meta_snapshot.pb-c.h"
#include "raft-meta/image/image.h"

/* Below TIERED_STORAGE_LEVEL there are no records. They must follow those of the topics. */
void snapshot_tiers_put(const struct image *i, void (*put)(void *ctx, const MetaSnapshotRecord *r),
                        void *ctx);
/* Adds one of these records to the image. Returns what is wrong with it, or NULL. */
const char *snapshot_tiers_take(struct image *i, const MetaSnapshotRecord *r);

#endif
