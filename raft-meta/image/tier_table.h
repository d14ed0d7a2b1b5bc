/* raft-meta/image/tier_table.h -- what the bucket of tiered storage holds, as a part of the image.
 *
 * A topic is tiered if and only if it has an entry here. The state machine keeps the entry in step
 * with the topic's remote.storage.enable (TS11). proto/meta_tier.proto has the commands.
 *
 * If a topic's entry or one of its partitions changes, the topic is among the delta's `topics`, and
 * the delta's two images have different `partition_image`s for each partition that changed.
 *
 * Thread:    as the image. Lookups neither allocate nor lock.
 * Ownership: what is looked up is borrowed from the table.
 */
#ifndef FLUXMQ_RAFT_META_TIER_TABLE_H
#define FLUXMQ_RAFT_META_TIER_TABLE_H

#include "protocol/base/bytes.h"

struct image;
struct tier_table;

/* TS12. A folder has at most one topic that owns it, and any number of topics that borrow it. A
 * borrower is read-only, and its cluster changes nothing in the bucket because of it. */
enum tier_tenure {
    TIER_OWNS,
    TIER_BORROWS,
    TIER_BORROWS_UNTIL_CLAIM, /* the next claim of the prefix makes it the folder's owner */
};

/* A manifest that a borrower needs, because its partition's own manifest begins later. */
struct tier_pin {
    int32_t partition;
    uint64_t generation, manifest_id;
};
#define TIER_PARTITION_PINS_MAX 31
#define TIER_TOPIC_PINS_MAX     20000

struct tier_topic {
    struct uuid topic_id;
    struct uuid folder; /* never zero; a topic that is tiered again gets another one */
    enum tier_tenure tenure;
    bool is_copy; /* KP9: it was made without the right to purge the folder */
    int32_t pin_count;
    const struct tier_pin *pins; /* ascending by partition, and then by generation */
};

/* `t` may be NULL. */
static inline bool tier_topic_borrows(const struct tier_topic *t)
{
    return t != NULL && t->tenure != TIER_OWNS;
}

struct tier_partition {
    /* The log start offset that clients see. Only a command raises it (TS6). */
    int64_t start_offset;
    /* The tiered end: the bucket has the records from the start offset up to here. DeleteRecords
     * and retention can raise the start offset above it. */
    int64_t end_offset;
    int64_t size_bytes;   /* of the batches in the manifest's objects */
    uint64_t generation;  /* of the current manifest; 0: there is none yet */
    uint64_t manifest_id; /* random */
    /* TS12: sweeps keep what the manifests from this generation on need. */
    uint64_t swept_generation;
    int32_t end_epoch; /* the leader epoch of the batch before the tiered end; -1: none */
    /* How many transactions have records below the tiered end, and their markers above it. */
    int32_t open_transactions;
};

/* TS3: a replica may delete its records below this offset. */
static inline int64_t tier_partition_limit(const struct tier_partition *p)
{
    return MAX(p->start_offset, p->end_offset);
}

/* Offsets, in order, at which `fluxmq tier status --verify` has failed. No listing shows damage, so
 * a check reads their objects. */
#define TIER_SUSPECTS_MAX 32
struct tier_suspects {
    int64_t offsets[TIER_SUSPECTS_MAX];
    int count;
};

/* The folder of a topic that was deleted, or whose tiering has ended (TS8). */
struct tier_retired {
    struct uuid folder;
    struct str topic;
    int32_t partition_count;
    int64_t retired_ms; /* by image_time_ms() */
    bool is_being_emptied;
    const uint64_t *swept_generations; /* of each partition; NULL: all are 0 */
};

/* TS9. A recovery of the metadata drops the token, and keeps `is_stored`. */
struct tier_owner {
    struct uuid token; /* zero: none */
    bool is_stored;    /* the bucket has had an owner object, so a node must not create one */
};

const struct tier_table *image_tiers(const struct image *i);

/* Returns NULL if the topic is not tiered. */
const struct tier_topic *tier_table_topic(const struct tier_table *t, const struct uuid *topic_id);
/* The next tiered topic, by id. Start with NULL. NULL ends. */
const struct tier_topic *tier_table_topic_next(const struct tier_table *t,
                                               const struct uuid *after_id);
int32_t tier_table_topic_count(const struct tier_table *t);
/* If no command has named the partition, all fields are 0, and `end_epoch` is -1. */
struct tier_partition tier_table_partition(const struct tier_table *t, const struct uuid *topic_id,
                                           int32_t partition);
/* Returns NULL if the partition has none. A change of them is in no delta. */
const struct tier_suspects *tier_table_suspects(const struct tier_table *t,
                                                const struct uuid *topic_id, int32_t partition);

/* The topic that owns the folder, or NULL. */
const struct tier_topic *tier_table_user(const struct tier_table *t, const struct uuid *folder);
int32_t tier_table_user_count(const struct tier_table *t);
/* The next topic that borrows the folder, by id. Start with NULL. NULL ends. */
const struct tier_topic *tier_table_borrower_next(const struct tier_table *t,
                                                  const struct uuid *folder,
                                                  const struct tier_topic *after);
/* The borrower that the next claim makes the folder's owner, or NULL. */
const struct tier_topic *tier_table_claimant(const struct tier_table *t, const struct uuid *folder);
/* Whether the cluster has borrowers, and nothing to upload or to delete. */
bool tier_table_only_borrows(const struct tier_table *t);
/* The lowest generation that a new borrower of this partition may need (TS12). */
uint64_t tier_table_swept_generation(const struct tier_table *t, const struct uuid *folder,
                                     int32_t partition);
/* Returns the number of the partition's pins, which follow each other from `*first` on. */
int32_t tier_topic_pins(const struct tier_topic *t, int32_t partition,
                        const struct tier_pin **first);

const struct tier_retired *tier_table_retired(const struct tier_table *t,
                                              const struct uuid *folder);
/* The next retired folder, by id. Start with NULL. NULL ends. */
const struct tier_retired *tier_table_retired_next(const struct tier_table *t,
                                                   const struct uuid *after);
struct tier_owner tier_table_owner(const struct tier_table *t);
/* If it is true, no partition's state differs. It takes constant time. */
bool tier_table_shares_states(const struct tier_table *a, const struct tier_table *b);

/* A checksum of the dynamic configs that can decide the topic's retention on that node: the
 * topic's, the node's and the cluster's. Every node computes the same sum for the same image. */
uint64_t tier_configs_sum(const struct image *i, struct str topic, int32_t node_id);

#endif
