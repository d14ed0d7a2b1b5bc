/* broker/handlers/partitions/fetch_tier.h -- what a consumer's Fetch does for a tiered partition.
 *
 * The replica is read first, as for any partition. That checks the leader epoch and gives the high
 * watermark. The image's start offset and the bucket then correct the result.
 *
 * Invariants
 *  FT1  An offset below the start offset that clients see is out of range, even if the local log
 *       has it. No offset between that start offset and the local start is out of range (TS10).
 *  FT2  A request that has no records waits remote.fetch.max.wait.ms for the bucket, whatever its
 *       own limits. Records of other partitions do not wait for the bucket.
 *  FT3  Records from the bucket end the wait at once, so a waiting request holds none of them.
 *  FT4  If the bucket cannot be read, the partition gets NOT_LEADER_OR_FOLLOWER, which every client
 *       retries. That happens at the end of the wait, so the client does not spin.
 *  FT5  A new leader that is still held for TS5 responds with NOT_LEADER_OR_FOLLOWER. So does a
 *       follower whose log ends before an offset that the bucket has (TS10), and a replica whose
 *       high watermark is still below the image's start offset.
 *
 * Thread: the request's worker.
 */
#ifndef FLUXMQ_BROKER_FETCH_TIER_H
#define FLUXMQ_BROKER_FETCH_TIER_H

#include "broker/handlers/partitions/fetch_internal.h"

/* KIP-392: the offset that a follower's log must have to serve this partition's Fetch. */
int64_t fetch_tier_local_offset(const struct fetch *s, const struct fetch_item *item);

/* Corrects `item->err` and `item->read`, which replica_read() has given for `q`. It sets `s->tier`
 * once the request needs the bucket. The functions below are only for such a request. */
void fetch_tier_read(struct fetch *s, struct fetch_item *item, const struct replica_read *q);

/* FT2: how long the request waits, instead of its own `max_wait_ms`. */
int32_t fetch_tier_wait_ms(const struct fetch *s, int32_t max_wait_ms);
/* While this is on, the end of a download makes the request's waiter check. */
void fetch_tier_listen(struct fetch *s, bool on);
/* Makes the waiter's entries of those partitions count as woken. */
void fetch_tier_take_woken(struct fetch *s);
void fetch_tier_end(struct fetch *s);

#endif
