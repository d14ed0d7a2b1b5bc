/* raft-meta/image/tier_table_edit.h -- changes the tier table, for the state machine and the
 * snapshot alone.
 *
 * Nothing here judges a change. Each takes logarithmic time, apart from the removal of a topic.
 *
 * Thread: as image_edit.h.
 */
#ifndef FLUXMQ_RAFT_META_TIER_TABLE_EDIT_H
#define FLUXMQ_RAFT_META_TIER_TABLE_EDIT_H

#include "raft-meta/image/pmap.h"
#include "raft-meta/image/tier_table.h"

/* What these take in a snapshot at most. A folder counts the same while it is in use and after it
 * is retired, so a retirement never needs the budget. */
#define TIER_FOLDER_BYTES    320
#define TIER_PARTITION_BYTES 72
#define TIER_PIN_BYTES       32
#define TIER_SUSPECTS_BYTES  352 /* for a partition that has any */
#define TIER_SWEPT_BYTES     8   /* for each partition of a retired folder that has been swept */

struct tier_table {
    struct pmap topics;   /* by topic id */
    struct pmap folders;  /* the folders that `topics` own */
    struct pmap loans;    /* the borrowers among `topics`, by folder and topic id */
    struct pmap chunks;   /* the states of partitions, by topic id and chunk number */
    struct pmap retired;  /* by folder */
    struct pmap suspects; /* by topic id and partition */
    struct tier_owner owner;
    /* Every partition of a tiered topic counts, also before its first upload. So an upload never
     * needs the budget either. */
    int64_t bytes;
};

static inline int64_t usage_of_tiered_topic(int64_t partition_count)
{
    return TIER_FOLDER_BYTES + TIER_PARTITION_BYTES * partition_count;
}

struct tier_table *image_edit_tiers(struct image *i);
/* Gives the partition an equal `partition_image` at an address that no earlier image has. */
void image_renew_partition(struct image *i, const struct uuid *topic_id, int32_t partition);

struct tier_table tier_table_share(const struct tier_table *t);
void tier_table_drop(struct tier_table *t);

bool tier_table_uses_folder(const struct tier_table *t, const struct uuid *folder);
/* The topic must not be tiered. Unless it borrows, its folder must be neither in use nor retired.
 * The pins are copied. */
void tier_table_add_topic(struct tier_table *t, const struct tier_topic *topic,
                          int32_t partition_count);
/* It does nothing if the topic is not tiered. */
void tier_table_grow_topic(struct tier_table *t, const struct uuid *topic_id,
                           int32_t partition_count);
/* Makes a borrower the owner of its folder, which must be neither in use nor retired. */
void tier_table_end_loan(struct tier_table *t, struct uuid topic_id);
/* The topic must be tiered. Its folder is not retired by this. */
void tier_table_remove_topic(struct tier_table *t, struct uuid topic_id);
void tier_table_put_partition(struct tier_table *t, const struct uuid *topic_id, int32_t partition,
                              const struct tier_partition *state);
void tier_table_put_suspects(struct tier_table *t, const struct uuid *topic_id, int32_t partition,
                             const struct tier_suspects *suspects);

void tier_table_put_retired(struct tier_table *t, const struct tier_retired *retired);
void tier_table_remove_retired(struct tier_table *t, struct uuid folder);

#endif
