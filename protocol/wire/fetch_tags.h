/* protocol/wire/fetch_tags.h -- what our nodes add to each other's Fetch: tagged fields (KIP-482)
 * that Kafka's schema does not have.
 *
 *     request             tag 28001  uuid   the follower's token, which only members of the cluster
 *                                           can compute (broker/replicas/follower_token.h)
 *     request             tag 28005  int32  the node that it means to ask, whose address may be
 *                                           another's by now
 *     request             tag 28008  -      its disk is stalled; this is only for reports
 *     request             tag 28009  -      none of its consumers needs a new high watermark (F15)
 *     request             tag 28098  -      a new high watermark may wait for records (F18)
 *     request, partition  tag 28002  int64  DurableEndOffset: what the follower has on stable
 *                                           storage, where durable ends count [H12]
 *
 * And where a follower's log begins anew behind offset 0, so that it lacks who had written there:
 *
 *     request, partition  tag 28003  -      it wants to know
 *
 *     answer, partition   tag 28004  bytes  who it was: a snapshot
 * (storage/format/producer_state.h)
 *
 * And for a compacted log (cleaning_offsets.h):
 *
 *     request, partition  tag 28006  three int64 and a boolean: struct follower_cleaning
 *     answer, partition   tag 28007  two int64: struct leader_cleaning
 *
 * And while the follower's log start offset is below records that the leader keeps:
 *
 *     answer, partition   tag 28099  three int64 and an int32: struct keep_order
 *
 * And with committed records or the producers, for a follower that has to catch up:
 *
 *     answer, partition   tag 28097  bytes  the ages of the records (storage/log/log_age.h)
 *
 * They travel as unknown tags, so that the schema stays Kafka's; who does not know them skips them.
 * One of another length says nothing.
 *
 * Thread: any.
 */
#ifndef FLUXMQ_FETCH_TAGS_H
#define FLUXMQ_FETCH_TAGS_H

#include "protocol/base/keep_order.h"
#include "protocol/wire/api.h"
#include "protocol/wire/cleaning_offsets.h"

/* False without memory. In this order, once per struct. */
MUST_USE bool fetch_tags_set_token(struct arena *a, struct fetch_request *q,
                                   const struct uuid *token);
MUST_USE bool fetch_tags_set_leader(struct arena *a, struct fetch_request *q, int32_t node);
MUST_USE bool fetch_tags_set_stalled_disk(struct arena *a, struct fetch_request *q);
MUST_USE bool fetch_tags_set_no_consumers(struct arena *a, struct fetch_request *q);
MUST_USE bool fetch_tags_set_awaits_records(struct arena *a, struct fetch_request *q);
MUST_USE bool fetch_tags_set_durable_end(struct arena *a, struct fetch_request_fetch_partition *p,
                                         int64_t durable_end_offset);
MUST_USE bool fetch_tags_set_wants_producers(struct arena *a,
                                             struct fetch_request_fetch_partition *p);
MUST_USE bool fetch_tags_set_producers(struct arena *a, struct fetch_response_partition_data *p,
                                       const uint8_t *snapshot, size_t size);
/* These two add nothing if all fields are zero, as they are for a log that was never compacted. */
MUST_USE bool fetch_tags_set_follower_cleaning(struct arena *a,
                                               struct fetch_request_fetch_partition *p,
                                               const struct follower_cleaning *c);
MUST_USE bool fetch_tags_set_leader_cleaning(struct arena *a,
                                             struct fetch_response_partition_data *p,
                                             const struct leader_cleaning *c);
MUST_USE bool fetch_tags_set_keep_order(struct arena *a, struct fetch_response_partition_data *p,
                                        const struct keep_order *o);
MUST_USE bool fetch_tags_set_ages(struct arena *a, struct fetch_response_partition_data *p,
                                  struct bytes claims);
/* NULL: there are none. */
const struct bytes *fetch_tags_ages(const struct fetch_response_partition_data *p);
/* False: there is none. */
bool fetch_tags_keep_order(const struct fetch_response_partition_data *p, struct keep_order *out);
bool fetch_tags_token(const struct fetch_request *q, struct uuid *out);
/* -1: there is none. */
int32_t fetch_tags_leader(const struct fetch_request *q);
int64_t fetch_tags_durable_end(const struct fetch_request_fetch_partition *p);
bool fetch_tags_has_stalled_disk(const struct fetch_request *q);
bool fetch_tags_has_no_consumers(const struct fetch_request *q);
bool fetch_tags_awaits_records(const struct fetch_request *q);
bool fetch_tags_wants_producers(const struct fetch_request_fetch_partition *p);
/* NULL: there are none. */
const struct bytes *fetch_tags_producers(const struct fetch_response_partition_data *p);
/* Without the tag, all fields are zero. */
struct follower_cleaning fetch_tags_follower_cleaning(
    const struct fetch_request_fetch_partition *p);
struct leader_cleaning fetch_tags_leader_cleaning(const struct fetch_response_partition_data *p);

#endif
