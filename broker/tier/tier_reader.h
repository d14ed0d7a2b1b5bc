/* broker/tier/tier_reader.h -- reads tiered records and leader epochs through the cache.
 *
 * No call waits. If the cache lacks something, the call begins its download and returns ERR_AGAIN.
 * The caller repeats the call when its `tier_wait` is woken, which may take several rounds. A
 * download is shared by all callers, and goes on if they give up. tier_query.h does the repeating
 * for a caller that wants one callback instead.
 *
 * Every call may fail in these two ways. A client must be told to retry after either (TS10).
 *   ERR_KAFKA_STORAGE_ERROR   The last download failed, or the node is stopping, or the reader is
 *                             NULL. The wait is woken if a later attempt succeeds.
 *   ERR_OFFSET_NOT_AVAILABLE  The view's manifest does not reach the offset. Nothing wakes the
 * wait.
 *
 * Thread: any, unless a function says otherwise.
 */
#ifndef FLUXMQ_BROKER_TIER_READER_H
#define FLUXMQ_BROKER_TIER_READER_H

#include "broker/context/node_context.h"
#include "broker/context/tier_view.h"
#include "broker/tier/tier_bucket.h"
#include "broker/tier/tier_wait.h"

struct tier_reader;

/* The next four run on the meta thread, except that tier_reader_new() may run before it. */
struct tier_reader *tier_reader_new(struct node *n, struct tier_bucket *bucket);
void tier_reader_on_delta(struct tier_reader *r, const struct image_delta *delta);
/* Wakes all waits, and makes all later calls fail. Cancel the bucket too. */
void tier_reader_cancel(struct tier_reader *r);
/* After that, it posts `over` to the meta thread when no job is left. */
void tier_reader_end(struct tier_reader *r, struct message *over);
/* All waits have ended, and all bytes that were read have been released. */
void tier_reader_free(struct tier_reader *r);

/* NULL if tiered storage is off on this node. All functions below accept NULL. */
struct tier_reader *tier_reader_of(const struct node *n);

/* Changes `wake` of a wait that may be in use. After this, the previous function is not called. */
void tier_reader_set_wake(struct tier_reader *r, struct tier_wait *w,
                          void (*wake)(struct tier_wait *w));
/* After this, wake() is not called, and the wait may be used again or freed. */
void tier_reader_end_wait(struct tier_reader *r, struct tier_wait *w);

struct tier_read {
    /* As from log_consumer_read(): whole batches of one object, none of them without records. They
     * are in memory, and count against the cache until they are released, so do not keep them. The
     * caller owns `data` and `aborted`, which are empty after an error. */
    struct log_read_result log;
    /* If no bytes are returned and `log.more` is false, the bucket has no record from the offset up
     * to this one, which is the tiered end or the limit. Otherwise it is where to read on. */
    int64_t next_offset;
};

/* The caller has checked that the offset is not below tier_view_start(). */
MUST_USE enum err tier_reader_read(struct tier_reader *r, const struct tier_view *v,
                                   const struct log_read_options *o, struct tier_wait *w,
                                   struct tier_read *out);

struct tier_timed_block {
    struct iobuf *range; /* one reference */
    struct bytes batches;
    int64_t end_offset;
};

/* For the searches of tier_query.h. These are tier_lookup_block() and tier_lookup_max_timestamp().
 */
MUST_USE enum err tier_reader_timed_block(struct tier_reader *r, const struct tier_view *v,
                                          int64_t offset, int64_t limit, int64_t timestamp_ms,
                                          struct tier_wait *w, struct tier_timed_block *out);
MUST_USE enum err tier_reader_max_timestamp(struct tier_reader *r, const struct tier_view *v,
                                            int64_t offset, struct tier_wait *w, int64_t *out);

/* Like log_leader_epoch_at(), for an offset from the start offset up to the tiered end. */
MUST_USE enum err tier_reader_epoch_at(struct tier_reader *r, const struct tier_view *v,
                                       int64_t offset, struct tier_wait *w, int32_t *out);

struct tier_epoch_end {
    int32_t epoch;
    int64_t end_offset;
};

/* Like log_epoch_end_offset(), for the bucket and the local log together. It uses the bucket only
 * if the epoch ends at or below the local start. */
MUST_USE enum err tier_reader_epoch_end(struct tier_reader *r, const struct tier_view *v,
                                        const struct log *log, int32_t epoch, struct tier_wait *w,
                                        struct tier_epoch_end *out);

struct tier_read_failure {
    enum s3_status status; /* S3_OK: no download has failed since the node started */
    int64_t at_ms;         /* wall time */
    bool is_over;
    struct tier_place place;
    struct errmsg why;
};

/* The last failed download that is not over, or else the last one. A failure is over once the same
 * download has succeeded. If its cause was the store as a whole, it is also over once any request
 * has succeeded and no client retries the read. */
struct tier_read_failure tier_reader_last_failure(struct tier_reader *r);

#endif
