/* raft-meta/quorum/feed_offer.h -- the snapshots that a voter offers to observers.
 *
 * An *offer* holds a reference to one image. A *transfer* is one observer's position in the
 * snapshot of an offer. The snapshot never exists as a whole: each transfer holds only the next few
 * chunks, which are encoded when it needs them. So an offer costs as much memory as later commits
 * have replaced in its image, and at most FEED_OFFERS_MAX offers exist.
 *
 * All encoding runs in the pool, one job at a time, so observers take at most one thread.
 * The node's pump is posted after each job.
 *
 * Thread: the meta loop's.
 */
#ifndef FLUXMQ_RAFT_META_FEED_OFFER_H
#define FLUXMQ_RAFT_META_FEED_OFFER_H

#include "protocol/base/bytes.h"
#include "protocol/base/metrics.h"

#define FEED_OFFERS_MAX 2

struct raft_node;
struct feed_offers;
struct feed_transfer;

/* What an observer has. */
struct feed_position {
    uint64_t index;                           /* it has applied everything up to this */
    uint64_t snapshot_index, snapshot_offset; /* of a transfer that was interrupted; 0: none */
};

struct feed_piece {
    uint64_t offset, snapshot_bytes;
    struct bytes data; /* valid until feed_transfer_advance() or feed_transfer_free() */
};

struct feed_offers *feed_offers_new(struct raft_node *n);
/* No transfer may be left, and no job may be running. */
void feed_offers_free(struct feed_offers *all);
bool feed_offers_are_busy(const struct feed_offers *all);
/* Releases the offers that no transfer has used for a while. */
void feed_offers_expire(struct feed_offers *all, uint64_t now_ns);
/* How many offers this process has made. Any thread may read the counter. */
const struct counter *feed_offers_made(const struct feed_offers *all);

/* Resumes the interrupted transfer if its offer still exists. Otherwise it shares an offer that the
 * log still continues, or makes a new one. Returns NULL if other transfers use all offers. */
struct feed_transfer *feed_transfer_new(struct feed_offers *all, const struct feed_position *from);
void feed_transfer_free(struct feed_transfer *t);
/* The snapshot shows every entry up to this index. */
uint64_t feed_transfer_index(const struct feed_transfer *t);
uint64_t feed_transfer_offset(const struct feed_transfer *t);
/* The next piece, of at most `most_bytes`. Returns false if it has not been encoded yet. */
bool feed_transfer_peek(const struct feed_transfer *t, size_t most_bytes, struct feed_piece *out);
/* Call it after sending each piece but the last. If nothing else is encoded, a job encodes about
 * `ahead_bytes` more. */
void feed_transfer_advance(struct feed_transfer *t, size_t sent_bytes, size_t ahead_bytes);
/* How long the transfer has been waiting for the pool; 0 if a piece is ready. */
uint64_t feed_transfer_waited_ns(const struct feed_transfer *t, uint64_t now_ns);

#endif
