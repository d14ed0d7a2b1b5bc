/* storage/cleaner/due.h -- how far a log may be compacted, and whether a round is due.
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
    /* The bytes below the limit that lie below and above the cleaned offset. */
    uint64_t clean_bytes, dirty_bytes;
    uint64_t dirty_offsets;
    int64_t delay_ms;   /* by how much max.compaction.lag.ms is exceeded, or 0 */
    bool is_unfinished; /* the last round ended inside a segment, because its map was full */
};

/* Whether the log's topic is compacted and the log is in use. */
bool cleanable_is_compacted(const struct log *l) REQUIRES(l->lock);
/* The limit is the last segment boundary at or below both `offset_max` and the first dirty segment
 * that min.compaction.lag.ms protects. */
void cleanable_find(const struct log *l, int64_t offset_max, int64_t now_unix_ms,
                    struct cleanable *out) REQUIRES(l->lock);

struct due {
    bool is_compacted, is_due, is_uncleanable;
    double dirty_ratio;
    double priority; /* the dirty ratio plus the minutes for which the round has been due */
    uint64_t dirty_bytes;
    int64_t delay_ms;
};

/* Also rolls the active segment if max.compaction.lag.ms or the cleaning target asks for it. */
void due_check(struct log *l, int64_t high_watermark, struct due *out);

#endif
