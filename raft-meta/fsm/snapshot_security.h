/* raft-meta/fsm/snapshot_security.h -- SCRAM users and ACLs as records of a snapshot. */
#ifndef FLUXMQ_RAFT_META_SNAPSHOT_SECURITY_H
#define FLUXMQ_RAFT_META_SNAPSHOT_SECURITY_H

#include "meta_snapshot.pb-c.h"
#include "raft-meta/image/image.h"

/* Below SECURITY_LEVEL there are no records. */
void snapshot_security_put(const struct image *i,
                           void (*put)(void *ctx, const MetaSnapshotRecord *r), void *ctx);
/* Adds one of these records to the image. Returns what is wrong with it, or NULL. */
const char *snapshot_security_take(struct image *i, const MetaSnapshotRecord *r);

#endif
