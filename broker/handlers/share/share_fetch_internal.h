/* broker/handlers/share/share_fetch_internal.h -- the state of one ShareFetch request.
 *
 * share_fetch.c translates the request and the response. share_fetch_poll.c chooses partitions and
 * waits, and share_fetch_acquire.c takes the records of one partition.
 *
 * Invariants
 *  SF1  A request that has acquired records does not wait any more, because their locks run.
 *  SF2  A partition's batches and acquired ranges ascend, and each batch has an acquired record.
 *  SF3  Nothing is acquired for a connection that is ending or a session that is not current,
 *       because that would use up a delivery.
 *  SF4  The next request begins behind the first partition that gave records, so none starves.
 *  SF5  Tiered records are acquired only when they are in memory. Until then the request holds no
 *       turn at their partition, and the share partition does not change.
 */
#ifndef FLUXMQ_BROKER_SHARE_FETCH_INTERNAL_H
#define FLUXMQ_BROKER_SHARE_FETCH_INTERNAL_H

#include "broker/handlers/share/share_request.h"
#include "broker/tier/tier_wait.h"

/* What the response carries for one partition. */
struct share_delivery {
    struct ioqueue batches;
    int64_t last_offset; /* of the last batch */
    uint64_t generation; /* of the plans */
    struct share_fetch_response_acquired_records *ranges;
    int32_t range_count, range_capacity;
};

/* One partition's wait for tiered storage. */
struct share_download {
    struct tier_wait wait;
    struct share_item *item;
};

struct share_fetch {
    struct share_request common; /* first, for handler_state */
    /* One for each entry of the roster. It is NULL until the request comes to that entry. */
    struct share_item **items;
    int32_t records_left; /* 0 or less: the response takes no more */
    int32_t record_count; /* acquired so far */
    int32_t batch_size;   /* an acquired range of this length ends with its record batch */
    bool is_record_limit;
    bool is_out_of_memory;
    size_t bytes, bytes_min, bytes_max;
    size_t copied_bytes; /* of tiered batches that the response keeps in memory */
    uint64_t deadline_ns;
    /* The range that the pool loads. */
    struct share_load {
        struct share_item *item;
        struct replica *replica; /* a reference */
        int64_t offset;
        size_t bytes;
    } load;
    int load_count;
};

enum share_fetch_outcome {
    SHARE_FETCH_IDLE,   /* the partition has nothing more for this response now */
    SHARE_FETCH_MORE,   /* it may have more */
    SHARE_FETCH_COLD,   /* `load` is set, and the response has no records yet */
    SHARE_FETCH_TIERED, /* the item becomes due when a download has ended */
    SHARE_FETCH_FAILED, /* the item's `fetch_err` is set */
};

static inline struct share_fetch *share_fetch_of(struct request *r)
{
    return r->handler_state;
}

enum share_fetch_outcome share_fetch_acquire(struct request *r, struct share_item *item);
/* Acquires records or waits for them, and then calls share_fetch_respond(). */
void share_fetch_poll(struct request *r);
void share_fetch_respond(struct request *r);

#endif
