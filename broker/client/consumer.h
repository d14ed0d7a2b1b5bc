/* broker/client/consumer.h -- reads partitions, alone or in a group, and hands over their records.
 *
 * CN1  The records of a partition are written once and in order, also across leader changes, and
 *      across a rebalance after which this member still has the partition. The exception is a
 *      rebalance during which the sink cannot find out whether its reader takes the last records.
 * CN2  An offset is committed only after the sink has written and synced the records below it. In a
 *      pipe, the reader must have taken them. Nothing is committed after the reader has gone. A
 *      group therefore misses no record, but may repeat some.
 * CN3  While the sink waits for its reader, the member sends heartbeats and commits. At a
 *      rebalance, it drops the records that the sink has not begun, and commits before it joins
 *      again.
 * CN4  If it skips records or stops before the end that was asked for, it warns or fails.
 * CN5  An offset belongs to a topic id. If a new topic takes the name, it is read from its start.
 *
 * Thread: one. It blocks.
 */
#ifndef FLUXMQ_BROKER_CLIENT_CONSUMER_H
#define FLUXMQ_BROKER_CLIENT_CONSUMER_H

#include "broker/client/positions.h"
#include "broker/client/subscription.h"
#include "protocol/records/record_batch.h"

/* The last two stop the consumer, and are not its failure. */
enum sink_state {
    SINK_EMPTY,
    SINK_BETWEEN_RECORDS,
    SINK_WITHIN_RECORD,
    SINK_FAILED,
    SINK_CLOSED, /* the records that were written last may be lost, as when its reader has gone */
};

/* A queue of records, which are all of one partition. */
struct consumer_sink {
    /* Returns true if the queue is now full. */
    bool (*add)(void *ctx, struct str topic, int32_t partition, const struct record *r);
    /* Writes some of the queue. In a group, it must return within a fraction of a second. If
     * records are left, it sets `*unwritten` to the offset of the first. With `is_stopping`, it
     * only finishes or withdraws the records that it has begun, and may take a second for that. */
    enum sink_state (*write)(void *ctx, bool is_stopping, int64_t *unwritten);
    /* Makes the written records durable. After a failure, its state is SINK_CLOSED. */
    bool (*sync)(void *ctx);
    /* Drops the records that are not completely written, and returns their number. */
    int32_t (*clear)(void *ctx);
    void *ctx;
};

struct consumer_options {
    struct subscription subscription;
    struct str group; /* null: none */
    /* The start applies unless the group has an offset. The end is at most the current end. */
    struct position_range range;
    int64_t records_max; /* INT64_MAX: no limit */
    int64_t idle_ms;     /* it stops after this time without a record; 0: never */
    bool reads_uncommitted;
    bool seeks_only; /* times are only positions (time_window.h) */
    struct consumer_sink sink;
};

/* Runs until an end or a limit is reached, or until interrupt_is_pending(). */
MUST_USE bool consumer_run(struct admin *a, const struct consumer_options *o);

#endif
