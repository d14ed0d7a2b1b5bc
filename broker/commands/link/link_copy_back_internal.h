/* broker/commands/link/link_copy_back_internal.h -- what the parts of `fluxmq link copy-back`
 * share. "Here" is the promoted cluster, and "there" is the link's source, to which the records go.
 *
 * RV7  No record is copied twice. The producer id follows from the promotion, and each run
 *      continues the sequence that it finds there. So the old cluster itself drops a late batch of
 *      a killed run.
 * RV8  No record is left out. Before a batch is sent, a note here names its offsets. Without the
 *      note, a run counts records, and only where none can have been removed.
 * RV9  Group offsets are committed only after all records of all topics are stored. Each offset is
 *      translated once, and a group that has gone on there is neither moved back nor past a
 *      surplus.
 *
 * A function that returns false has recorded a failure in `here`.
 *
 * Ownership: everything lies in the command's arena.
 */
#ifndef FLUXMQ_BROKER_COMMANDS_LINK_COPY_BACK_INTERNAL_H
#define FLUXMQ_BROKER_COMMANDS_LINK_COPY_BACK_INTERNAL_H

#include "broker/cli/command.h"
#include "broker/client/link_logs.h"
#include "broker/client/partitions.h"
#include "broker/commands/link/link_copy_map.h"
#include "broker/commands/link/link_records.h"

/* The notes are the metadata of this group's offsets. */
#define COPY_BACK_GROUP "fluxmq-copy-back"

/* An offset here that needs a translation: a group's, or the log start offset. */
struct copy_back_offset {
    struct copy_back_offset *next; /* of the same partition, in rising order */
    int64_t here;
    int64_t number; /* of the copy of the next record */
    /* Of a group: */
    struct copy_back_partition *partition;
    struct str group_id, metadata;
    int64_t translated; /* OFFSET_NONE: the group has not been dealt with */
};

struct copy_back_group {
    struct str id;
    struct copy_back_offset *offsets;
    int32_t count;
    int64_t read_here; /* at most this many offsets were read only in this cluster */
    json_t *row;
};

struct copy_back_partition {
    struct copy_back_topic *topic;
    const struct peer_link_result_peer_partition_log *log; /* here, before the copy */
    int64_t start_there, end_there;
    struct copy_map map;
    struct copy_note note; /* its offset is the first one that is left to copy */
    bool has_note;         /* of an earlier run */
    int64_t resumed_at;    /* the first offset that this run copies */
    int64_t counted_from;  /* RV8: compaction must not have passed this offset */
    struct copy_back_offset *offsets, start;
};

/* What a topic accepts there. */
struct copy_back_rules {
    int64_t batch_bytes_max, before_ms_max, after_ms_max, min_isr;
    int64_t retention_ms, retention_bytes; /* INT64_MAX: there is no limit */
    int codec;                             /* or RECORD_COMPRESSION_PRODUCER */
    bool is_compacted, allows_deletion, keeps_timestamps;
};

struct copy_back_topic {
    struct str name;
    struct link_log log; /* here, before the copy */
    struct copy_back_partition *partitions;
    bool was_failed_over;
    int64_t producer_id;
    int64_t delete_retention_ms; /* -1: the topic is not compacted here */
    struct copy_back_rules rules;
    bool expires_sooner; /* there than here */
    /* Of the records that are left to copy. */
    int64_t records, bytes, timestamp_min, timestamp_max;
    json_t *row;
};

struct copy_back {
    struct cli *cli;
    struct admin *here, *there;
    struct arena *lasting;          /* the command's arena */
    struct copy_back_topic *topics; /* sorted by name */
    struct copy_back_group *groups;
    int32_t count, group_count;
    int64_t throttle, reported_ms;
    int codec;
    bool skips_surplus, deletes_records, keeps_no_notes;
    struct partition_list notes;
};

/* ---- link_copy_back_plan.c ---- */

/* Both admins record a failure in their own `why`. This moves that of `there` to `here`, which is
 * the command's, and returns false. */
bool copy_back_fail_there(struct copy_back *x);
/* Returns true every few seconds, when a line of progress is due. */
bool copy_back_is_report_due(struct copy_back *x);
/* Chooses the topics, makes all checks, and fills `x` and the result. It changes nothing. */
MUST_USE bool copy_back_plan(struct copy_back *x);
/* Checks that no topic has changed since the plan, and that no tombstone can be missing. */
MUST_USE bool copy_back_check_again(struct copy_back *x);

/* ---- link_copy_back_match.c ---- */

/* RV10: compares the last batch below the cut, because a restored source has used its offsets
 * again. If that batch is gone, it refuses only a failover that knew no source epoch at the cut. */
MUST_USE bool copy_back_match(struct copy_back *x, const struct copy_back_partition *p);

/* ---- link_copy_back_target.c: what the old cluster would refuse ---- */

/* Reads the topic's configs in both clusters, and checks that it is no mirror there. */
MUST_USE bool copy_back_read_rules(struct copy_back *x, struct copy_back_topic *t);
/* Checks a record that is left to copy, and adds it to its topic's totals. */
MUST_USE bool copy_back_check_record(struct copy_back *x, struct copy_back_partition *p,
                                     const struct record *r);
/* After all records: checks timestamps, rights and in-sync replicas for a copy that begins in
 * `delay_ms`. */
MUST_USE bool copy_back_check_target(struct copy_back *x, int64_t delay_ms);
/* Records of this total size fit into a batch with every codec. */
int64_t copy_back_safe_bytes(const struct copy_back_topic *t);
void copy_back_add_record(struct record_batch_builder *b, const struct record *r);

/* ---- link_copy_back_progress.c: what earlier runs have done ---- */

MUST_USE bool copy_back_read_notes(struct copy_back *x);
/* Reads the partition in both clusters. It fills the map, moves the note to the first offset that
 * is left, numbers the offsets below that, and checks the records from there on. */
MUST_USE bool copy_back_find_progress(struct copy_back *x, struct copy_back_partition *p);
/* Stores the notes of `count` adjacent partitions. */
MUST_USE bool copy_back_write_notes(struct copy_back *x, struct copy_back_partition *p,
                                    int32_t count);

/* ---- link_copy_back_groups.c ---- */

/* NULL if the command does not copy that partition. */
struct copy_back_partition *copy_back_find_partition(const struct copy_back *x,
                                                     const struct listed_partition *p);
MUST_USE bool copy_back_plan_groups(struct copy_back *x,
                                    const struct peer_link_result_peer_link *l);
/* The offset there of the first record that was at or above this offset here. */
int64_t copy_back_translate(const struct copy_back_partition *p, const struct copy_back_offset *o);
/* A group that cannot be committed gets the state `failed`, which is no failure of this call. */
MUST_USE bool copy_back_commit_groups(struct copy_back *x);

/* ---- link_copy_back_deleted.c: what exists in only one of the clusters ---- */

/* Names the topics that the command leaves out, and the records that only the old cluster keeps. */
MUST_USE bool copy_back_name_differences(struct copy_back *x,
                                         const struct peer_link_result_peer_link *l);
/* The old cluster's records below this offset are all deleted here. */
int64_t copy_back_deleted_end(const struct copy_back_partition *p);
MUST_USE bool copy_back_delete_records(struct copy_back *x);

/* ---- link_copy_back_revoked.c ---- */

/* If a cluster does not list its ACLs or groups, this only warns. */
void copy_back_name_revoked(struct copy_back *x, const struct peer_link_result_peer_link *l);

#endif
