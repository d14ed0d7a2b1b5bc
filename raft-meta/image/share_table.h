/* raft-meta/image/share_table.h -- the share partitions, as a part of the image.
 *
 * A share partition is one share group's view of one partition. The quorum holds only its state
 * epoch and its base offset. The rest of its state is in the topic __share_group_state.
 *
 * An entry is deleted together with its group or its topic. A change of this table makes no image
 * delta, so a user of a share partition compares its state epoch with that of the newest image.
 * proto/meta_share.proto has the commands.
 *
 * Thread:    as the image. Lookups neither allocate nor lock.
 * Ownership: what is looked up is borrowed from the table.
 */
#ifndef FLUXMQ_RAFT_META_SHARE_TABLE_H
#define FLUXMQ_RAFT_META_SHARE_TABLE_H

#include "raft-meta/image/partition_set.h"
#include "raft-meta/image/pmap.h"

#define SHARE_PARTITIONS_MAX 100000
#define SHARE_RECOVERIES_MAX 16

struct image;

/* Y22: what a cluster link knows of a share partition. The fields are as in committed_offset. */
struct share_copy {
    int64_t safe_offset;
    bool is_copied, has_safe_offset;
};

struct share_image {
    struct topic_partition place;
    uint64_t state_epoch; /* the Raft index of its creation, or of its last reset */
    /* SH4: if the state topic has no state for it, delivery resumes here. After a reset, it may lie
     * outside the log. */
    int64_t base_offset;
    /* SH6: the leader epoch of the batch before the base offset, or a later epoch if that was not
     * known. If this epoch ends below the base offset, the log has been truncated, and delivery
     * resumes at the epoch's end. It is never negative. */
    int32_t base_leader_epoch;
    bool was_reset; /* an operator or an import has chosen where this state epoch starts */
    /* The state epoch that the imported state had. It is 0 after an operator's reset, and below
     * level 20. */
    uint64_t imported_epoch;
    struct share_copy copy;
};

/* SH10: the records of a share partition that reached the delivery limit and got no dead letter.
 * All of them lie between the two offsets, inclusive, but other records there may have succeeded. A
 * repeated command can make the count too high. With the count 0, the offsets mean nothing. */
struct share_drops {
    int64_t count, first_offset, last_offset;
};

#define SHARE_DROPS_BYTES 36 /* in a snapshot, at most */

/* Whether there is a drop, and the offsets have room for the count. */
bool share_drops_are_valid(const struct share_drops *d);
/* `added` must be valid. */
void share_drops_add(struct share_drops *d, const struct share_drops *added);

/* The Raft indexes that a recovery has jumped over. Neither end belongs to them. */
struct share_lost_epochs {
    uint64_t after, before;
};

/* SH4: a share partition that is created soon after a recovery may have existed in the lost
 * metadata. So its start is chosen as of the time of the recovery's base. Both are 0 below
 * level 20. */
struct share_recovery {
    int64_t base_ms;  /* a Unix time at which the base was current, or an earlier one */
    int64_t until_ms; /* cluster time */
};

#define SHARE_RECOVERY_MS 86400000

struct share_table {
    struct pmap groups;   /* by group id */
    struct pmap by_topic; /* keys of a topic id and a group id */
    struct pmap lost;     /* of the last SHARE_RECOVERIES_MAX recoveries */
    struct share_recovery recovery;
    int32_t count;       /* of share partitions */
    int32_t drops_count; /* of share partitions with drops */
    int64_t bytes;       /* at least what the table takes in a snapshot */
};

const struct share_table *image_shares(const struct image *i);

/* Returns NULL if the share partition does not exist. */
const struct share_image *share_table_find(const struct share_table *t, struct str group,
                                           const struct topic_partition *place);
/* The group's next share partition, by topic id and partition. Start with NULL. NULL ends. */
const struct share_image *share_table_next(const struct share_table *t, struct str group,
                                           const struct topic_partition *after);
/* The next group that has share partitions. Start with the null string, which also ends. */
struct str share_table_next_group(const struct share_table *t, struct str after);
/* The same among the groups that have share partitions of the topic. */
struct str share_table_next_group_of(const struct share_table *t, const struct uuid *topic,
                                     struct str after);
/* SH4: the partitions from this number on were added after the group had begun to read the topic,
 * so they start at offset 0. Returns -1 if the group has no share partition of the topic. */
int32_t share_table_first_added(const struct share_table *t, struct str group,
                                const struct uuid *topic);
struct share_drops share_table_drops(const struct share_table *t, struct str group,
                                     const struct topic_partition *place);
/* The sum of the counts of a group's drops. It stops at INT64_MAX. */
int64_t share_table_dropped(const struct share_table *t, struct str group);
/* The oldest has the rank 0. Returns NULL after the last. */
const struct share_lost_epochs *share_table_lost(const struct share_table *t, int32_t rank);

/* The time as of which a new share partition starts, or INT64_MAX for the present. */
int64_t share_table_start_ms(const struct image *i);
/* Whether the metadata was recovered within the last day. It is false below level 20. */
bool image_is_recently_recovered(const struct image *i);

/* What a record of the state topic is worth. */
enum share_standing {
    /* It has the state epoch of its share partition. */
    SHARE_STANDING_CURRENT,
    /* Its share partition was reset or deleted. It counts as absent, and may be deleted. */
    SHARE_STANDING_OBSOLETE,
    /* A recovery has lost the command that began its state epoch. The record must be kept, but it
     * fences no write. The next load takes its state over, under the image's state epoch. Otherwise
     * a group that is younger than the backup would start at `latest`, and skip records (SH4). */
    SHARE_STANDING_ORPHANED,
};
/* The image must be at least as new as the record, which a barrier ensures (SH3). A record that is
 * still ahead of the image is then from lost metadata too. */
enum share_standing share_table_standing(const struct image *i, struct str group,
                                         const struct topic_partition *place, uint64_t state_epoch);

/* ---- for the state machine and the snapshot alone ---- */

struct share_table *image_edit_shares(struct image *i);
struct share_table share_table_share(const struct share_table *t);
void share_table_drop(struct share_table *t);
/* By how much `bytes` grows if this share partition is put. */
int64_t share_table_growth(const struct share_table *t, struct str group,
                           const struct topic_partition *place);
/* `first_added` is stored only with the group's first share partition of the topic. */
void share_table_put(struct share_table *t, struct str group, const struct share_image *share,
                     int32_t first_added);
/* The share partition must exist. The count 0 removes its drops. */
void share_table_put_drops(struct share_table *t, struct str group,
                           const struct topic_partition *place, struct share_drops drops);
void share_table_remove(struct share_table *t, struct str group, struct uuid topic);
void share_table_remove_group(struct share_table *t, struct str group);
void share_table_remove_topic(struct share_table *t, struct uuid topic);
void share_table_add_lost(struct share_table *t, struct share_lost_epochs lost);

#endif
