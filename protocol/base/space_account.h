/* protocol/base/space_account.h -- the one account of a disk's space.
 *
 * Some bytes on a disk can be deleted to make space, and it depends on the writer whether they may
 * be. A client's write is worth more than a deleted topic, but a further copy of a replica is not.
 * So every feature that places or copies replicas asks this account, and keeps no sum of its own.
 *
 * Invariants
 *  SA1  Only a client's write may take the space of a last copy.
 *  SA2  No automatic copy takes a disk past the point at which it needs relief, unless the copy's
 *       partition is below its min ISR.
 *
 * An account describes one file system, or the sum of several. It leaves out the reserve.
 *
 * Pure.
 */
#ifndef FLUXMQ_BASE_SPACE_ACCOUNT_H
#define FLUXMQ_BASE_SPACE_ACCOUNT_H

#include <stdbool.h>
#include <stdint.h>

/* A disk needs relief if less than SPACE_LOW_PERCENT would be left after the expected writes. Those
 * count for at most SPACE_GROWTH_PERCENT, because retention usually frees as much as is written. */
#define SPACE_LOW_PERCENT    10
#define SPACE_GROWTH_PERCENT 15
/* With this much left, no rate of writes makes a disk need relief. */
#define SPACE_AMPLE_PERCENT 30
/* For a caller that has not measured the writes. It then expects SPACE_LOW_PERCENT of growth. */
#define SPACE_GROWTH_UNKNOWN INT64_C(-1)

struct space_account {
    int64_t capacity_bytes; /* 0: the space is not known, and all other fields are 0 too */
    /* Kept deletions, and salvage entries that may hold records which no replica has. */
    int64_t last_copy_bytes;
    /* Outdated copies of replicas, segments that the bucket has, and preallocated space. */
    int64_t disposable_bytes;
    int64_t free_bytes;
};

static inline bool space_is_known(const struct space_account *a)
{
    return a->capacity_bytes > 0;
}

/* What a copy of a replica can take (SA1). */
static inline int64_t space_for_copies(const struct space_account *a)
{
    return a->free_bytes + a->disposable_bytes;
}

/* What clients can write before the disk is full. */
static inline int64_t space_for_clients(const struct space_account *a)
{
    return space_for_copies(a) + a->last_copy_bytes;
}

/* What the node cannot free by itself: its replicas, and the files of other programs. */
static inline int64_t space_of_replicas(const struct space_account *a)
{
    return a->capacity_bytes - space_for_clients(a);
}

static inline int64_t space_percent(const struct space_account *a, int64_t percent)
{
    return a->capacity_bytes / 100 * percent + a->capacity_bytes % 100 * percent / 100;
}

/* What an automatic copy may take (SA2). If it is negative, that much must leave the disk.
 * `growth_bytes` is what its replicas are expected to append soon. */
static inline int64_t space_before_relief(const struct space_account *a, int64_t growth_bytes)
{
    int64_t most = space_percent(a, SPACE_GROWTH_PERCENT);
    int64_t growth = growth_bytes < 0 ? space_percent(a, SPACE_LOW_PERCENT) : growth_bytes;

    return space_for_copies(a) - space_percent(a, SPACE_LOW_PERCENT) -
           (growth < most ? growth : most);
}

/* What a copy may take if it is not urgent, or if nothing could relieve the disk afterwards. */
static inline int64_t space_before_ample(const struct space_account *a)
{
    return space_for_copies(a) - space_percent(a, SPACE_AMPLE_PERCENT);
}

/* What every copy leaves free for the writes that arrive meanwhile (DM4). */
static inline int64_t space_margin(const struct space_account *a)
{
    return a->capacity_bytes / 16 < INT64_C(1) << 30 ? a->capacity_bytes / 16 : INT64_C(1) << 30;
}

/* What a copy may take if an operator has asked for it, or its partition is below its min ISR. */
static inline int64_t space_before_margin(const struct space_account *a)
{
    return space_for_copies(a) - space_margin(a);
}

#endif
