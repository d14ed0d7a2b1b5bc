/* raft-meta/fsm/demotion.h -- what a demoted directory means for its replicas.
 *
 * Each replica has a *rank*, which follows from the state of its directory and from maintenance. A
 * replica gives way only to in-sync replicas of a better rank. So if all disks of a partition are
 * equally ill, nothing changes.
 *
 * Invariants, from DEMOTION_LEVEL on
 *  Q45  A demotion moves a leadership only to a live in-sync replica of a better rank. It keeps a
 *       replica out of the ISR only while members of a better rank reach the effective min ISR.
 *       From SECOND_REPLICA_LEVEL on, they must also be at least two, so that one can succeed the
 *       leader. If a replica stays for that reason and holds up writes, its leader drops it (R27).
 *
 * Pure. `maintenance` is maintenance_nodes() of the same image.
 */
#ifndef FLUXMQ_RAFT_META_DEMOTION_H
#define FLUXMQ_RAFT_META_DEMOTION_H

#include "meta_directory.pb-c.h"
#include "raft-meta/image/image.h"

/* Returns NULL if the directory has not been demoted since its node registered. */
const struct directory_health *directory_health_of(const struct broker_image *b,
                                                   const struct uuid *id);
/* `b` may be NULL. For the zero id, this returns the state of the node's worst log directory. */
enum directory_state directory_state_of(const struct broker_image *b, const struct uuid *id);
/* Whether the directory is demoted for its latency, and not for its space. `h` may be NULL. */
bool directory_is_slow(const struct directory_health *h);
/* The state of the node's metadata.log.dir. Records leave the reserve to the quorum, so a full
 * directory counts as healthy here. */
enum directory_state metadata_directory_state(const struct image *i, int32_t node);
enum directory_state replica_directory_state(const struct image *i, const struct partition_image *p,
                                             int32_t node);

/* Lower is better, and 0 is a healthy replica on a node that is not in maintenance. */
int replica_rank(const struct image *i, struct str maintenance, const struct partition_image *p,
                 int32_t node);
/* The first of the best live members of the ISR, or -1 if that is no better than the leader. */
int32_t partition_better_leader(const struct image *i, struct str maintenance,
                                const struct partition_image *p);
/* Whether the replica is demoted, and the ISR has enough better members to do without it. */
bool replica_is_dispensable(const struct image *i, const struct partition_image *p, int32_t node);
/* Whether the replica's directory is full or stalled, so that it may be unable to append. This is
 * false below SECOND_REPLICA_LEVEL. */
bool replica_is_stuck(const struct image *i, const struct partition_image *p, int32_t node);
/* Whether the replica is live, and is in the ISR or may join it. */
bool replica_may_be_in_sync(const struct image *i, const struct partition_image *p, int32_t node);

/* Returns false if a field is invalid, or if `b` has no such directory. */
MUST_USE bool directory_health_decode(const struct broker_image *b, const MetaDirectoryHealth *m,
                                      struct directory_health *out);
/* The result borrows from `h`. */
MetaDirectoryHealth directory_health_encode(const struct directory_health *h);

#endif
