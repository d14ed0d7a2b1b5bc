/* replication/fetch_session.h -- incremental fetch sessions (KIP-227).
 *
 * A session remembers which partitions a client fetches and what it was told last, so that
 * requests carry only changes and answers only news. What a session shows is what full fetches
 * would show [H48 g].
 *
 * Rules [H32]: sessions are evicted by Kafka's rules (fetch_slots.h);
 * FETCH_SESSION_ID_NOT_FOUND, INVALID_FETCH_SESSION_EPOCH,
 * FETCH_SESSION_TOPIC_ID_ERROR; a session made with topic ids (v13+) never mixes with one by
 * names; partitions that gave records rotate to the end of the order.
 *
 * A request may overlap the one before it in the same session (the client gave up waiting): the
 * newer one wins, and the older one's answer is INVALID_FETCH_SESSION_EPOCH.
 *
 * A partition of a session is active or idle, and an incremental request visits only the active
 * ones. A partition becomes idle when a response leaves nothing to report about it. It becomes
 * active when a request names it, when its replica changes (replica_watch.h), or when the reader
 * changes. So a partition that is not visited has nothing to report (R18). Builds without NDEBUG,
 * such as the simulator's, check that for some idle partitions in each request.
 *
 * Thread: all workers share the cache, and any of them may serve a session's next request.
 * A context belongs to the request that made it.
 */
#ifndef FLUXMQ_REPLICATION_FETCH_SESSION_H
#define FLUXMQ_REPLICATION_FETCH_SESSION_H

#include "protocol/base/arena.h"
#include "protocol/base/env.h"
#include "protocol/base/err.h"
#include "protocol/base/metrics.h"
#include "protocol/wire/cleaning_offsets.h"
#include "replication/fetch_slots.h"

/* The partitions of one request, and of one session. A session that would grow past it is closed.
 */
#define FETCH_SESSION_PARTITIONS_MAX 200000

struct fetch_session_cache;
struct follower_lags;
struct replica;

struct fetch_session_cache *fetch_session_cache_new(struct env *env, struct fetch_limits limits);
void fetch_session_cache_free(struct fetch_session_cache *c);
void fetch_session_cache_register_metrics(struct fetch_session_cache *c, struct metrics *m);
/* What the followers' requests show about their progress. The cache owns it. */
struct follower_lags *fetch_session_cache_lags(struct fetch_session_cache *c);
/* How many partitions all incremental requests that were answered have visited. */
uint64_t fetch_session_cache_visits(struct fetch_session_cache *c);

/* One partition of a request or session. */
struct fetch_partition {
    struct uuid topic_id;  /* zero when the request speaks by name */
    struct str topic_name; /* null when it speaks by id; borrowed or the session's */
    int32_t partition;
    int64_t fetch_offset, log_start_offset;
    int32_t current_leader_epoch, last_fetched_epoch;
    int32_t partition_max_bytes;
    /* Of followers; a consumer's session does not look at them. */
    int64_t durable_end_offset; /* [H12]; -1: not told */
    int64_t high_watermark;     /* that the follower has, from version 18 on; -1: not told */
    bool wants_producers;       /* its log begins anew (protocol/wire/fetch_tags.h) */
    struct follower_cleaning cleaning;
};

/* All that decides a partition's response, apart from its replica and its fetch_partition. */
struct fetch_reader {
    int32_t replica_id;
    int64_t broker_epoch;
    bool read_committed, from_any;
    uint64_t rights_and_rack; /* a hash that changes with the ACLs, the client's host or its rack */
};

struct fetch_request_view {
    struct fetch_reader reader;
    int32_t session_id, session_epoch;
    bool by_topic_id;   /* version >= 13 */
    bool from_follower; /* privileged: a replica of the cluster */
    uint64_t owner;     /* stands for the principal; to any other one the session does not exist */
    const struct fetch_partition *partitions; /* those the request names */
    int32_t partition_count;
    const struct fetch_partition *forgotten; /* only topic and partition matter */
    int32_t forgotten_count;
};

struct fetch_context; /* sessionless, full (new session), incremental, or final */

/* A partition that is named twice counts once, as named last.
 * ERR_FETCH_SESSION_ID_NOT_FOUND, ERR_INVALID_FETCH_SESSION_EPOCH,
 * ERR_FETCH_SESSION_TOPIC_ID_ERROR: the answer is that error with no partitions.
 * ERR_TOO_LARGE: more than FETCH_SESSION_PARTITIONS_MAX partitions. */
MUST_USE enum err fetch_session_begin(struct fetch_session_cache *c,
                                      const struct fetch_request_view *q, uint64_t now_ns,
                                      struct fetch_context **out);
void fetch_session_end(struct fetch_context *x); /* frees the context; NULL is harmless */

/* What to fetch, in the order in which bytes are to be given out. Idle partitions are left out. */
int32_t fetch_context_count(const struct fetch_context *x);
const struct fetch_partition *fetch_context_at(const struct fetch_context *x, int32_t i);
/* How many partitions of the session are not in the context. */
int32_t fetch_context_idle_count(const struct fetch_context *x);
/* Appends the idle partitions that have changed since, up to the context's capacity. Returns false
 * if some did not fit. */
bool fetch_context_take_changed(struct fetch_context *x);
int32_t fetch_context_capacity(const struct fetch_context *x);
/* Raises the capacity. Earlier results of fetch_context_at() become invalid. */
void fetch_context_grow(struct fetch_context *x);
/* From now on `on_changed` is called when an idle partition changes; NULL ends that. It runs on any
 * thread with locks held, so it may only post a message. */
void fetch_context_listen(struct fetch_context *x, void (*on_changed)(void *ctx), void *ctx);
/* Whether an incremental request names it, or only its session has it. */
bool fetch_context_is_named(const struct fetch_context *x, int32_t i);

/* The high watermark that the follower was told last, or said it has when it named the partition
 * since: the answer before may have been dropped there (F1). -1: not known. After an error it is 0,
 * so that the follower does not wait a whole long poll for the high watermark (F18). */
int64_t fetch_context_told_high_watermark(const struct fetch_context *x, int32_t i);

/* What became of partition i. */
struct fetch_outcome {
    enum err err;
    size_t records_bytes;
    int64_t high_watermark, last_stable_offset, log_start_offset;
    int32_t preferred_read_replica; /* -1: none */
    bool diverging, tells_producers;
    bool has_cleaned; /* the leader's cleaned offset is not the one that the follower knows */
    /* If the reader is at the end and the partition may become idle: the replica, borrowed, and
     * replica_moves() as of the read. Otherwise NULL. */
    struct replica *at_end_of;
    uint64_t moves;
};
/* Whether partition i must be in the answer: always in a full or sessionless one; in an
 * incremental one only with records, an error, or news. */
bool fetch_context_includes(const struct fetch_context *x, int32_t i,
                            const struct fetch_outcome *o);
/* Once, when the answer is made: the session remembers what was said; `session_id` is what the
 * answer carries (0: no session). ERR_INVALID_FETCH_SESSION_EPOCH when another request has used
 * the session meanwhile: the answer is that error with no partitions. */
MUST_USE enum err fetch_session_commit(struct fetch_context *x,
                                       const struct fetch_outcome *outcomes, uint64_t now_ns,
                                       int32_t *session_id);

#endif
