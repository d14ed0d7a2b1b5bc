/* raft-meta/fsm/recovery.h -- the image with which a cluster continues after it has lost its
 * quorum. `fluxmq repair` and `fluxmq metadata restore` both use it.
 *
 * The base image may be older than what the lost voters had committed. Three rules follow (Q37).
 *
 *  1. Every counter jumps over the values that the lost voters may have handed out: the Raft index
 *     (and so the broker epochs), the term, raft ids, producer ids, schema ids, and the leader,
 * partition and coordinator epochs. A producer epoch has only 15 bits and cannot jump, so every
 * transactional id gets a new producer id instead.
 *  2. No ISR or ELR is believed. Each partition waits until its replicas have reported their log
 *     end offsets, and the controller then elects the longest log.
 *  3. The raft ids carry the *generation*, which is 0 until the first recovery and grows with each.
 *     Peers tell each other their voters' raft ids, so they can tell which of them is out of date
 *     (raft-meta/quorum/raft_generation.h).
 *
 * The result is an ordinary image at the feature level of the base, so it needs no new format.
 * docs/internals/recovery.md lists all counters.
 *
 * Thread: any. It does no I/O and reads no clock.
 */
#ifndef FLUXMQ_RAFT_META_RECOVERY_H
#define FLUXMQ_RAFT_META_RECOVERY_H

#include "raft-meta/image/image.h"

#define RAFT_IDS_PER_GENERATION 1000000u
/* The least jump of a 32-bit epoch. A 64-bit counter jumps a million times as far. */
#define RECOVERY_EPOCH_JUMP 1000000

/* Marks the brokers that the operator has declared lost. */
#define FENCE_CAUSE_LOST_VOTER "it was one of the lost voters when the cluster was recovered"

static inline uint64_t raft_id_generation(uint64_t raft_id)
{
    return raft_id / RAFT_IDS_PER_GENERATION;
}

/* Whether the partition has had no leader since a recovery. In no other case does an epoch that has
 * jumped and has no leader count as the start of an unclean leadership. */
static inline bool partition_awaits_recovery(const struct partition_image *p)
{
    return p->leader < 0 && p->recovering_epoch >= RECOVERY_EPOCH_JUMP &&
           p->recovering_epoch == p->leader_epoch;
}

/* Whether the partition's epochs have jumped, and the feature level lets the state machine keep
 * them above those of lost metadata. */
bool recovery_raises_epochs_of(const struct image *i, const struct partition_image *p);
/* Raises `epoch` by whole margins until it is a margin above `seen`, which is at most 2^30. It
 * keeps its remainder, which comes from the clock, so two recoveries that see one log still differ.
 */
int32_t recovery_epoch_above(int32_t epoch, int32_t seen);
/* Whether the node was a lost voter, and has not registered since. */
bool recovery_has_given_up(const struct image *i, int32_t node);
/* Whether the partition cannot reach its min ISR until lost voters are replaced, and has no ELR. */
bool partition_lacks_replicas(const struct image *i, const struct partition_image *p);

struct recovery_options {
    int32_t node_id; /* of the only voter of the result */
    struct uuid directory_id;
    uint64_t term;       /* the highest that is known */
    uint64_t generation; /* the highest that the node has heard of */
    int64_t unix_ms;
    int64_t base_unix_ms; /* when the base was current; 0: unknown */
    uint64_t random;      /* spreads the ids if the clock is evidently wrong */
    /* True: the other voters are lost together with their replicas. False: only their metadata is
     * known to be lost, so partitions wait for their replicas too. */
    bool other_voters_are_lost;
    /* Sets log.cleanup.paused for the cluster, so that outdated topic configs delete no record. */
    bool pauses_cleanup;
    /* The base may lack a cluster id. The voter then forms the cluster again when it starts. */
    bool may_be_unformed;
};

struct recovery {
    struct image *image; /* a reference, which the caller releases */
    uint64_t term, raft_id;
    bool clock_is_behind; /* it shows a time before the base, or before an earlier recovery */
    /* The generation counts seconds, and a repeated recovery is ahead of the clock. The command
     * waits this long, so that a later recovery on an empty machine gets a higher generation. */
    uint32_t wait_ms;
};

/* Where the counters continue if the logs are left and their metadata is not. */
struct recovery_floors {
    int64_t producer_id;
    int32_t schema_id, leader_epoch;
};
struct recovery_floors recovery_floors_at(int64_t unix_ms);

/* ERR_CONFIG: the base has no cluster, its fluxmq.version is too low, or a counter cannot jump. */
MUST_USE enum err recovery_make(const struct image *base, const struct recovery_options *o,
                                struct recovery *out, struct errmsg *why);

#endif
