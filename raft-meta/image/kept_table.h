/* raft-meta/image/kept_table.h -- what the image needs to undo a deletion.
 *
 * The records themselves are salvage entries on the brokers. docs/internals/salvage.md has the
 * invariants KP1 to KP10, and proto/meta_kept.proto the commands.
 *
 * Thread:    as the image. Lookups neither allocate nor lock.
 * Ownership: what is looked up is borrowed from the table.
 */
#ifndef FLUXMQ_RAFT_META_KEPT_TABLE_H
#define FLUXMQ_RAFT_META_KEPT_TABLE_H

#include "protocol/base/purge_floor.h"
#include "raft-meta/image/deleted_topics.h"
#include "raft-meta/image/image.h"
#include "raft-meta/image/lineage.h"

#define KEPT_RETENTION_KEY "log.deleted.retention.ms"

/* KP2: beyond any of these, topics are forgotten, in the order of KP7. */
#define KEPT_TOPICS_MAX     2000
#define KEPT_PARTITIONS_MAX 10000
#define KEPT_BYTES_MAX      (INT64_C(16) << 20)
/* KP7: from level 21 on, the topics whose contents are not known have limits of their own. Every
 * topic is among them until its brokers report, so they must hold several large requests. */
#define KEPT_UNKNOWN_TOPICS_MAX     20000
#define KEPT_UNKNOWN_PARTITIONS_MAX 100000
#define KEPT_UNKNOWN_BYTES_MAX      (INT64_C(64) << 20)

/* What a topic had at its deletion. Of a topic's partitions, the one that is last here decides. */
enum kept_contents {
    KEPT_NEVER_WRITTEN,
    KEPT_EMPTIED, /* it had no record left, but the brokers may keep its deleted records */
    KEPT_CONTENTS_UNKNOWN,
    KEPT_HAS_RECORDS,
};

struct kept_sum {
    int64_t topic_count, partition_count, bytes;
};

/* A deleted topic whose replicas the brokers keep. */
struct kept_topic {
    struct uuid id;
    struct str name;
    int32_t partition_count;
    int64_t deleted_ms, expires_ms; /* cluster time */
    struct uuid restored_as;        /* zero: it has not been restored */
    struct bytes state;             /* a packed MetaKeptState */
    /* fsm_kept_put_topic() derives the rest from the state. */
    uint64_t deleter; /* KP10 */
    struct lineage lineage;
    size_t complete_count;
    const uint64_t *complete; /* an index of the complete replicas */
    enum kept_contents contents;
    const int32_t *reporters;     /* for each partition, the node whose report is awaited, or -1 */
    int32_t awaited_count;        /* of those reports */
    const int32_t *leader_epochs; /* for each partition, at the deletion */
};

struct origin_partition {
    int64_t start_offset;   /* the records below it had been deleted */
    int64_t end_offset;     /* -1: a broker that may have more could not be asked */
    int32_t first_epoch;    /* all restored records have lower leader epochs */
    int32_t writable_epoch; /* Y6, if the source had been a mirror; otherwise 0 */
};

/* Where the logs of a restored topic come from. It lasts as long as the topic. */
struct topic_origin {
    struct uuid id, source;
    struct str source_name;
    /* True: the records that were deleted from the source, between each partition's two offsets.
     * False: whole replicas of the source. */
    bool is_range;
    bool is_copy;        /* KP9: the source's entries, folder and offsets have stayed */
    int32_t purge_count; /* of the source, at the restore */
    int32_t partition_count;
    const struct origin_partition *partitions;
    struct lineage lineage; /* read it with lineage_of() */
};

/* A tiered partition at its last purge. No record below its start offset may be restored (KP4). */
struct purged_partition {
    int64_t start_offset;
    uint64_t generation;
};

/* The purges of a topic that exists or is kept, or of a folder in the bucket. */
struct topic_purges {
    struct uuid id;
    int32_t count;           /* of a topic: an entry that was made at a lower count is void */
    int32_t partition_count; /* of a folder */
    const struct purged_partition *partitions;
    int32_t floor_count; /* of a topic; later partitions have no floor */
    const struct purge_floor *floors;
};

struct kept_table {
    struct pmap topics, by_expiry, origins, purges;
    struct deleted_topics purged;        /* the last deleted topics that were purged */
    int64_t partition_count, kept_bytes; /* of `topics` */
    int64_t topic_bytes;                 /* of `origins` and `purges` */
    struct kept_sum unknown;             /* of the topics with KEPT_CONTENTS_UNKNOWN */
    int64_t awaited_count;               /* of `topics` */
};

static inline int64_t usage_of_origin(int64_t partition_count, bool has_lineage)
{
    return 384 + 32 * partition_count + (has_lineage ? LINEAGE_BYTES_MAX : 0);
}

static inline int64_t usage_of_kept_topic(const struct kept_topic *t)
{
    return 128 + t->name.len + t->state.len;
}

const struct kept_table *image_kept(const struct image *i);

/* These return NULL if there is none. Each `next` goes by id, and starts with NULL. */
const struct kept_topic *kept_table_topic(const struct kept_table *t, const struct uuid *id);
const struct kept_topic *kept_table_topic_next(const struct kept_table *t,
                                               const struct uuid *after);
/* Rank 0 expires first. */
const struct kept_topic *kept_table_topic_by_expiry(const struct kept_table *t, int32_t rank);
const struct topic_origin *kept_table_origin(const struct kept_table *t, const struct uuid *id);
const struct topic_origin *kept_table_origin_next(const struct kept_table *t,
                                                  const struct uuid *after);
const struct topic_purges *kept_table_purges_next(const struct kept_table *t,
                                                  const struct uuid *after);
/* If there was no purge, the results of these three have only zeros, apart from the id. */
struct topic_purges kept_table_purges(const struct kept_table *t, const struct uuid *id);
struct purge_floor kept_table_floor(const struct kept_table *t, const struct uuid *id,
                                    int32_t partition);
int32_t kept_table_purge_count(const struct kept_table *t, const struct uuid *id);
/* All fields are 0 if the folder has had no purge. */
struct purged_partition kept_table_purged(const struct kept_table *t, const struct uuid *folder,
                                          int32_t partition);
/* If this is true, the same entries are void in both. */
bool kept_table_same(const struct kept_table *a, const struct kept_table *b);
/* The size of what has a fixed bound. */
int64_t kept_table_bounded_bytes(const struct kept_table *t);

/* The topic's origin, if the partition is restored and no leader has reported its log yet. */
const struct topic_origin *kept_pending_origin(const struct image *i, const struct topic_image *t,
                                               int32_t partition);

/* KP4: once the image has forgotten a deleted topic, it cannot tell which entries are purged. */
bool kept_can_be_copied(const struct image *i, const struct uuid *source);
bool kept_is_copy(const struct image *i, const struct uuid *id);

/* ---- for the state machine and the snapshot alone; what is put is copied ---- */

struct kept_table *image_edit_kept(struct image *i);
struct kept_table kept_table_share(const struct kept_table *t);
void kept_table_drop(struct kept_table *t);
void kept_table_put_topic(struct kept_table *t, const struct kept_topic *topic);
void kept_table_remove_topic(struct kept_table *t, struct uuid id);
void kept_table_put_origin(struct kept_table *t, const struct topic_origin *origin);
void kept_table_remove_origin(struct kept_table *t, struct uuid id);
void kept_table_put_purges(struct kept_table *t, const struct topic_purges *purges);
void kept_table_remove_purges(struct kept_table *t, struct uuid id);

#endif
