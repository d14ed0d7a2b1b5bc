/* broker/share/dead_letter_batch.h -- makes one record batch of dead letters (KIP-1191).
 *
 * The caller passes the source's batches from `next_offset` on, while the batch wants more. Every
 * offset of the ranges gets one dead letter, even if its record cannot be copied. The exception is
 * a dead letter that has been passed on DEAD_LETTER_HOPS_MAX times, which stays where it is.
 *
 * This is a core without I/O. It decompresses records, so it must not run on a worker.
 *
 * Thread: one at a time. Ownership: it borrows the texts and the ranges of its plan.
 */
#ifndef FLUXMQ_BROKER_SHARE_DEAD_LETTER_BATCH_H
#define FLUXMQ_BROKER_SHARE_DEAD_LETTER_BATCH_H

#include "broker/share/dead_letter.h"
#include "protocol/records/record_batch.h"

#define DEAD_LETTER_HOPS_MAX 10
/* A record with more headers counts as too large to copy. */
#define DEAD_LETTER_HEADERS_MAX 65536
/* A batch is larger than this only if it has a single record. */
#define DEAD_LETTER_BATCH_BYTES ((size_t)1 << 20)
/* A compressed record is read up to this size, or up to the plan's `bytes_max` if that is more. */
#define DEAD_LETTER_RECORD_BYTES ((size_t)16 << 20)

struct dead_letter_plan {
    struct str group, topic;
    int32_t partition;
    const struct dead_letter_range *ranges;
    int32_t range_count;
    int64_t first_offset;     /* lower offsets have been written already */
    int64_t too_large_offset; /* the dead-letter topic has refused this record's copy; -1: none */
    int64_t now_unix_ms;
    size_t bytes_max;
    int32_t records_max;
    bool copies;      /* errors.deadletterqueue.copy.record.enable */
    bool counts_hops; /* the source is a dead-letter topic too */
};

struct dead_letter_batch {
    struct dead_letter_plan plan;
    int64_t next_offset;  /* the first one that the batch does not cover; INT64_MAX: none is left */
    int32_t count;        /* of dead letters */
    int32_t not_copied;   /* those that lack the copy for which the plan asks */
    int32_t looped;       /* offsets without a dead letter, because of DEAD_LETTER_HOPS_MAX */
    int64_t last_offset;  /* the source offset of the last dead letter */
    size_t scanned_bytes; /* of the source's records, after decompression */
    struct iobuf *bytes;  /* after dead_letter_batch_finish(); NULL if `count` is 0 */

    /* These are internal. */
    struct record_batch_builder builder;
    int32_t range_at;
    bool is_full;
};

void dead_letter_batch_init(struct dead_letter_batch *b, const struct dead_letter_plan *plan);
void dead_letter_batch_deinit(struct dead_letter_batch *b);
bool dead_letter_batch_wants_more(const struct dead_letter_batch *b);
/* The source has no other record from `next_offset` to the end of this batch. */
void dead_letter_batch_add_source(struct dead_letter_batch *b, const struct record_batch *source);
/* The source has no record from `next_offset` to below `end`, or the plan needs none of them. */
void dead_letter_batch_add_missing(struct dead_letter_batch *b, int64_t end);
void dead_letter_batch_finish(struct dead_letter_batch *b);

#endif
