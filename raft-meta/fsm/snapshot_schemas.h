/* raft-meta/fsm/snapshot_schemas.h -- the schema registry as records of a snapshot. */
#ifndef FLUXMQ_RAFT_META_SNAPSHOT_SCHEMAS_H
#define FLUXMQ_RAFT_META_SNAPSHOT_SCHEMAS_H

#include "meta_snapshot.pb-c.h"
#include "raft-meta/image/image.h"

/* Below SCHEMAS_LEVEL there are no records. */
void snapshot_schemas_put(const struct image *i,
                          void (*put)(void *ctx, const MetaSnapshotRecord *r), void *ctx);
/* Adds one of these records to the image. Returns what is wrong with it, or NULL. */
const char *snapshot_schemas_take(struct image *i, const MetaSnapshotRecord *r);
/* Checks the references after the last record. Returns what is wrong with them, or NULL. */
const char *snapshot_schemas_end(const struct image *i);

#endif
