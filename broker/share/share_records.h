/* broker/share/share_records.h -- the values that pass between a request and a share partition. */
#ifndef FLUXMQ_BROKER_SHARE_RECORDS_H
#define FLUXMQ_BROKER_SHARE_RECORDS_H

#include <stdbool.h>
#include <stdint.h>

struct share_pace;

/* The numbers are the protocol's. */
enum share_ack_type {
    SHARE_ACK_GAP,
    SHARE_ACK_ACCEPT,
    SHARE_ACK_RELEASE,
    SHARE_ACK_REJECT,
    SHARE_ACK_RENEW,
    SHARE_ACK_TYPES
};

/* One acknowledgement batch as the client sent it. The share partition validates it. */
struct share_ack {
    int64_t first_offset, last_offset;
    const int8_t *types; /* one for all offsets, or one for each */
    int32_t type_count;
};

/* One record batch of the log. */
struct share_batch {
    int64_t first_offset, last_offset;
    bool is_skipped;  /* a marker, an empty batch, or an aborted batch under read_committed */
    bool is_acquired; /* output: some of its records were acquired, so it must be sent */
};

struct share_acquired {
    int64_t first_offset, last_offset;
    int16_t delivery_count;
};

/* What was read from the log, and what the member acquired of it. */
struct share_acquisition {
    /* The caller promises that `batches` are all batches, in order, that have an offset in
     * [read_offset, read_end). The other offsets in that range are finished as gaps. If `read_end`
     * is below the end of the last batch, for example 0, that end counts. */
    int64_t read_offset, read_end;
    struct share_batch *batches;
    int32_t batch_count;
    int32_t records_max;
    bool is_record_limit;    /* KIP-1206: `records_max` is not rounded up to the end of a batch */
    int32_t records_before;  /* in the response; if it has any, a late delivery cannot join it */
    struct share_pace *pace; /* the member's, which the acquisition updates */
    /* The caller's array. Adjacent ranges with one delivery count are merged. If the array is
     * full, no more is acquired. */
    struct share_acquired *ranges;
    int32_t range_capacity;
    /* Output. */
    int32_t range_count, record_count;
    bool is_late_delivery; /* it was shrunk, so the response should take no further records */
    bool is_paced;         /* the response has all that the member's pace allows (SH7) */
};

#endif
