/* broker/replicas/repair_rules.h -- what the image and the configs allow the repair of a replica.
 * docs/internals/repair.md has the invariants.
 *
 * Thread: any; no I/O.
 */
#ifndef FLUXMQ_BROKER_REPAIR_RULES_H
#define FLUXMQ_BROKER_REPAIR_RULES_H

#include "raft-meta/image/image.h"
#include "storage/log/log.h"

struct node;

/* NULL unless the image assigns the partition to this node. */
const struct partition_image *repair_rules_partition(const struct node *n, const struct image *i,
                                                     const struct log_identity *id);
/* RR4: whether the image lists this node's replica as offline, for its present registration. */
bool repair_rules_is_listed(const struct node *n, const struct image *i,
                            const struct log_identity *id);
/* Whether this node would repair its replica of the partition. */
bool repair_rules_apply(const struct node *n, const struct image *i,
                        const struct partition_image *p);
/* Whether the log is damaged below its tail, and that holds for it by the present image. */
bool repair_rules_cover(struct node *n, const struct log *l);

/* What a repair has learnt when no replica had a patch. */
struct repair_search {
    bool has_place;    /* the scan has found the damage */
    bool has_silent;   /* a replica has not responded */
    int64_t waited_ms; /* since the replica went offline */
};
/* RR3: the node whose replica must be intact for this one to be truncated. -1: it must wait. */
int32_t repair_rules_witness(const struct node *n, const struct image *i,
                             const struct partition_image *p, const struct repair_search *s);

/* S18: whether a repair that has found no patch for a damaged tail has waited long enough. */
bool repair_rules_gives_up_tail(const struct node *n, int64_t waited_ms);
/* Whether no other replica is sure to have all acknowledged records of this offline one. */
bool repair_rules_may_be_last_copy(const struct partition_image *p);

/* How long a scan of this partition waits after the node has scanned so many bytes. */
uint64_t repair_rules_pause_ns(const struct node *n, const struct image *i,
                               const struct partition_image *p, uint64_t bytes);

#endif
