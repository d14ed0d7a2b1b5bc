/* storage/log/log.h -- the log of one partition replica: Kafka's own files, one directory.
 *
 * TOPIC-N/ holds segments (BASE.log, .index, .timeindex, .txnindex), producer snapshots
 * (BASE.snapshot), leader-epoch-checkpoint and partition.metadata, each in Kafka's format to the
 * byte. A batch is stored exactly as sent; only base offset and leader epoch are patched (they
 * lie outside the CRC).
 *
 * Invariants (cited by checks and tests as Sn; the whole list is in storage/README.md)
 *  S1  log_start_offset <= recovery_point <= log_end_offset; all three only grow, except that a
 *      truncation (replica only) lowers the last two.
 *  S2  Bytes below log_end_offset never change and are never unmapped while referenced [H10].
 *  S3  The recovery point moves only after a successful fsync of everything below it [H16].
 *  S4  A batch is visible whole or not at all: log_end_offset moves after the bytes, the index
 *      entries and the producer state are in place.
 *  S5  No sequence of a producer is stored twice or out of order (P5).
 *
 * Threads:   any; the log has its own short lock. Calls marked [pool] may wait for the disk; the
 *            others never do: where one would have to, it returns ERR_AGAIN and the caller uses
 *            log_wait_for_room() and repeats. The kernel can block an append, so only jobs append.
 * Units:     offsets count records; sizes are bytes; times `*_ms` are wall milliseconds unless
 *            named `*_ns`.
 * Ownership: counted (log_ref); the log manager holds one, each borrower takes its own.
 */
#ifndef FLUXMQ_STORAGE_LOG_H
#define FLUXMQ_STORAGE_LOG_H

#include <stdbool.h>
#include <stdint.h>

#include "protocol/base/bytes.h"
#include "protocol/base/env.h"
#include "protocol/base/err.h"
#include "protocol/records/record_batch.h"
#include "storage/format/txn_index.h"

struct log;
struct log_dir;

/* A topic's settings as the log needs them; replaced whole by log_configure(). */
struct log_config {
    int64_t segment_bytes, segment_ms, segment_jitter_ms, segment_index_bytes;
    int64_t index_interval_bytes;
    int64_t retention_ms, retention_bytes; /* -1: no limit */
    int64_t flush_messages, flush_ms;      /* INT64_MAX: leave it to the kernel */
    int64_t file_delete_delay_ms;
    int64_t producer_id_expiration_ms;
    int32_t tier_recovering_epoch;
    bool cleanup_delete, cleanup_compact; /* retention applies only with cleanup_delete [H26] */
    bool syncs_transactions;              /* their batches are awaited as with flush_messages 1 */
    bool counts_arrival;                  /* retention by time also follows log_age.h */
    bool is_tiered;                       /* log_tier.h explains it, and the fields `tier_*` */
    double min_cleanable_dirty_ratio;
    int64_t delete_retention_ms, min_compaction_lag_ms;
    int64_t max_compaction_lag_ms; /* 0 and INT64_MAX: no limit */
    int64_t tier_start_offset, tier_limit_offset;
};

#define LOG_TOPIC_SIZE 250

struct log_identity {
    const char *topic; /* a legal topic name; that of log_identity() lives as long as the log */
    struct uuid topic_id;
    int32_t partition;
};

struct log *log_ref(struct log *l);
void log_unref(struct log *l);
const struct log_identity *log_identity(const struct log *l);
struct log_dir *log_directory(const struct log *l);
/* Runs a job on the directory's own threads. All work that may wait for its disk belongs there. */
void log_dir_submit(struct log_dir *d, enum job_class class, struct job *j);
int log_dir_pool_set(const struct log_dir *d);
void log_configure(struct log *l, const struct log_config *config);

/* ---- append ---- */

struct log_append_result {
    int64_t base_offset, last_offset; /* of the original when `duplicate` */
    int64_t log_append_time_ms;       /* -1 under CreateTime */
    bool duplicate;                   /* P5: stored before; acknowledge it only like the original */
};

/* Appends one validated batch (record_batch_validate) as leader: assigns offsets, patches base
 * offset and leader epoch in `batch` (whose bytes belong to the caller and may be written),
 * checks the producer's sequence (KIP-98, KIP-360), records epoch starts, adds index entries,
 * moves log_end_offset.
 * Errors: ERR_AGAIN (no room yet: nothing happened), ERR_OUT_OF_ORDER_SEQUENCE_NUMBER,
 * ERR_DUPLICATE_SEQUENCE_NUMBER, ERR_INVALID_PRODUCER_EPOCH, ERR_UNKNOWN_PRODUCER_ID (never for
 * sequence 0), ERR_RECORD_LIST_TOO_LARGE (over segment.bytes), ERR_KAFKA_STORAGE_ERROR (offline,
 * or below the disk's reserve). After an error nothing has changed. */
MUST_USE enum err log_append(struct log *l, struct record_batch *batch, uint8_t *bytes,
                             int32_t leader_epoch, int64_t now_unix_ms,
                             struct log_append_result *out);

/* The same for a batch that comes from the leader (it carries its offsets and epoch, and its CRC
 * has been checked): it must begin at or behind log_end_offset (a compacted log has gaps); neither
 * its size nor the producer's sequence is judged. Errors: ERR_AGAIN, ERR_OFFSET_OUT_OF_RANGE,
 * ERR_KAFKA_STORAGE_ERROR. */
MUST_USE enum err log_append_replicated(struct log *l, const struct record_batch *batch,
                                        const uint8_t *bytes, int64_t now_unix_ms);

/* The log has room (or has gone offline): repeat the append. Runs once, on a pool thread. */
struct log_room_waiter {
    struct list_node node;
    void (*ready)(struct log_room_waiter *w);
};
/* Asks for room for a batch of `size` bytes: growing the step, or rolling, happens on the pool. If
 * the log is throttled because the disk is behind, the waiter also waits for that (WB3). */
void log_wait_for_room(struct log *l, size_t size, struct log_room_waiter *w);

/* A leader epoch begins at the log's end (KIP-101); recorded before its first append. */
void log_begin_leader_epoch(struct log *l, int32_t leader_epoch);

/* ---- durability ---- */

int64_t log_start_offset(const struct log *l);
int64_t log_end_offset(const struct log *l);
/* Everything below it survives a power failure, in the segments or in the directory's journal. */
int64_t log_durable_end_offset(const struct log *l);
/* The end of the last batch or marker of a transaction, or 0. After a start or a truncation, the
 * log knows that only of the open transactions. */
int64_t log_transaction_end_offset(const struct log *l);
/* Up to where read_committed may read (exclusive): the high watermark, or the first offset of the
 * earliest transaction that is open or whose marker is not below the high watermark (P7). It is
 * not below the log start offset, unless the high watermark is. */
int64_t log_last_stable_offset(struct log *l, int64_t high_watermark);
/* What replication-offset-checkpoint said at start, as far as the log is what it was then; -1:
 * nothing. */
int64_t log_checkpointed_high_watermark(const struct log *l);

/* Group commit: asks for a write of the journal or a sync that covers log_end_offset now; the
 * observer's on_durable follows once it is done. */
void log_request_sync(struct log *l);

/* What the log tells its owner; any pool thread, no lock held. */
struct log_observer {
    void (*on_durable)(void *ctx, struct log *l);                  /* durable end has moved */
    void (*on_start_offset)(void *ctx, struct log *l);             /* it moved, or is kept now */
    void (*on_offline)(void *ctx, struct log *l, const char *why); /* once; [H8] */
    /* Whether a silent producer's serial must be kept (S16). May be NULL. The log's lock is held.
     */
    bool (*keeps_producer)(void *ctx, int64_t producer_id);
    void *ctx;
};
void log_observe(struct log *l, const struct log_observer *o);
/* NULL while the log is whole; else the reason, valid as long as the log is. */
const char *log_offline_reason(const struct log *l);

/* ---- read ---- */

struct log_read_options {
    int64_t offset;
    int64_t offset_limit; /* exclusive: the high watermark, last stable offset or log end */
    size_t bytes_max;
    bool at_least_one; /* KIP-74: return the first batch whole even beyond bytes_max */
    bool need_aborted; /* read_committed: list aborted transactions of the bytes returned */
};

struct log_read_result {
    struct ioqueue data; /* whole batches, in file order; the caller owns it */
    size_t bytes;
    bool more; /* the next read goes on at once: this one ends at bytes_max or with its segment */
    bool cold; /* the range is not in the page cache: log_load() it on the pool, then use it */
    int64_t next_offset; /* where the batches end, or 0 if that is not known without a wait */
    int64_t next_segment_offset; /* where to read on if only the segment ended this read, or 0 */
    size_t load_bytes; /* with ERR_AGAIN: how many log_load() must bring; 0: a position alone */
    struct aborted_transaction *aborted; /* malloc'ed, or NULL */
    size_t aborted_count;
};

/* Batches from the one that contains `offset` on (never cut). offset == log_end_offset gives
 * nothing and ERR_NONE.
 * Errors: ERR_OFFSET_OUT_OF_RANGE (below the start or above the end), ERR_KAFKA_STORAGE_ERROR,
 * ERR_AGAIN (a position must be read from a cold index: log_load() first). */
MUST_USE enum err log_read(struct log *l, const struct log_read_options *o,
                           struct log_read_result *out);
/* Whether a truncation waits for the release of `b`, which may be any iobuf. If the holder cannot
 * send it soon, it should drop it, or else the truncation has to copy the segment. */
bool log_bytes_are_recalled(const struct iobuf *b);
/* Brings what log_read() needs into memory. [pool] */
MUST_USE enum err log_load(struct log *l, int64_t offset, size_t bytes);
/* Bytes between two offsets as the indexes estimate them; for min.bytes and lag. */
int64_t log_bytes_between(const struct log *l, int64_t from, int64_t to);

struct timestamp_offset {
    int64_t timestamp_ms, offset; /* -1, -1: none */
    int32_t leader_epoch;         /* of that offset, -1 when unknown */
};
/* First record with timestamp >= t, record granularity, inside compressed batches too [H33]; only
 * offsets below `offset_limit` count. Of a batch whose records cannot be walked, here and below,
 * the first offset. [pool] */
MUST_USE enum err log_offset_for_timestamp(struct log *l, int64_t timestamp_ms,
                                           int64_t offset_limit, struct timestamp_offset *out);
/* The record with the greatest timestamp (ListOffsets -3). [pool] */
MUST_USE enum err log_max_timestamp(struct log *l, int64_t offset_limit,
                                    struct timestamp_offset *out);
/* OffsetForLeaderEpoch (KIP-101/279/320): the greatest epoch <= `leader_epoch` that the log
 * knows, and where it ends. -1, -1 when it knows none. */
void log_epoch_end_offset(const struct log *l, int32_t leader_epoch, int32_t *epoch_out,
                          int64_t *end_offset_out);
int32_t log_leader_epoch_at(const struct log *l, int64_t offset); /* -1 when unknown */
int32_t log_latest_epoch(const struct log *l);                    /* -1 when empty */

/* ---- comparing replicas ---- */

/* What whole batches are, one behind the other: equal on two replicas where these are (P4). */
struct log_sum {
    int64_t from, to; /* their offsets, `to` exclusive */
    int64_t bytes;
    int32_t batches;    /* 0: there are none, and nothing else is set */
    uint32_t sum;       /* CRC-32C over the offset, size, leader epoch and CRC of each */
    uint32_t first_crc; /* of the first batch, as dump and verify show it */
};
/* Sums up the batches that begin at `from` or behind it and end below `limit`, until `bytes` are
 * reached. All of them are read and held to their CRCs: what is wrong takes the log offline, as for
 * every reader. ERR_KAFKA_STORAGE_ERROR; ERR_AGAIN: not now. [pool] */
MUST_USE enum err log_sum(struct log *l, int64_t from, int64_t limit, int64_t bytes,
                          struct log_sum *out);

/* ---- trimming ---- */

/* Where retention will have the log begin when another tenth of retention.ms is over. A tiered
 * log gives its leader's last forecast, because its own retention takes no record from a client. */
int64_t log_start_soon(struct log *l, int64_t now_unix_ms);

/* DeleteRecords [H34]: moves the start to `offset` (<= log_end_offset; segments that lie wholly
 * below go on the pool). ERR_OFFSET_OUT_OF_RANGE. */
MUST_USE enum err log_advance_start(struct log *l, int64_t offset);
/* Removes what lies below the start, and syncs, so that the start may be written down: a start that
 * is found before records that should be gone, or behind the log's end, is then known to be wrong
 * (S13). [pool] */
void log_settle_start(struct log *l);
/* After that: writes it down, with all that are settled in its directory. True: no crash brings
 * anything below `offset` back. [pool] */
MUST_USE bool log_save_start(struct log *l, int64_t offset);
/* A start that moved is written down at once; on_start_offset follows when it is. For replicas that
 * somebody waits for. */
void log_keep_start(struct log *l);
/* What a crash leaves of log_start_offset(). */
int64_t log_kept_start_offset(const struct log *l);
/* Retention by time and size [H37], expiry of producers; never at or above `offset_limit`. [pool]
 * Returns the number of segments that went. */
int log_maintain(struct log *l, int64_t offset_limit, int64_t now_unix_ms);
/* The log will be cut to `offset` soon: checkpoints that are written from now on say no more of it,
 * so that one write serves the thousands of logs that are cut after a failover. INT64_MAX: that is
 * over, or will not happen. */
void log_expect_cut(struct log *l, int64_t offset);
/* Cuts to `offset`. Bytes that readers were given stay as they are [H10]. Producer state and
 * epochs roll back with it; a batch that holds the offset goes whole. Where the log ends before,
 * only epochs without records at its end go. [pool] */
MUST_USE enum err log_truncate(struct log *l, int64_t offset);
/* Drops everything: the log is empty and begins at `offset`, which may lie anywhere. `producers`:
 * those that wrote before it, as log_producers_before() of another replica gave them; NULL: not
 * known. [pool] */
MUST_USE enum err log_restart(struct log *l, int64_t offset, const uint8_t *producers, size_t size);
/* The log is empty and begins behind offset 0, and nothing is known of who had written before: a
 * retry of what was deleted would be stored a second time (P5). */
bool log_wants_producers(const struct log *l);
/* Whether the oldest segments were removed by hand (D7, L5). A restart keeps this. */
bool log_has_lost_start(const struct log *l);
/* Ends that, because the partition's leader starts no earlier than this log. */
void log_forget_lost_start(struct log *l);
/* Whether the only snapshot with the producers of the deleted segments was damaged (F10). */
bool log_lacks_producers(const struct log *l);
/* Ends that. `producers` is another replica's log_producers_before() of this log's end. */
void log_add_producers(struct log *l, const uint8_t *producers, size_t size);
/* What is remembered of the producers that wrote before `offset`, as a snapshot; malloc'ed. */
uint8_t *log_producers_before(const struct log *l, int64_t offset, size_t *size);
/* After a crash the high watermark is no greater than it is now, once this returns: before a cut
 * below the one that was. [pool] */
MUST_USE enum err log_save_checkpoints(struct log *l);

/* ---- recovery ---- */

/* Recovery has cut something, published or not. */
bool log_was_cut(const struct log *l);
/* Up to where records are known to have been published before this start; -1: there was no log. */
int64_t log_reached_before(const struct log *l);

/* The image says that the replica is a member of the ISR under a live leader, with another one:
 * that one has what was acknowledged. What recovery cut is removed then, once what the log holds is
 * synced. `alone`: the partition has this replica alone, and nobody else has what was cut: of
 * several recoveries the last one's is kept. Any thread. */
void log_set_in_sync(struct log *l, bool in_sync, bool alone);

/* ---- what DescribeProducers and DescribeLogDirs show ---- */

struct producer_view {
    int64_t producer_id, last_timestamp_ms, current_txn_start_offset;
    int32_t producer_epoch, last_sequence, coordinator_epoch;
};
/* Active producers, who wrote last at the end; malloc'ed. */
size_t log_producers(const struct log *l, struct producer_view **out);
int64_t log_size_bytes(const struct log *l);
int log_segment_count(const struct log *l);

#endif
