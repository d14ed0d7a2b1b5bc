/* replication/replica_link.h -- how a cluster link writes to the leader of a mirror.
 *
 * The leader appends the source's batches at their own offsets, and changes only their leader epoch
 * (Y1). Followers replicate them as they do any other batch. Each call names the leader epoch in
 * which the fetch began, so a raised epoch fences a fetch that is in flight.
 *
 * Thread: any, except for replica_link_append() and what is marked [pool], which run in jobs.
 */
#ifndef FLUXMQ_REPLICATION_REPLICA_LINK_H
#define FLUXMQ_REPLICATION_REPLICA_LINK_H

#include "replication/link_compare.h"
#include "replication/replica_manager.h"

struct replica_link_view {
    int32_t leader_epoch;
    int64_t log_start_offset, high_watermark, last_stable_offset, log_end_offset;
    bool is_empty; /* the log holds no batch */
    bool is_under_min_isr, has_open_transaction;
};
/* False unless the replica leads a mirror that is mirroring or draining, and can take records. To
 * wait for the high watermark, use replica_wait_add(). */
bool replica_link_view(struct replica *r, struct replica_link_view *out);

struct replica_link_append {
    int32_t leader_epoch;
    int64_t expected_end;
    /* Whole batches with checked CRCs and rising offsets, from `expected_end` on. Offsets may be
     * missing between them. Their leader epochs are overwritten. */
    uint8_t *records;
    size_t records_size;
    int64_t now_unix_ms;
};
/* `*taken` is the number of bytes that were appended, also before an error. After ERR_AGAIN, call
 * log_wait_for_room() for `*room` bytes, and repeat with the rest. ERR_FENCED_LEADER_EPOCH: the
 * replica does not lead a fetching mirror in that epoch. ERR_OFFSET_OUT_OF_RANGE: the log does not
 * end there. ERR_INVALID_RECORD: the batch is malformed or beyond a limit of log_link.h, so a
 * repetition would fail too. Other errors are those of log_append_replicated().
 *
 * If the first batch of a leader epoch leaves a gap, the leader puts an empty batch at its log's
 * end first. So the log may grow by one offset although `*taken` is 0. A repetition may still name
 * the same `expected_end`. */
MUST_USE enum err replica_link_append(struct replica *r, const struct replica_link_append *a,
                                      size_t *taken, size_t *room);

/* Y5: moves the log start offset up to `offset`, but not beyond the high watermark. */
MUST_USE enum err replica_link_advance_start(struct replica *r, int32_t leader_epoch,
                                             int64_t offset);
/* [pool] Y5: drops all records, and begins anew at `offset`, which is above the log's end. The
 * followers do the same. The view shows the new start at once, and the high watermark follows when
 * the ISR has the skip (log_link.h). ERR_AGAIN: repeat it after a pause. */
MUST_USE enum err replica_link_restart(struct replica *r, int32_t leader_epoch, int64_t offset);

/* ---- comparing with the source (Y12) ---- */

struct replica_link_tail {
    int64_t offset;
    size_t bytes; /* from there to the log's end */
};
/* [pool] The log's last batches, as in log_link_tail(). ERR_AGAIN: repeat. */
MUST_USE enum err replica_link_tail(struct replica *r, struct replica_link_tail *out);
/* [pool] Runs link_compare_run() with this log. It fills the fields of `c` that describe the log.
 */
MUST_USE enum err replica_link_compare(struct replica *r, struct link_compare c,
                                       struct link_comparison *out);

/* What the fetcher leaves at the leader for the link's coordinator. */
struct replica_link_proof {
    uint64_t equal_ns;  /* see link_partition_equal_ns() */
    uint64_t promotion; /* during which the logs were compared, or 0 */
    bool is_partial;    /* after some break, the log's last records could not be compared */
};
#define REPLICA_LINK_PROOF_BYTES 17

void replica_link_set_proof(struct replica *r, int32_t leader_epoch,
                            const struct replica_link_proof *proof);
/* It is all zeros unless the replica leads a fetching mirror. */
struct replica_link_proof replica_link_proof(struct replica *r);
/* Another node has another clock, so the bytes hold the proof's age. `asked_ns` is a time before
 * that node was asked. Both take REPLICA_LINK_PROOF_BYTES, and all bytes are valid. */
void replica_link_proof_encode(struct replica_link_proof proof, uint64_t now_ns, uint8_t *out);
struct replica_link_proof replica_link_proof_decode(const uint8_t *in, uint64_t asked_ns);

/* ---- sealing ---- */

/* One job appends so many abort markers, because others wait for the write thread. */
#define REPLICA_LINK_ABORTS_MAX 256

enum seal_wait {
    SEAL_WAIT_NONE,      /* the whole log is replicated, and synced here */
    SEAL_WAIT_STATE,     /* the replica does not lead a mirror in that state and epoch */
    SEAL_WAIT_DISK,      /* the disk is full, or the replica is offline */
    SEAL_WAIT_MARKERS,   /* a transaction is still open */
    SEAL_WAIT_SYNC,      /* a sync has been requested */
    SEAL_WAIT_FOLLOWERS, /* the high watermark is below the log's end */
    SEAL_WAIT_MIN_ISR,   /* it stays there, because the ISR is too small */
    SEAL_WAIT_START,     /* not all in-sync replicas have stored the log start offset (Y20) */
};

struct replica_link_seal {
    int32_t leader_epoch;
    bool aborts; /* the mirror is aborting, and not sealing */
    int64_t now_unix_ms;
    bool waits_for_start; /* a promotion does, and a failover does not */
};
/* Takes the next step that does not wait. Repeat it until it returns SEAL_WAIT_NONE. */
enum seal_wait replica_link_seal(struct replica *r, const struct replica_link_seal *s,
                                 int64_t *end_offset);
/* What the last step has returned, since the mirror's state or the leader epoch changed. */
enum seal_wait replica_link_seal_wait(struct replica *r);

#endif
