/* replication/fetch_memo.h -- what a connection remembers of its last Fetch without a session.
 *
 * librdkafka and several other clients name every partition in every Fetch, although few of them
 * have changed. The memo compares each partition with the last request. A partition is idle if the
 * consumer was at its end, asks the same again, and the replica's watch has not fired. The response
 * repeats the offsets of an idle partition. All other partitions are due, and the handler reads
 * them.
 *
 * Invariant
 *  R22  The response is the one that the request would get without a memo. Builds without NDEBUG,
 *       such as the simulator's, check that for some idle partitions in each request.
 *
 * Thread: the connection's worker. A connection runs one Fetch at a time.
 */
#ifndef FLUXMQ_REPLICATION_FETCH_MEMO_H
#define FLUXMQ_REPLICATION_FETCH_MEMO_H

#include "messages.h"
#include "replication/fetch_session.h"

/* The partitions that all memos of a node hold. */
#define FETCH_MEMO_NODE_PARTITIONS_MAX 200000
/* The partitions of one memo. A worker can forget that many in a few milliseconds. */
#define FETCH_MEMO_PARTITIONS_MAX 20000

struct fetch_memo;

/* `room` counts the partitions that the node's memos may still add, and outlives the memo. */
struct fetch_memo *fetch_memo_new(struct env *env, uint64_t seed, _Atomic int32_t *room);
struct fetch_memo *fetch_memo_ref(struct fetch_memo *m);
void fetch_memo_unref(struct fetch_memo *m); /* NULL is harmless */

/* Begins a consumer's request, and forgets the partitions that it does not name. Returns false, and
 * forgets everything, if there is no room or if the request is unusual: it names a partition twice,
 * has unknown tags, or has a name that no topic can have. */
MUST_USE bool fetch_memo_begin(struct fetch_memo *m, const struct fetch_request *in,
                               bool by_topic_id, const struct fetch_reader *reader);
/* If the reader has changed since the request began, all its idle partitions become due. */
void fetch_memo_set_reader(struct fetch_memo *m, const struct fetch_reader *reader);

/* How many partitions the request names. */
int32_t fetch_memo_count(const struct fetch_memo *m);
/* Makes the idle partitions due that have changed, and returns how many are due and not taken. */
int32_t fetch_memo_find_due(struct fetch_memo *m);
/* Returns the next due partition, which is valid until the next request begins. */
const struct fetch_partition *fetch_memo_take(struct fetch_memo *m);
/* Where a taken partition stands among all those of the request. */
int32_t fetch_memo_position(const struct fetch_partition *taken);
/* As fetch_context_listen(). */
void fetch_memo_listen(struct fetch_memo *m, void (*on_changed)(void *ctx), void *ctx);

/* Fills in the partitions that were not taken, among the `count` from position `first` on. These
 * belong to one topic, and count in its traffic as if they had been read. */
void fetch_memo_fill(struct fetch_memo *m, int32_t first, int32_t count,
                     struct fetch_response_partition_data *out);
/* Remembers what the response says of a taken partition. Call it after fetch_memo_fill(). */
void fetch_memo_note(struct fetch_memo *m, const struct fetch_partition *taken,
                     const struct fetch_outcome *o);

#endif
