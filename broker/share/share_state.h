/* broker/share/share_state.h -- what is stored about a share partition, which is one share group's
 * view of one partition. share_record.h has the bytes.
 *
 * Thread: any. Ownership: the structs borrow what they point to.
 */
#ifndef FLUXMQ_BROKER_SHARE_STATE_H
#define FLUXMQ_BROKER_SHARE_STATE_H

#include "protocol/base/bytes.h"

struct share_state_key {
    struct str group;
    struct uuid topic_id;
    int32_t partition;
};

/* Orders the writes of one share partition (SH2). The fields are compared in this order. */
struct share_version {
    uint64_t state_epoch; /* from the share partition's entry in the image */
    int32_t leader_epoch; /* of the user's partition, in which the writer leads it */
    int64_t sequence;     /* assigned by share_client_send() */
};

/* These numbers are stored. A lock is not stored, so an acquired record counts as available. */
enum share_range_kind {
    SHARE_RANGE_AVAILABLE = 0,
    SHARE_RANGE_REJECTED = 1,  /* archiving: it waits for its dead letter */
    SHARE_RANGE_EXHAUSTED = 2, /* archiving too, because it has reached the delivery limit */
};

/* Unfinished records with the same kind and delivery count. */
struct share_range {
    int64_t first_offset, last_offset; /* inclusive */
    int16_t delivery_count;            /* at least 0 */
    enum share_range_kind kind;
};

/* A state with so many ranges fits into a record of 1 MiB. */
#define SHARE_STATE_RANGES_MAX 32768

#define SHARE_EARLIER_EPOCHS_MAX 4

/* Where a leader epoch ends in a log. Neither number is negative. */
struct share_epoch_end {
    int32_t epoch;
    int64_t end_offset;
};

/* An offset below `end_offset` is finished unless a range contains it. */
struct share_state {
    int64_t start_offset;     /* all offsets below it are finished */
    int64_t end_offset;       /* no offset from here on was delivered */
    int32_t last_batch_epoch; /* the leader epoch of the batch before end_offset, or -1 (SH6) */
    int32_t range_count;
    const struct share_range *ranges; /* ascending, disjoint, within [start_offset, end_offset) */
    /* SH6: the epochs before last_batch_epoch in the writer's log, with the newest first. They show
     * where a log diverges that lacks last_batch_epoch (KIP-279). */
    int32_t earlier_count;
    struct share_epoch_end earlier[SHARE_EARLIER_EPOCHS_MAX];
};

/* Whether the state keeps the rules above, and 0 <= start_offset <= end_offset. */
bool share_state_is_valid(const struct share_state *s);
/* The number of unfinished offsets in [log_start_offset, log_end_offset), which is the lag. */
int64_t share_state_lag(const struct share_state *s, int64_t log_start_offset,
                        int64_t log_end_offset);

#endif
