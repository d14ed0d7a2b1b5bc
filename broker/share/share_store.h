/* broker/share/share_store.h -- the newest record of each key in one partition of
 * __share_group_state, and the decision which calls may add a record. It does no I/O.
 *
 * A store changes only by share_store_learn(), both while the log is read and after each append. So
 * it always equals its log, up to the log end offset.
 *
 * Invariants:
 *  SH2  A write is refused if its version is below the stored one. A load is a write of the stored
 *       state with the caller's version, so a former leader can confirm nothing that its successor
 *       has not seen.
 *  SH3  No decision uses an older image than an earlier decision did, here or in a former store. So
 *       a tombstone deletes only a state whose epoch has ended.
 *
 * Thread: one at a time.
 */
#ifndef FLUXMQ_BROKER_SHARE_STORE_H
#define FLUXMQ_BROKER_SHARE_STORE_H

#include "protocol/records/record_batch.h"
#include "protocol/wire/api.h"
#include "raft-meta/image/image.h"

/* One call of share_store_sweep() looks at so many keys. */
#define SHARE_STORE_SWEEP_KEYS 256

struct share_store;

struct share_store *share_store_new(uint64_t hash_seed);
void share_store_free(struct share_store *s); /* `s` may be NULL */

/* Takes in the next batch of the log. Returns the number of records that cannot be decoded. The key
 * of such a record has no state afterwards, so its share partition resumes at its base offset. */
int32_t share_store_learn(struct share_store *s, const struct record_batch *b);
/* Call it after the whole log, with an image that has passed a barrier (SH3). */
void share_store_open(struct share_store *s, const struct image *i);
size_t share_store_key_count(const struct share_store *s);

struct share_decision {
    struct iobuf *batch;     /* for a load or a write: the caller appends and releases it */
    int64_t required_offset; /* for a read: the high watermark that makes the state final */
    struct bytes state;      /* for a load or a read; borrowed until share_store_learn() */
    int64_t stored_sequence; /* with ERR_OUT_OF_ORDER_SEQUENCE_NUMBER */
};

/* Decides on a load, a write or a read, whose caller had the image of `caller_index`. Errors:
 *   ERR_INVALID_REQUEST                 the call is malformed
 *   ERR_COORDINATOR_LOAD_IN_PROGRESS    `i` is too old for a decision
 *   ERR_FENCED_STATE_EPOCH              the share partition was reset or deleted
 *   ERR_FENCED_LEADER_EPOCH             the caller is a former leader
 *   ERR_OUT_OF_ORDER_SEQUENCE_NUMBER    a later call of the same leader epoch is stored */
MUST_USE enum err share_store_decide(struct share_store *s, const struct image *i,
                                     const struct peer_share_request_peer_share_call *call,
                                     uint64_t caller_index, int64_t now_unix_ms,
                                     struct share_decision *out);

/* Looks at the next keys in turn. Returns a batch of tombstones for the obsolete ones, or NULL. */
struct iobuf *share_store_sweep(struct share_store *s, const struct image *i, int64_t now_unix_ms);

#endif
