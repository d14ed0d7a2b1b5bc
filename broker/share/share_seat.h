/* broker/share/share_seat.h -- what ShareFetch and ShareAcknowledge call on a partition's leader.
 *
 * A *seat* is one member's handle on one share partition. A session opens a seat for each of its
 * partitions and keeps it, so that a steady request looks nothing up. A seat stays valid through
 * loads, resets, changes of the leader and the deletion of the topic. The open seats of a share
 * partition divide its record locks evenly.
 *
 * A fetch calls share_seat_plan(), reads the log, and calls share_seat_acquire(). If it acquires
 * nothing, it plans again, because it has passed skipped batches or lost a race. If the plan gives
 * ERR_AGAIN, it calls share_seat_wait(). It need not watch the replica.
 *
 * Thread:    any worker; `w` is the caller's. Each call takes the share partition's short lock. The
 *            caller may hold a session's lock, but no replica's.
 * Ownership: a seat is counted. Each open needs one close, after the waits on it have ended.
 */
#ifndef FLUXMQ_BROKER_SHARE_SEAT_H
#define FLUXMQ_BROKER_SHARE_SEAT_H

#include "broker/share/share_records.h"
#include "protocol/base/bytes.h"
#include "protocol/base/err.h"
#include "protocol/base/list.h"

struct replica;
struct share_seat;
struct worker;

/* A member id has one seat in a share partition, so a new session finds the records that the member
 * still holds. Errors: ERR_UNKNOWN_TOPIC_ID, ERR_UNKNOWN_TOPIC_OR_PARTITION,
 * ERR_NOT_LEADER_OR_FOLLOWER, and ERR_TOO_LARGE if the node has too many seats or share partitions.
 */
MUST_USE enum err share_seat_open(struct worker *w, struct str group, struct str member,
                                  const struct uuid *topic_id, int32_t partition,
                                  struct share_seat **out);
/* Opens it once more, for a request that may outlive its session. */
struct share_seat *share_seat_ref(struct share_seat *s);
/* The member keeps its records until their locks expire, unless they were released before. */
void share_seat_close(struct share_seat *s);
/* Releases all records that the member holds, which uses up one delivery of each. */
void share_seat_release(struct share_seat *s);
bool share_seat_holds_records(struct share_seat *s);
/* Whether the partition has more records, but the member can get none until it acknowledges some of
 * those that it holds. The answer is as of the last plan. */
bool share_seat_is_blocked_by_own_locks(struct share_seat *s);

/* ---- fetching ---- */

struct share_plan {
    struct replica *replica; /* a reference, which the caller gives back */
    int32_t leader_epoch;    /* must be passed to replica_read() */
    int64_t offset;          /* where to read */
    int32_t records_max;     /* batches beyond this many records would not be acquired */
    bool read_committed;
    uint64_t generation; /* of the loaded state */
};

/* Says where to read next. The first call creates or loads the share partition. `*out` is set only
 * with ERR_NONE. ERR_AGAIN means that the member can acquire nothing now: the state is being
 * loaded, the log has nothing new, or the member has its share. Any other error is for the client.
 * If the read gives ERR_OFFSET_OUT_OF_RANGE, plan again. */
MUST_USE enum err share_seat_plan(struct share_seat *s, struct worker *w, struct share_plan *out);
/* Acquires from the batches that were read for `plan`, whose replica it does not use. */
void share_seat_acquire(struct share_seat *s, const struct share_plan *plan,
                        struct share_acquisition *a);

/* A wait starts as all zeros, except for `wake`. It can be used again after it was woken. */
struct share_wait {
    /* Runs once, on any thread and under the share partition's lock, so it may only post a message.
     * It may run inside the call that registers the wait. */
    void (*wake)(struct share_wait *wait);
    enum err result; /* of an acknowledgement; it is set before wake() runs */
    /* The rest is the share partition's. */
    struct list_node node;
    struct share_seat *seat;
    uint64_t version;
};

/* Waits until another plan is worthwhile. No wake-up is lost between a plan and this call. If the
 * wait is registered already, it keeps its place.
 *
 * Waits are woken one at a time, in the order of their arrival. The next one is woken only when the
 * woken fetch has acquired records, or has called share_seat_wait() or share_seat_cancel(). */
void share_seat_wait(struct share_seat *s, struct share_wait *wait);
/* Ends a wait of either kind. Afterwards wake() does not run. A fetch must call this for each wait
 * that it has used, even a woken one, as soon as it wants no more records. */
void share_seat_cancel(struct share_seat *s, struct share_wait *wait);

/* ---- acknowledging ---- */

/* Applies all of one partition's acknowledgements, or none.
 *
 * ERR_AGAIN: they are applied, and `wait` is woken when they are durable (SH1) or the write has
 * failed, which takes a bounded time. The member may acquire further records meanwhile.
 * ERR_NONE: they are applied, and need no write.
 * ERR_INVALID_REQUEST: the ranges overlap or descend, or have wrong types.
 * ERR_INVALID_RECORD_STATE: the member does not hold a record, or the group forbids renewal.
 * Other errors are as for share_seat_plan(). The caller checks IsRenewAck. */
MUST_USE enum err share_seat_acknowledge(struct share_seat *s, struct worker *w,
                                         const struct share_ack *acks, int32_t count,
                                         struct share_wait *wait);

#endif
