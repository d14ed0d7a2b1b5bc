/* broker/handlers/partitions/fetch_internal.h -- the state of one Fetch request.
 *
 * fetch.c reads and waits, fetch_cold.c gets records from the disk, fetch_tier.c adds what the
 * bucket holds, and fetch_response.c makes the response from what was read.
 */
#ifndef FLUXMQ_BROKER_FETCH_INTERNAL_H
#define FLUXMQ_BROKER_FETCH_INTERNAL_H

#include "broker/handlers/partitions/waiter.h"
#include "replication/fetch_loads.h"
#include "replication/fetch_memo.h"
#include "replication/follower_lag.h"
#include "storage/log/log_consumer.h"

struct fetch_item {
    const struct fetch_partition *at; /* the context's or the memo's */
    struct replica *replica;          /* one reference, or NULL */
    enum err err;
    enum err load_err;
    enum lag_cause lag_cause;
    bool is_loading; /* its last read was cold (FC1) */
    bool counted;    /* a follower's: once per request */
    enum err count_err;
    int32_t preferred;    /* KIP-392: who should be asked instead; -1: nobody */
    bool tells_producers; /* to a follower whose log begins anew */
    struct replica_read_result read;
    struct log_consumer consumer;
    struct fetch_tier_wait *tier_wait; /* NULL until the partition needs the bucket */
};

/* See fetch_cold.h. */
struct fetch_cold {
    struct fetch_loads *loads; /* NULL if the connection had closed before the request began */
    uint64_t arrivals;         /* those that the request has seen */
    int gathers;
    bool has_loads; /* its own, or those of earlier requests */
    bool has_asked, is_first;
    uint64_t asked_ns; /* when it first needed a load */
    uint64_t until_ns; /* of FC4, or 0 */
    void (*resume)(struct request *r);
};

struct fetch {
    struct waiter waiter; /* first: waiter_of() */
    struct request *request;
    struct fetch_tier *tier; /* see fetch_tier.h */
    /* Exactly one of these two supplies the partitions that must be read. */
    struct fetch_context *context;
    struct fetch_memo *memo;
    struct fetch_item *items;
    bool items_on_heap; /* once they have grown; before that they are in the arena */
    int32_t count, capacity;
    int32_t replica_id; /* -1: consumer; -2: debugging consumer */
    int64_t broker_epoch;
    bool follower; /* it is who it says */
    /* Of a client that gives a replica id and is no follower. */
    enum err denial;
    bool hides_leaders;
    /* Of how far the log is committed: that goes with records, or after a delay (F15, F18). */
    struct replica_delay tells_later;
    size_t bytes_max, bytes_min, bytes;
    size_t producers_bytes;
    struct fetch_cold cold;
    struct str rack; /* where it is, when it is to be sent to one nearby; null: not */
    int32_t next;    /* to be read in this pass */
    bool read_committed;
    bool marker_comes_early; /* see struct log_consumer */
    bool from_any;           /* a consumer that may be served by followers (KIP-392) */
    bool is_in_rack;         /* this node is in that rack */
    bool last;               /* the pass that makes the answer */
    bool superseded;         /* before it could wait */
    bool has_tiers;          /* it is a consumer's, and the cluster has tiered topics */
    bool is_parked;
};

static inline struct fetch *fetch_of(struct request *r)
{
    return r->handler_state;
}

static inline bool by_topic_id(const struct request *r)
{
    return r->version >= 13; /* KIP-516 */
}

/* Each of these ends the request. */
void fetch_respond(struct request *r);
void fetch_respond_error(struct request *r, enum err e, int32_t session_id);

#endif
