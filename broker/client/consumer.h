/* broker/client/consumer.h -- reads partitions, alone or in a group, and hands over their records.
 *
 * C1  The records of a partition are handed over once and in order, also across leader changes.
 * C2  An offset is committed only after `flush` has succeeded for the records below it. A group
 *     therefore misses no record, but may repeat some after a crash or a rebalance.
 *
 * Thread: one. It blocks.
 */
#ifndef FLUXMQ_BROKER_CLIENT_CONSUMER_H
#define FLUXMQ_BROKER_CLIENT_CONSUMER_H

#include "broker/client/partitions.h"
#include "protocol/records/record_batch.h"

struct consumer_options {
    struct str_array topics;
    struct str partitions; /* as in "0,2"; null: all */
    struct str group;      /* null: none */
    /* Where a partition starts unless the group has an offset for it. */
    enum { START_AT_TIME, START_AT_OFFSET, START_BEFORE_END } start_kind;
    int64_t start; /* a time may be TIMESTAMP_EARLIEST or TIMESTAMP_LATEST */
    bool has_end;
    int64_t end_time;    /* TIMESTAMP_LATEST: where each partition ends at the start */
    int64_t records_max; /* INT64_MAX: no limit */
    int64_t idle_ms;     /* it stops after this time without a record; 0: never */
    bool reads_uncommitted;

    void (*on_record)(void *ctx, struct str topic, int32_t partition, const struct record *r);
    bool (*flush)(void *ctx); /* false stops the consumer, and is not its failure */
    void *ctx;
};

/* Runs until an end or a limit is reached, or until interrupt_is_pending(). */
MUST_USE bool consumer_run(struct admin *a, const struct consumer_options *o);

#endif
