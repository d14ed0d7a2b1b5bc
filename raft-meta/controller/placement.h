/* raft-meta/controller/placement.h -- which brokers a new partition's replicas go to.
 *
 * As Kafka's: replicas of a partition go to different racks as long as there are any, to unfenced
 * brokers of a rack before its fenced ones, the leader always to an unfenced one; leaders and
 * followers are spread evenly. Where it begins is drawn from `seed`, which comes from the command
 * (a topic's random id), so that the same command is always placed the same way.
 *
 * A node in maintenance is placed like a fenced one, and so is a node whose disks are all ill.
 *
 * A pure function of its arguments.
 */
#ifndef FLUXMQ_RAFT_META_PLACEMENT_H
#define FLUXMQ_RAFT_META_PLACEMENT_H

#include "raft-meta/image/image.h"

/* The brokers of an image, sorted by rack once for all topics of a command. It borrows the image.
 */
struct placement;
struct placement *placement_new(const struct image *i);
void placement_free(struct placement *p); /* NULL is harmless */

/* Places partitions `first` .. `first + count - 1` of a topic with `factor` replicas each:
 * replicas[(p - first) * factor + r].
 * Errors: ERR_INVALID_REPLICATION_FACTOR with Kafka's words in `why`. */
MUST_USE enum err placement_place(struct placement *p, uint64_t seed, int32_t first, int32_t count,
                                  int32_t factor, int32_t *replicas, struct errmsg *why);

#endif
