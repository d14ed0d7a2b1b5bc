/* raft-meta/fsm/snapshot_links.h -- cluster links and mirrors as records of a snapshot. */
#ifndef FLUXMQ_RAFT_META_SNAPSHOT_LINKS_H
#define FLUXMQ_RAFT_META_SNAPSHOT_LINKS_H

#include "meta_snapshot.pb-c.h"
#include "raft-meta/image/image.h"

/* The records must follow those of the topics. Below LINKS_LEVEL there are none. */
void snapshot_links_put(const struct image *i, void (*put)(void *ctx, const MetaSnapshotRecord *r),
                        void *ctx);
/* Adds one of these records to the image. Returns what is wrong with it, or NULL. */
const char *snapshot_links_take(struct image *i, const MetaSnapshotRecord *r);

#endif
