/* storage/format/producer_state.h -- what a log remembers of the producers that write to it (P5).
 *
 * For each producer id: its epoch, its last five batches, and the transaction that it has open. A
 * batch whose exact sequences are among the five was stored before and is acknowledged like the
 * original; any other must continue where the last one ended, else it is refused (KIP-98, KIP-360).
 * Replaying a log's batches gives the same state on every replica, but for who has expired: each
 * node forgets whom it has not seen write for long, by its own monotonic clock. Of the time before
 * the state was loaded only the records' timestamps tell, and clients choose them: so they make
 * nobody go within the next hour.
 *
 * BASE.snapshot is Kafka's ProducerSnapshot, version 1:
 *   int16 version, uint32 CRC-32C of all behind it, int32 count, and for each producer
 *   int64 id, int16 epoch, int32 last sequence, int64 last offset, int32 offset delta,
 *   int64 timestamp, int32 coordinator epoch, int64 first offset of the open transaction (-1).
 * Kafka keeps one batch there, so that after a restart a retry of the last but one is an error. We
 * put the older ones behind Kafka's part, inside the CRC, where its reader does not look:
 *   "FMQ1", int32 count, and for each producer with more than one batch
 *   int64 id, int8 n, and n times int32 last sequence, int64 last offset, int32 delta, int64 time.
 * Four more sections may follow, which Kafka and earlier versions of fluxmq skip:
 *   "FMQ2", int32 count, and for each marker that may be unreplicated
 *   int64 producer id, int64 offset, int64 first offset of its transaction, int32 serial before it;
 *   "FMQ5", only in a mirror with a skip: int32 1, and the int64 offset after the last one (Y5);
 *   "FMQ4", only in a promoted mirror: int32 1, and the int32 leader epoch that was reached (Y6);
 *   "FMQ3", int32 count, and for each segment with aborted transactions
 *   int64 base offset, int32 entries of its .txnindex, uint32 CRC-32C of them.
 *
 * A marker's coordinator epoch field holds the serial of the transaction that it ends.
 *
 * Ours are in the order of their last writes. Kafka's are in no order, so that of those who have
 * not written since, some are remembered for longer than they need be.
 *
 * Thread: belongs to its log's lock.
 */
#ifndef FLUXMQ_STORAGE_PRODUCER_STATE_H
#define FLUXMQ_STORAGE_PRODUCER_STATE_H

#include <stdbool.h>
#include <stdint.h>

#include "protocol/base/err.h"
#include "protocol/base/hmap.h"
#include "protocol/records/record_batch.h"
#include "storage/format/txn_index.h"

#define PRODUCER_BATCHES_KEPT 5
/* A new one beyond these takes the place of who has been silent longest. */
#define PRODUCERS_PER_LOG_MAX 1000000u

struct producer_batch {
    int64_t last_offset, timestamp_ms;
    int32_t last_sequence, offset_delta;
};

struct producer {
    struct hmap_node node;
    struct producer *older, *newer; /* who wrote last before it, and who after it; or NULL */
    struct producer *open_before, *open_after; /* while it has an open transaction */
    int64_t producer_id;
    int64_t last_timestamp_ms; /* of its last batch or marker */
    int64_t last_data_offset;  /* of its last batch of any epoch; -1: none is known */
    uint64_t silent_since_ns;  /* 0: nobody has looked since it wrote */
    int64_t txn_first_offset;  /* of the open transaction, -1 */
    int32_t coordinator_epoch; /* the serial of its last marker, -1 */
    int16_t producer_epoch;
    uint8_t batch_count;
    struct producer_batch batches[PRODUCER_BATCHES_KEPT]; /* oldest first */
};

/* Beyond this many, the older half of the markers counts as replicated. Only a replay gets there.
 */
#define UNREPLICATED_MARKERS_MAX 65536u

/* A marker that is not known to lie below the high watermark. */
struct unreplicated_marker {
    int64_t producer_id, offset;
    int64_t first_offset; /* of its transaction; INT64_MAX if that has no records here */
    int32_t serial_before;
};

struct producer_state {
    struct hmap producers;
    bool made; /* the map exists: logs without producers cost nothing */
    /* In the order of their last writes: a sort of many would hold the log's lock for long. */
    struct producer *oldest, *newest;
    uint64_t seed;
    struct producer *open_first, *open_last; /* by the first offset of the open transaction */
    uint32_t marked_count;                   /* producers that have a marker */
    struct unreplicated_marker *ended;       /* by offset */
    uint32_t ended_count, ended_capacity;
    /* What the decoded snapshot says of the .txnindex files, by base offset. */
    struct txn_index_sum *index_sums;
    uint32_t index_sum_count;
    uint32_t open_count;
    /* Y6: the leader epoch that the state has reached. It is 0 until a promoted mirror has reached
     * a writable epoch, and in all other logs. */
    int32_t leader_epoch;
    int64_t skip_end; /* the offset after the last skip, or 0 */
};

void producer_state_init(struct producer_state *s, uint64_t seed);
void producer_state_deinit(struct producer_state *s);
void producer_state_clear(struct producer_state *s); /* keeps the seed */

enum append_origin {
    APPEND_CLIENT,      /* everything is checked */
    APPEND_COORDINATOR, /* a transaction marker, which is never refused */
    APPEND_REPLICA,     /* the leader has checked; also recovery */
};

struct producer_verdict {
    bool duplicate;
    int64_t base_offset, last_offset, timestamp_ms; /* of the original */
};
/* May this batch be appended? Changes nothing. Errors: ERR_OUT_OF_ORDER_SEQUENCE_NUMBER,
 * ERR_INVALID_PRODUCER_EPOCH, ERR_INVALID_TXN_STATE, ERR_MALFORMED (a control batch that cannot be
 * read). A replica refuses nothing. */
MUST_USE enum err producer_state_check(const struct producer_state *s, const struct record_batch *b,
                                       enum append_origin origin, struct producer_verdict *out);

/* What a state that was rebuilt from a compacted log may have missed. */
struct missed_batches {
    int64_t below_offset; /* batches below it may have been removed before the state saw them */
    int64_t now_unix_ms, expiration_ms;
};
/* Whether the batch may continue batches that the state does not know, so that its sequence cannot
 * be checked (S17). This is so if the producer is unknown, if only markers of it are known, or if
 * it may have expired on a replica whose cleaner then removed its last batches. */
bool producer_state_cannot_check(const struct producer_state *s, const struct record_batch *b,
                                 const struct missed_batches *missed);

/* Y6: call this with the epoch of each batch before producer_state_update(). If the state reaches
 * `writable_epoch`, it forgets all producers. Of a producer with an open transaction, it keeps the
 * start of that transaction. A `writable_epoch` of 0 is never reached. */
void producer_state_enter_epoch(struct producer_state *s, int32_t leader_epoch,
                                int32_t writable_epoch);

/* The producer epoch and the control record's type of a mirror's skip (storage/log/log_link.h). */
#define SKIP_MARK 0x464d
/* No client can write a control batch, and a marker has a producer id. */
static inline bool record_batch_is_skip(const struct record_batch *b)
{
    return record_batch_is_control(b) && b->producer_id == RECORD_NO_PRODUCER_ID &&
           b->producer_epoch == SKIP_MARK;
}

/* The batch, with its final offsets, is in the log. True when it ended a transaction. */
bool producer_state_update(struct producer_state *s, const struct record_batch *b,
                           struct completed_transaction *ended);
/* Called now and then; forgets who has been silent for `expiration_ms`. An append reads no clock:
 * the first call after it counts as its time. */
void producer_state_expire(struct producer_state *s, uint64_t now_ns, int64_t expiration_ms);
/* The same, but a producer with a marker stays if keep() says so (S16). */
void producer_state_expire_unless(struct producer_state *s, uint64_t now_ns, int64_t expiration_ms,
                                  bool (*keep)(void *ctx, int64_t producer_id), void *ctx);

/* The state was loaded: how long its producers have been silent by then is taken from the time of
 * their last records, but leaves each an hour, in which a retry that is under way arrives. */
void producer_state_loaded(struct producer_state *s, uint64_t now_ns, int64_t now_unix_ms,
                           int64_t expiration_ms);

/* First offset of the earliest open transaction; INT64_MAX when none is open. */
int64_t producer_state_first_open(const struct producer_state *s);
/* The same, counting a transaction as open while its marker is not below `high_watermark`: a
 * marker that can still be lost decides nothing (P7). */
int64_t producer_state_first_unstable(const struct producer_state *s, int64_t high_watermark);
/* The end of the last batch of all open transactions; 0 when none is open. */
int64_t producer_state_open_end(const struct producer_state *s);
/* The markers below `high_watermark` are replicated, so they need not be remembered. */
void producer_state_forget_markers(struct producer_state *s, int64_t high_watermark);

/* NULL: it is not known. */
const struct producer *producer_state_find(const struct producer_state *s, int64_t producer_id);
uint32_t producer_state_count(const struct producer_state *s);
/* Sorted by id; malloc'ed. */
const struct producer **producer_state_sorted(const struct producer_state *s, uint32_t *count);

/* The snapshot file's bytes; malloc'ed. Who wrote last stands last. */
uint8_t *producer_state_encode(const struct producer_state *s, size_t *size);
/* A snapshot of the state before `offset`, for a follower that replicates from there. It holds the
 * `count_max` most recent producers that have a marker, and as many that have none. If a producer's
 * batches before `offset` are forgotten, one batch that covers all earlier offsets replaces them.
 */
uint8_t *producer_state_encode_before(const struct producer_state *s, int64_t offset,
                                      uint32_t count_max, size_t *size);
/* Adds the producers of `from` that `s` does not know. Their records are gone, so none of their
 * transactions counts as open. */
void producer_state_add_unknown(struct producer_state *s, const struct producer_state *from);
/* Adds the section "FMQ4" to a malloc'ed snapshot, unless `leader_epoch` is 0 or less. */
uint8_t *producer_snapshot_add_epoch(uint8_t *snapshot, size_t *size, int32_t leader_epoch);
/* A copy of a snapshot with the section "FMQ3" at its end; malloc'ed. */
uint8_t *producer_snapshot_with_sums(const uint8_t *p, size_t *size,
                                     const struct txn_index_sum *sums, uint32_t count);
/* Replaces the state. ERR_CORRUPT (what, in `why`): then it is empty. */
MUST_USE enum err producer_state_decode(struct producer_state *s, const uint8_t *p, size_t size,
                                        struct errmsg *why);

/* A transaction marker, read from a control batch. */
struct transaction_marker {
    bool commit;
    int32_t coordinator_epoch;
};
/* False: no marker (another kind of control record, or unreadable). */
bool transaction_marker_read(const struct record_batch *b, struct transaction_marker *out);

#endif
