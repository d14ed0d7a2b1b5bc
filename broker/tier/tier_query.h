/* broker/tier/tier_query.h -- one question to the bucket, whose answer comes with a callback.
 *
 * It repeats the calls of tier_reader.h until they have a result, and searches records on the pool.
 *
 * Thread:    the query's loop.
 * Ownership: the caller's. It must not move or be freed before `done` has run.
 */
#ifndef FLUXMQ_BROKER_TIER_QUERY_H
#define FLUXMQ_BROKER_TIER_QUERY_H

#include "broker/tier/tier_reader.h"

enum tier_question {
    TIER_QUERY_READ,          /* `options` gives `read`, as tier_reader_read() */
    TIER_QUERY_TIME,          /* `timestamp_ms` gives `found`, as log_offset_for_timestamp() */
    TIER_QUERY_MAX_TIMESTAMP, /* gives `found`, as log_max_timestamp() */
    TIER_QUERY_EPOCH_AT,      /* `options.offset` gives `found.leader_epoch` */
    TIER_QUERY_EPOCH_END,     /* `log` and `epoch` give `epoch_end`, as tier_reader_epoch_end() */
};

struct tier_query {
    enum tier_question question;
    struct tier_view view;
    /* The two searches look at the offsets from `options.offset` up to `options.offset_limit`. To
     * search a whole partition, search the local log first. Then search the bucket from
     * tier_view_start() up to the local start, as it is after the first search. The search for
     * the greatest timestamp goes on to the tiered end, and ignores what is below `timestamp_ms`.
     */
    struct log_read_options options;
    int64_t timestamp_ms;
    const struct log *log; /* borrowed */
    int32_t epoch;
    struct loop *loop;
    uint64_t deadline_ns;
    void (*done)(struct tier_query *q); /* exactly once, and never inside a call of this header */

    /* ERR_REQUEST_TIMED_OUT, or one of the two errors of tier_reader.h. All are retriable. */
    enum err err;
    struct tier_read read; /* the caller owns it */
    struct timestamp_offset found;
    struct tier_epoch_end epoch_end;

    struct tier_query_state *state; /* the query's own */
};

/* `r` may be NULL. */
void tier_query_start(struct tier_reader *r, struct tier_query *q);
/* Makes the deadline pass now. It is harmless after `done`. */
void tier_query_cancel(struct tier_query *q);

#endif
