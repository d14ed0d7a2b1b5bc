/* storage/format/txn_index.h -- the aborted transactions of one segment, in Kafka's format.
 *
 * BASE.txnindex, 34 bytes an entry, in the order of the abort markers: int16 version (0), int64
 * producer id, int64 first offset, int64 last offset (the marker's), int64 last stable offset when
 * the transaction ended. The entries are few and stay in memory while their segment is known.
 *
 * Thread: belongs to its log's lock; storing takes a copy.
 */
#ifndef FLUXMQ_STORAGE_TXN_INDEX_H
#define FLUXMQ_STORAGE_TXN_INDEX_H

#include "protocol/base/env.h"

#define TXN_INDEX_ENTRY_BYTES 34u

struct aborted_transaction {
    int64_t producer_id, first_offset;
};

/* A transaction that ended; its marker is at `last_offset`. */
struct completed_transaction {
    int64_t producer_id, first_offset, last_offset, last_stable_offset;
    bool aborted;
};

struct txn_index {
    struct completed_transaction *v;
    uint32_t count, capacity, stored_count;
    bool unsynced; /* this process has written to the file since its last sync */
};

/* The file has no checksum, so a producer snapshot records what it must hold (S15). */
struct txn_index_sum {
    int64_t base_offset; /* of the segment */
    uint32_t count, crc; /* of the entries whose marker lies below the snapshot */
};

void txn_index_deinit(struct txn_index *x);
void txn_index_append(struct txn_index *x, const struct completed_transaction *t);
/* Appends to *out what overlaps [from, to). Returns true if no later segment has more. */
bool txn_index_collect(const struct txn_index *x, int64_t from, int64_t to,
                       struct aborted_transaction **out, size_t *count, size_t *capacity);
/* The number of entries whose marker lies below `offset`. */
uint32_t txn_index_count_below(const struct txn_index *x, int64_t offset);
struct txn_index_sum txn_index_sum(const struct txn_index *x, int64_t base_offset, int64_t below);
/* The bytes of the entries [first, count); malloc'ed. */
uint8_t *txn_index_encode(const struct txn_index *x, uint32_t first, size_t *size);
/* Takes over the entries of a file while they are sound; false when some were not. */
bool txn_index_decode(struct txn_index *x, const uint8_t *p, size_t size, int64_t base_offset);
/* What lies behind the first `count` entries of the file is gone for good: it would be believed
 * once the log has grown beyond it. [pool] */
MUST_USE enum err txn_index_cut(struct env *env, const char *path, uint32_t count,
                                struct errmsg *why);

#endif
