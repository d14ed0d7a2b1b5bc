/* storage/cleaner/due.h -- how far a log may be compacted, and whether a round is due.
 *
 * A round reads the whole log, however little of it is dirty. A round is *large* if its dirty part
 * is at least a tenth of what else it costs, or if it goes on after a full key map. On a full
 * disk, a hundredth is enough. Every other round is *small*.
 *
 * Invariants
 *  K14  After a round, no small round of that log starts for log.cleaner.backoff.ms, or for one
 *       second for each 4 MiB of its clean part if that is longer. So small rounds read the clean
 *       part at 4 MiB/s at most, whatever the topic's settings and the records' timestamps are.
 *  K15  For records that are overdue only by their timestamps, that pause doubles with each overdue
 *       round. It ends at the latest when they have been in the log for max.compaction.lag.ms.
 *  K16  The cleaner rolls a log only if it can clean all earlier segments and may start a round.
 *       Unless space is short, it does so at most once in log.cleaner.backoff.ms.
 *
 * Thread: pool threads, without a lock of the log.
 */
#ifndef FLUXMQ_STORAGE_DUE_H
#define FLUXMQ_STORAGE_DUE_H

#include "storage/log/log_internal.h"

struct cleanable {
    /* The number of segments that a round would read, and the base offset of the next one. */
    int segment_count;
    int64_t limit;
    bool ends_at_young_segment; /* min.compaction.lag.ms has set the limit */
    /* The bytes below the limit that lie below and above the cleaned offset. */
    uint64_t clean_bytes, dirty_bytes;
    uint64_t dirty_offsets;
    int64_t delay_ms;   /* by how much max.compaction.lag.ms is exceeded, or 0 */
    bool has_waited;    /* an overdue segment has also been in this log for that long */
    bool is_unfinished; /* the last round ended inside a segment, because its map was full */
};

/* Whether the log's topic is compacted and the log is in use. */
bool cleanable_is_compacted(const struct log *l) REQUIRES(l->lock);
/* The limit is the last segment boundary at or below both `offset_max` and the first dirty segment
 * that min.compaction.lag.ms protects. */
void cleanable_find(const struct log *l, int64_t offset_max, int64_t now_unix_ms,
                    struct cleanable *out) REQUIRES(l->lock);
/* The size of the segments that end above the cleaned offset, with the active one. */
uint64_t cleanable_dirty_segment_bytes(const struct log *l) REQUIRES(l->lock);

struct due_options {
    int64_t high_watermark; /* -1: no round is due */
    int64_t backoff_ms;
    bool space_is_short; /* the compacted logs of the disk have more dirty bytes than are free */
    bool begins_round;   /* the round starts at once if it is due */
};

struct due {
    bool is_compacted, is_due, is_uncleanable;
    double dirty_ratio;
    double priority; /* the dirty ratio plus the minutes for which the round has been due */
    uint64_t dirty_bytes;
    int64_t delay_ms;
};

/* Also rolls the active segment if max.compaction.lag.ms, the cleaning target, a lack of space or a
 * removable tombstone asks for it. */
void due_check(struct log *l, const struct due_options *o, struct due *out);
/* Starts the pauses of K14 and K15. `delay_ms` is that of struct due when the round began. */
void due_note_round(struct log *l, int64_t delay_ms, uint64_t now_ns) REQUIRES(l->lock);

#endif
