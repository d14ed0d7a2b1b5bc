/* storage/log/log_txn.h -- what a log knows of transactions.
 *
 * Thread: any. Each call takes the log's short lock.
 */
#ifndef FLUXMQ_STORAGE_LOG_TXN_H
#define FLUXMQ_STORAGE_LOG_TXN_H

#include "storage/log/log.h"

/* The size of a batch that holds one transaction marker. */
#define LOG_MARKER_BYTES 78

struct log_marker {
    int64_t producer_id;
    int32_t serial; /* stored as the coordinator epoch */
    int16_t producer_epoch;
    bool commit;
};

/* The marker as a batch with base offset 0. The caller may write to its bytes. */
struct iobuf *log_marker_batch(const struct log_marker *m, int64_t timestamp_ms);

/* Appends a marker as the leader. The errors are ERR_AGAIN and ERR_KAFKA_STORAGE_ERROR, as for
 * log_append(). */
MUST_USE enum err log_append_marker(struct log *l, const struct log_marker *m, int32_t leader_epoch,
                                    int64_t now_unix_ms);

/* An unknown producer has -1 in every field but its id. */
struct producer_view log_producer(struct log *l, int64_t producer_id);
/* Whether log_append() would take the batch without knowing that it continues its producer's last
 * one (S17). */
bool log_cannot_check_sequence(struct log *l, const struct record_batch *b, int64_t now_unix_ms);
/* Whether log_append() would acknowledge the batch as a duplicate (P5). */
bool log_has_batch(struct log *l, const struct record_batch *b);
/* The producer of the open transaction that began first. False: none is open. */
bool log_oldest_open(struct log *l, struct producer_view *out);

#endif
