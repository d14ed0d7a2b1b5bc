/* broker/replicas/salvage_rules.h -- what the metadata says of records that this node does not
 * serve (storage/salvage/salvage.h).
 *
 * Thread: any. It does no I/O.
 */
#ifndef FLUXMQ_BROKER_SALVAGE_RULES_H
#define FLUXMQ_BROKER_SALVAGE_RULES_H

#include "raft-meta/image/image.h"
#include "storage/dir/log_dir_salvage.h"

/* Why the replica that `m` describes is a stray on this node. If another directory has the valid
 * copy, the cause of `m` is SALVAGE_MOVED. */
enum salvage_cause salvage_rules_stray_cause(const struct image *i, int32_t node_id,
                                             const struct salvage_manifest *m);

/* What a change of the metadata means for an entry. At a start, `before` is NULL. */
enum salvage_review salvage_rules_review(const struct image *before, const struct image *after,
                                         const struct salvage_manifest *m);
/* Whether the entry's records were purged, or their deletion can no longer be undone (KP4). */
bool salvage_rules_is_void(const struct image *i, const struct salvage_manifest *m);
/* Whether the entry is a replica of this node that may have missed a purge. It is void too. */
bool salvage_rules_missed_purge(const struct image *i, int32_t node_id,
                                const struct salvage_manifest *m);
/* KP4: the entry's first offset that is not below the floor of a purge. A restored replica drops
 * the records below it, so no plan may promise them. */
int64_t salvage_rules_unpurged_start(const struct image *i, const struct salvage_manifest *m);
/* If the topic exists, and a later leader may have written other records at the entry's offsets,
 * returns the first such offset. Otherwise it returns -1. */
int64_t salvage_rules_reused_offset(const struct image *i, const struct salvage_manifest *m);

#endif
