/* broker/handlers/share/share_request.h -- what ShareFetch and ShareAcknowledge share.
 *
 * Both check the session, apply their acknowledgements, and wait until those are durable (SH1). A
 * ShareFetch acquires records only after that, so a slow store uses up none of their lock time.
 *
 * Thread: the request's worker. Everything lies in the request's arena.
 */
#ifndef FLUXMQ_BROKER_SHARE_REQUEST_H
#define FLUXMQ_BROKER_SHARE_REQUEST_H

#include "broker/handlers/partitions/target.h"
#include "broker/handlers/partitions/waiter.h"
#include "broker/share/share_sessions.h"

struct share_delivery;
struct share_download;

/* One partition that the request names or fetches from. */
struct share_item {
    struct share_place place; /* first, for share_place_compare() */
    struct share_request *common;
    struct share_roster_entry *entry; /* NULL if the session lacks the partition */
    struct share_seat *seat;          /* borrowed; set by share_item_open() */
    struct share_ack *acks;
    int32_t ack_count;
    enum err ack_err; /* ERR_AGAIN until the acknowledgements are durable */
    enum err fetch_err;
    struct share_wait wait;
    atomic_bool is_due;              /* the request must look at it; a wake-up sets this */
    bool has_waited;                 /* `wait` must be cancelled */
    bool is_idle;                    /* it has no records, and does not wait for them yet */
    bool is_named;                   /* the response lists it in any case */
    struct share_delivery *delivery; /* NULL until records are acquired */
    struct share_download *download; /* NULL until the request reads its tiered records */
};

struct share_request {
    struct waiter waiter; /* first, for waiter_of() */
    /* The handler sets these. */
    struct share_session_request asked; /* except for `added` */
    struct share_item *named;
    int32_t named_count;
    bool is_renew_ack;
    void (*on_acknowledged)(struct request *r);

    struct share_session_use use;
    int32_t confirmed_count;    /* so many of the first named items wait no longer */
    struct int32_array leaders; /* the nodes that the response names as leaders */
};

/* Checks what needs no session, for a request that names or forgets `partition_count` partitions.
 * With an error of this or of share_request_begin(), `*message` may explain it. */
MUST_USE enum err share_request_check(struct request *r, const struct share_request *c,
                                      int64_t partition_count, struct str *message);
/* Sorts the named items and merges repeated ones. For a ShareFetch, it adds them to the session.
 * Returns false without memory. */
MUST_USE bool share_request_sort(struct request *r, struct share_request *c);
MUST_USE enum err share_request_begin(struct request *r, struct share_request *c,
                                      struct str *message);
/* Applies the acknowledgements, and closes the session if the request asks for that. It calls
 * on_acknowledged() when each `ack_err` is final. */
void share_request_acknowledge(struct request *r);

void share_item_init(struct share_item *item, struct share_request *c, const struct uuid *topic_id,
                     int32_t partition);
/* Authorizes the topic, and sets `seat`. */
MUST_USE enum err share_item_open(struct request *r, struct share_item *item);
void share_item_cancel(struct share_item *item);

/* ---- the response ---- */

/* These return the code for the client, and may set `*message`. */
int16_t share_item_ack_code(const struct share_item *item, struct str *message);
int16_t share_item_fetch_code(const struct share_item *item, struct str *message);
/* If the item's errors say that another node leads, returns it and adds it to `leaders`. */
struct leader_hint share_item_leader(struct request *r, const struct share_item *item);
/* As target_endpoint(), but the strings stay valid as long as the request. */
bool share_request_endpoint(struct request *r, int32_t id, struct str *host, int32_t *port,
                            struct str *rack);

#endif
