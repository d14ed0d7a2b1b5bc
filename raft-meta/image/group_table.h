/* raft-meta/image/group_table.h -- what the quorum keeps of consumer groups, as a part of the
 * image.
 *
 * Three things: which node coordinates the groups of each shard, and since which epoch; what the
 * coordinators have decided, as records that only they understand (group_store.h); and committed
 * offsets, by topic id, so that they vanish with the topic [H19]. All of it is persistent maps
 * (pmap.h): whoever holds an image holds its groups, a snapshot needs no copy, and a commit costs
 * what it changes.
 *
 * The state machine judges one thing alone: whether who proposes a change still coordinates the
 * group [H7]. Everything else was judged by the coordinator, in one order.
 *
 * Thread: as for images. Ownership: what is looked up is borrowed from the table.
 */
#ifndef FLUXMQ_RAFT_META_GROUP_TABLE_H
#define FLUXMQ_RAFT_META_GROUP_TABLE_H

#include "protocol/base/bytes.h"
#include "raft-meta/image/partition_set.h"
#include "raft-meta/image/pmap.h"

/* Fixed for ever, as is the hash: every node must find the same coordinator. */
#define GROUP_SHARDS 64

struct group_shard {
    int32_t node;  /* -1: nobody lives who could */
    int32_t epoch; /* grows with each change of the node or of its incarnation */
};

struct group_table {
    struct group_shard shards[GROUP_SHARDS];
    struct pmap groups; /* by id */
    int64_t bytes;      /* what all of them take, roughly; the same on every node */
    /* What a snapshot may need beyond `bytes`, for the ids that it repeats (image_usage.h). */
    int64_t framing_bytes;
};

struct group_image;

int32_t group_shard_of(struct str id);

const struct group_image *group_table_find(const struct group_table *t, struct str id);
/* The group with the least id greater than `after`; the null string to start; NULL ends. */
const struct group_image *group_table_next(const struct group_table *t, struct str after);
struct str group_image_id(const struct group_image *g);
int64_t group_image_bytes(const struct group_image *g); /* its part of group_table.bytes */
/* About how many of the bytes of `older` belong to groups that have changed in `newer`. It looks at
 * a bounded sample of the groups, so the state machine must not use it. */
int64_t group_table_unshared_bytes(const struct group_table *older,
                                   const struct group_table *newer);

/* ---- records ---- */

/* The null bytes when there is none. */
struct bytes group_image_record(const struct group_image *g, struct bytes key);
/* The record with the least key greater than `after` (null bytes to start); false ends. */
bool group_image_record_next(const struct group_image *g, struct bytes after, struct bytes *key,
                             struct bytes *value);
int32_t group_image_record_count(const struct group_image *g);

/* ---- offsets ---- */

struct committed_offset {
    int64_t offset;
    int32_t leader_epoch; /* of the last record before it; -1: unknown */
    /* The partition's at the commit, because some clients name a stale epoch. 0 below level 20. */
    int32_t partition_leader_epoch;
    int64_t commit_ms;   /* by the time of the commands [H40] */
    int64_t expire_ms;   /* 0: by the broker's retention */
    struct str metadata; /* may be empty, never null */
    bool is_copied;      /* a cluster link has stored it, and may replace it (Y8) */
    /* Y14: the last offset from which a link knew that the group skips nothing. If an offset
     * without one is stored, the earlier safe offset stays. */
    bool has_safe_offset;
    int64_t safe_offset;
};

bool group_image_offset(const struct group_image *g, const struct topic_partition *p,
                        struct committed_offset *out);
/* The next in the order of (topic id, partition); false ends. Begin with TOPIC_PARTITION_FIRST. */
#define TOPIC_PARTITION_FIRST ((struct topic_partition){.partition = -1})
bool group_image_offset_next(const struct group_image *g, struct topic_partition *at,
                             struct committed_offset *out);

/* Offsets of open transactions wait beside the committed ones [H23]. */
struct pending_offset {
    struct topic_partition place;
    int64_t producer_id;
    int16_t producer_epoch;
    uint64_t order; /* greater for a later TxnOffsetCommit */
    struct committed_offset value;
};
/* The next one after `at` by (place, producer id), all of `at` but its value counts; NULL to
 * start; false ends. `out` may be `at`. */
bool group_image_pending_next(const struct group_image *g, const struct pending_offset *at,
                              struct pending_offset *out);
/* One of the producer's pending offsets; false if it has none. */
bool group_image_pending_of(const struct group_image *g, int64_t producer_id,
                            struct pending_offset *out);
/* How many it has. The count stops at `most`. */
int64_t group_image_pending_count_of(const struct group_image *g, int64_t producer_id,
                                     int64_t most);
/* The pending offset with the place and the producer id of `like`; false if there is none. */
bool group_image_pending(const struct group_image *g, const struct pending_offset *like,
                         struct pending_offset *out);
bool group_image_offset_is_pending(const struct group_image *g, const struct topic_partition *p);

/* ---- the next table: for the state machine and the snapshot alone ---- */

void group_table_init(struct group_table *t);
struct group_table group_table_share(const struct group_table *t);
void group_table_drop(struct group_table *t);

/* These make the group when there is none. */
void group_table_put_record(struct group_table *t, struct str id, struct bytes key,
                            struct bytes value);
/* The group itself, for more than one offset; until the table is changed by its id again. */
struct group_image *group_table_make(struct group_table *t, struct str id);
void group_table_put_offset(struct group_table *t, struct group_image *g,
                            const struct topic_partition *p, const struct committed_offset *o);
void group_table_put_pending(struct group_table *t, struct group_image *g,
                             const struct pending_offset *p);

void group_table_remove_record(struct group_table *t, struct str id, struct bytes key);
void group_table_clear_records(struct group_table *t, struct str id);
/* Partition -1: all of the topic. The pending offsets of a single partition go too. */
void group_table_remove_offset(struct group_table *t, struct str id,
                               const struct topic_partition *p);
/* Drops the partition's pending offsets whose order is at most `order`. The group stays. */
void group_table_supersede_pending(struct group_table *t, struct group_image *g,
                                   const struct topic_partition *p, uint64_t order);
void group_table_remove_pending(struct group_table *t, struct group_image *g,
                                const struct pending_offset *p);
/* Removes the group if it has neither records nor offsets. */
void group_table_remove_if_empty(struct group_table *t, struct str id);
void group_table_remove(struct group_table *t, struct str id);

#endif
