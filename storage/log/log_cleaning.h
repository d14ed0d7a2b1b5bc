/* storage/log/log_cleaning.h -- how far a log is compacted, and what replication tells it about the
 * other replicas. docs/internals/compaction.md explains the three offsets.
 *
 * The cleaned offset, the touched offset and the began-under mark are stored in fluxmq-cleaned, and
 * the getters return only what is on stable storage. log_truncate() lowers the cleaned offset to
 * the new end and keeps the other two. log_restart() sets all three to 0.
 *
 * Thread: any. No function here waits for the disk.
 */
#ifndef FLUXMQ_STORAGE_LOG_CLEANING_H
#define FLUXMQ_STORAGE_LOG_CLEANING_H

#include "storage/log/log.h"

/* See struct cleaned_state. The cleaned offset is never above the log end offset. The touched
 * offset is above it while a follower is still copying a compacted log. Neither takes a lock. */
int64_t log_cleaned_offset(const struct log *l);
int64_t log_touched_offset(const struct log *l);

/* A follower calls this before it appends the records of a Fetch response. If the log ends below
 * the leader's touched offset, log_append_replicated() returns ERR_AGAIN until that offset is
 * stored as this log's own, which log_wait_for_room() brings about. */
void log_take_touched_offset(struct log *l, int64_t leader_touched_offset);

/* Records that this log, which must be empty, begins under the partition's `removal_offset`. The
 * mark is stored before the next append, in the same way as a leader's touched offset. */
void log_mark_began_under(struct log *l, int64_t removal_offset);
/* The mark, also if it is not stored yet, or 0. */
int64_t log_began_under_offset(struct log *l);

/* Tombstones and markers are removed only below this offset. It is 0 after a start. If it falls, a
 * round that relies on the higher value is abandoned. */
void log_set_removal_offset(struct log *l, int64_t removal_offset);
/* The cleaned offset that this replica should reach: on a follower it is the leader's. If the log
 * stays below it for delete.retention.ms, it is rolled and cleaned whatever its dirty ratio. */
void log_set_cleaning_target(struct log *l, int64_t cleaned_offset);

/* Why the cleaner cannot reach the active segment. */
enum cleaning_obstacle {
    CLEANING_OBSTACLE_NONE,
    CLEANING_OBSTACLE_MIN_LAG,  /* min.compaction.lag.ms */
    CLEANING_OBSTACLE_UNSTABLE, /* an open transaction, or records above the high watermark */
};

struct log_cleaning_view {
    int64_t cleaned_offset, touched_offset, removal_offset;
    /* The lowest offset of a tombstone or marker that waits for the removal offset, or -1. */
    int64_t held_offset;
    int64_t rounds; /* completed since the start of the process */
    /* If the last round failed, the offset at which it did and the reason; otherwise -1 and "". */
    int64_t uncleanable_offset;
    struct errmsg uncleanable_reason;
    enum cleaning_obstacle obstacle; /* set only while the log directory is full */
};
void log_cleaning_view(struct log *l, struct log_cleaning_view *out);

#endif
