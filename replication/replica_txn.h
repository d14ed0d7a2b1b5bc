/* replication/replica_txn.h -- a leader's part in transactions: markers, and the batches between.
 *
 * The quorum decides transactions, and numbers its decisions. The leader appends the marker of each
 * decision itself. A marker carries the serial of its transaction, and the log remembers each
 * producer's last one. The rules are R15 to R17 and R28 in replication/README.md.
 *
 * Thread: any. A replica has one appender at a time (R25), so nothing is appended between a
 * look at the log's producers and the append that depends on it.
 */
#ifndef FLUXMQ_REPLICATION_REPLICA_TXN_H
#define FLUXMQ_REPLICATION_REPLICA_TXN_H

#include "replication/replica_manager.h"
#include "storage/log/log_txn.h"

/* Whether `serial` comes after that of the log's last marker, which is -1 if there is none. Serials
 * count modulo 2^31. */
bool txn_serial_is_after(int32_t serial, int32_t last);

struct decided_marker {
    struct log_marker marker;
    bool bumps_epoch; /* its transaction's batches have the epoch before the marker's */
};

/* A partition's due markers, as some image has them. */
struct marker_source {
    /* Finds the first marker of a decision above *decision, and sets *decision. False: none. It is
     * called with the replica's lock held. */
    bool (*next)(const void *ctx, uint64_t *decision, struct decided_marker *out);
    const void *ctx;
    /* KP6: a transaction that began in a lower leader epoch is a deleted topic's, or else 0. */
    int32_t first_own_epoch;
    /* R28: a transaction that began in a lower leader epoch may have lost its marker, or else 0. */
    int32_t lossy_epoch;
};

/* The ongoing transaction that a batch was verified against, for replica_append(). If its marker is
 * in the log already, the append fails with ERR_TRANSACTION_COORDINATOR_FENCED. */
struct replica_txn {
    struct marker_source due; /* of the same image */
    int32_t serial;
    bool bumps_epoch; /* KIP-890: each transaction begins with sequence 0 */
};

struct marker_progress {
    int32_t leader_epoch;
    uint64_t decision;  /* the log has every due marker up to this decision, */
    int64_t end_offset; /* and they lie below this offset */
    int64_t high_watermark;
    /* Everything below it is both replicated and synced here. */
    int64_t safe_offset;
};

/* Appends the due markers that the log lacks. ERR_AGAIN: the log is making room, so call again
 * soon. ERR_KAFKA_STORAGE_ERROR: the disk is full or has failed.
 * The other errors say that this replica does not lead. [pool] */
MUST_USE enum err replica_write_markers(struct replica *r, const struct marker_source *due,
                                        int64_t now_unix_ms);
/* The leader epoch is -1 if this replica does not lead. */
struct marker_progress replica_marker_progress(struct replica *r);

/* Aborts a transaction that the quorum does not know, if it is still open after the due markers.
 * `open` must have been read from the log before a barrier, and the image must be from after that
 * barrier. The errors are those of replica_write_markers(). [pool] */
MUST_USE enum err replica_abort_unknown(struct replica *r, const struct marker_source *due,
                                        const struct producer_view *open, int64_t now_unix_ms);

/* A batch with a producer id got a retriable error. `topic` is the name or the bytes of the id, as
 * the request had it. The partition may be unknown. */
void replica_manager_note_refusal(struct replica_manager *m, struct str topic, int32_t partition,
                                  const struct record_batch *b);

struct replica_txn_observer {
    /* Once a round, from replica_manager_tick() and with no lock held: the oldest open transaction
     * of each leader that has one. */
    void (*on_open)(void *ctx, struct replica *r, const struct producer_view *open);
    /* Whether a marker of this producer may still be due. Any thread, with a log's lock held. */
    bool (*may_have_due_marker)(void *ctx, int64_t producer_id);
    uint64_t late_ns; /* a transaction that is open for longer counts as late */
    void *ctx;
};
/* Before the first replica is added. */
void replica_manager_observe_txns(struct replica_manager *m, const struct replica_txn_observer *o);

#endif
