/* storage/format/age_marks.h -- by when the records of a log had arrived in the cluster.
 *
 * A mark says that all records below its offset had arrived by its time. So a missing mark can only
 * make records look younger, and true marks from different sources can be merged.
 *
 * A mark that leaves its log becomes a claim, which also has the leader epoch of its last record.
 * Another log may take the claim as far as it has that epoch, because it has the same records then.
 * A claim is stored as int64 offset, int64 time and int32 epoch, all big-endian.
 *
 * FILE_AGES holds the claims of a log directory, in cluster time. It has "FMAG" and an int16
 * version (0). Then each partition has its topic id, int32 index, int32 count and claims. The file
 * ends with the CRC-32C of all that.
 *
 * This is a core. Thread: one at a time.
 */
#ifndef FLUXMQ_STORAGE_AGE_MARKS_H
#define FLUXMQ_STORAGE_AGE_MARKS_H

#include "protocol/base/buffer.h"
#include "storage/format/leader_epoch.h"

#define FILE_AGES           "fluxmq-ages"
#define AGES_FILE_BYTES_MAX ((size_t)1 << 30)
#define AGE_CLAIM_BYTES     20
/* No time is further from zero, so sums of a few cannot overflow. */
#define AGE_TIME_MS_MAX (INT64_C(1) << 56)

struct age_mark {
    int64_t offset, time_ms;
};

/* Both offsets and times ascend strictly. A zeroed struct has no marks. */
struct age_marks {
    struct age_mark *v;
    int32_t count, capacity;
};

void age_marks_deinit(struct age_marks *m);
/* Returns false if the marks already said as much. */
bool age_marks_add(struct age_marks *m, struct age_mark mark);
/* The log was truncated to `end_offset`. */
void age_marks_truncate(struct age_marks *m, int64_t end_offset);
/* Forgets the marks that cover only records below `start_offset`. */
void age_marks_drop_below(struct age_marks *m, int64_t start_offset);

/* The index of the first mark that covers the record at `offset`, or `count`. */
int32_t age_marks_find(const struct age_marks *m, int64_t offset);
/* The records below the result had arrived before `time_ms`. */
int64_t age_marks_end_before(const struct age_marks *m, int64_t time_ms);

/* ---- claims ---- */

struct age_claim {
    struct age_mark mark;
    int32_t leader_epoch; /* of the record just below the offset; -1 if the log does not have it */
};

void age_claim_put(struct buffer *b, struct age_claim claim);
/* Returns false at the end of the input, and at an invalid claim. */
MUST_USE bool age_claim_take(struct byte_reader *r, struct age_claim *out);
/* Up to which offset the claim is true of the records in a log. Returns 0 if it is of none. */
int64_t age_claim_shared_end(const struct age_claim *claim, const struct leader_epochs *epochs,
                             int64_t log_end_offset);

/* ---- the file ---- */

struct ages_entry {
    struct uuid topic_id;
    int32_t partition;
    struct bytes claims;
};

void ages_file_begin(struct buffer *b);
/* If the file would grow too large, the entry is left out. */
void ages_file_put(struct buffer *b, const struct ages_entry *entry);
void ages_file_end(struct buffer *b);
/* Returns a reader of the entries. It has failed if the file is damaged. */
struct byte_reader ages_file_open(struct bytes file);
MUST_USE bool ages_file_take(struct byte_reader *r, struct ages_entry *out);

#endif
