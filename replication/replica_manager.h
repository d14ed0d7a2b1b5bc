/* replication/replica_manager.h -- the replicas of this node, and who waits for them.
 *
 * The shell around partition.h and storage/log/log.h: one short lock per replica, the wait lists
 * (the purgatory), and the calls that handlers make. It decides nothing that partition.h can
 * decide.
 *
 * Thread:    any. Nothing here waits for the disk but what is marked [pool].
 * Ownership: a replica is counted; find returns a reference.
 */
#ifndef FLUXMQ_REPLICATION_REPLICA_MANAGER_H
#define FLUXMQ_REPLICATION_REPLICA_MANAGER_H

#include "protocol/base/env.h"
#include "protocol/base/logger.h"
#include "protocol/base/metrics.h"
#include "protocol/base/keep_order.h"
#include "replication/partition.h"
#include "replication/replica_fetcher.h"
#include "replication/throttle.h"
#include "storage/log/log.h"
#include "storage/dir/log_dir.h"

struct replica;
struct replica_manager;
struct replica_txn;

struct replica_manager_options {
    struct env *env;
    struct logger *logger;
    struct log_manager *logs;
    int32_t node_id;
    int64_t throttle_samples; /* replication.quota.window.num */
    uint64_t throttle_sample_ns;
    /* Effects that leave the node; any thread, no lock held. */
    void (*on_alter_isr)(void *ctx, const struct log_identity *id, const struct effect *e);
    void (*on_offline)(void *ctx, const struct log_identity *id, const char *why);
    void *ctx;
};

struct replica_manager *replica_manager_new(const struct replica_manager_options *o);
void replica_manager_free(struct replica_manager *m);
/* {leader,follower}.replication.throttled.rate: of what is sent to followers, and of what is taken
 * from leaders. Who sends and takes counts. */
struct throttle *replica_manager_leader_throttle(struct replica_manager *m);
struct throttle *replica_manager_follower_throttle(struct replica_manager *m);

/* Who fetches for the followers among the replicas; any thread, no lock held. */
struct replica_follower_observer {
    /* A state was taken in, the log went offline, or the replica was removed: see
     * replica_following(). */
    void (*on_state)(void *ctx, struct replica *r);
    /* A follower's durable end or start moved, or it now needs the high watermark soon (F18). */
    void (*on_log)(void *ctx, struct replica *r);
    void *ctx;
};
/* Memory in each replica for that observer, so that on_log() needs no lookup. It begins zeroed. */
struct replica_follower_slot {
    _Atomic(void *) fetcher;
    struct replica *next;
    atomic_bool is_queued;
};
struct replica_follower_slot *replica_follower_slot(struct replica *r);
/* Before the first replica is added. */
void replica_manager_observe_followers(struct replica_manager *m,
                                       const struct replica_follower_observer *o);

/* For each compacted partition that this node leads and has cleaned past its removal offset,
 * replica_manager_tick() calls `fn` once a round, with no lock held. Before the first tick. */
void replica_manager_observe_removal(struct replica_manager *m,
                                     void (*fn)(void *ctx, const struct log_identity *id,
                                                const struct removal_view *v),
                                     void *ctx);
/* partition_review_removal(). It names holders only while a tombstone or marker waits for them. */
bool replica_review_removal(struct replica *r, struct removal_view *out);
/* Whether cleanup.policy contains compact. */
bool replica_is_compacted(struct replica *r);

/* Makes the replica (its log exists) or returns the one that is there. */
struct replica *replica_manager_add(struct replica_manager *m, struct log *log,
                                    int64_t high_watermark_checkpoint);
/* Takes it out: all who wait get ERR_UNKNOWN_TOPIC_OR_PARTITION (UNKNOWN_TOPIC_ID where they asked
 * by id: the handler knows) [H19]. */
void replica_manager_remove(struct replica_manager *m, const struct uuid *topic_id,
                            int32_t partition);
/* How many have been added since the start. */
uint64_t replica_manager_added(const struct replica_manager *m);
/* A reference, or NULL. */
struct replica *replica_manager_find(struct replica_manager *m, const struct uuid *topic_id,
                                     int32_t partition);
struct replica *replica_ref(struct replica *r);
void replica_unref(struct replica *r);
struct log *replica_log(struct replica *r); /* borrowed */

/* During a truncation or an append, the newest state waits for its end. A leader that is replaced
 * stops serving at once (R24). */
void replica_set_state(struct replica *r, const struct partition_state *s);
/* What became of the proposal that on_alter_isr() carried out in `partition_epoch`: see
 * partition_on_isr_result(). */
void replica_isr_result(struct replica *r, int32_t partition_epoch, bool refused);
/* log_configure(), and whether durable ends count (R5): they do at once, and until the image says
 * no more that what was acknowledged is durable [H12]. */
void replica_configure(struct replica *r, const struct log_config *config);
/* Whether this replica is in {leader,follower}.replication.throttled.replicas: what it sends, or
 * takes, then counts, and waits while that is too much and its follower is not in sync (KIP-73). */
struct replica_throttled {
    bool as_leader, as_follower;
};
void replica_set_throttled(struct replica *r, const struct replica_throttled *t);
/* For the high-watermark checkpoint and retention. Without a replica (yet): the log's start. */
int64_t replica_manager_high_watermark(struct replica_manager *m, struct log *log);

struct replica_view {
    enum partition_role role;
    int32_t leader, leader_epoch, partition_epoch;
    int64_t log_start_offset, high_watermark, last_stable_offset, log_end_offset;
    int64_t durable_end_offset;
    bool under_min_isr, awaits_report;
    const char *offline_reason; /* NULL: whole */
};
void replica_look(struct replica *r, struct replica_view *out);

/* ---- produce ---- */

/* In place of acks=1, this waits for the ISR, but does not need the min ISR (R29). */
#define ACKS_ONE_IN_SYNC 2

struct replica_append {
    struct record_batch *batch; /* validated */
    uint8_t *bytes;             /* its bytes, writable */
    int16_t acks;
    int64_t now_unix_ms;
    int32_t leader_epoch;          /* that the request was built for; -1: not checked */
    const struct replica_txn *txn; /* of a transactional batch, else NULL; see replica_txn.h */
    /* If the log does not have the batch, it is refused with ERR_NOT_ENOUGH_REPLICAS. */
    bool must_be_duplicate;
    /* If it is set when the append's turn comes, the result is ERR_NOT_LEADER_OR_FOLLOWER. May be
     * NULL. */
    const atomic_bool *is_abandoned;
};
struct replica_append_result {
    struct log_append_result log;
    int64_t log_start_offset;
    int32_t leader_id, leader_epoch; /* the current ones, also after an error (KIP-951) */
    /* What must be true before the answer may go: see replica_acknowledged(). */
    int64_t required_offset; /* last_offset + 1 */
    bool done;               /* it is true already */
};
/* ERR_AGAIN: log_wait_for_room(), then repeat. Else as partition_check_append and log_append. A
 * duplicate waits like the first one [H17]. [pool] */
MUST_USE enum err replica_append(struct replica *r, const struct replica_append *a,
                                 struct replica_append_result *out);
/* acks=all: HW >= required (then still ERR_NOT_ENOUGH_REPLICAS_AFTER_APPEND when the ISR is too
 * small); acks=1: stored, and durable where flush.messages=1; ACKS_ONE_IN_SYNC: the same on each
 * member of the ISR. False: wait; true with *err: the wait is over, and so it ended
 * (ERR_NOT_LEADER_OR_FOLLOWER when this node has not led ever since `leader_epoch`,
 * ERR_KAFKA_STORAGE_ERROR, ERR_UNKNOWN_TOPIC_OR_PARTITION). */
bool replica_acknowledged(struct replica *r, int16_t acks, int32_t leader_epoch,
                          int64_t required_offset, enum err *err);

/* ---- fetch ---- */

struct log_consumer;

struct replica_read {
    struct log_read_options log; /* offset_limit is filled in */
    int32_t leader_epoch;        /* current leader epoch as the client knows it, -1: not checked */
    int32_t last_fetched_epoch;  /* KIP-595 diverging epoch, -1: not checked */
    bool read_committed;
    int32_t replica_id; /* -1: consumer; -2: debugging consumer (reads to the log end, anywhere);
                           else a follower (reads to the log end) */
    bool from_any;      /* a consumer that may read from followers (KIP-392) */
    bool is_known_cold; /* if there are records, the result is ERR_AGAIN without a look at them */
    struct follower_cleaning cleaning;
    struct log_consumer *consumer; /* log_consumer.h; NULL reads the batches as they are stored */
};
struct replica_read_result {
    struct log_read_result data; /* empty queue when nothing is readable */
    int64_t high_watermark, last_stable_offset, log_start_offset;
    int32_t leader_id, leader_epoch;
    uint64_t moves;          /* replica_moves() just then */
    bool at_end;             /* the reader has everything that it may read now */
    bool is_withheld;        /* R23: the consumer gets no records, and must not see the offsets */
    int32_t diverging_epoch; /* -1: none */
    int64_t diverging_end_offset;
    /* Of followers. */
    bool throttled; /* the bytes count for the leader's throttle */
    bool held_back; /* ... and there are some, but not now */
    struct leader_cleaning cleaning;
};
/* ERR_OFFSET_OUT_OF_RANGE, ERR_NOT_LEADER_OR_FOLLOWER, ERR_FENCED_LEADER_EPOCH,
 * ERR_UNKNOWN_LEADER_EPOCH, ERR_KAFKA_STORAGE_ERROR, ERR_AGAIN as log_read(). *out is set in every
 * case (an empty queue after an error) and the queue and `aborted` are the caller's. */
MUST_USE enum err replica_read(struct replica *r, const struct replica_read *q,
                               struct replica_read_result *out);

/* A follower's Fetch: what it says of its log is counted if its last epoch shows that the logs
 * agree up to there; else *out says where they part (diverging_epoch). Once per request and
 * active partition of its session, named or not; then replica_read(). Sets also log_start_offset
 * and high_watermark, in every case. Errors: as partition_on_replica_fetch(),
 * ERR_KAFKA_STORAGE_ERROR, ERR_UNKNOWN_TOPIC_OR_PARTITION. */
MUST_USE enum err replica_on_fetch(struct replica *r, const struct replica_fetch *f,
                                   int32_t last_fetched_epoch, struct replica_read_result *out);
/* partition_preferred_replica() */
int32_t replica_preferred(struct replica *r, int64_t offset,
                          bool (*wanted)(void *ctx, int32_t replica), void *ctx);

/* ---- following (replica_follow.c) ---- */

struct replica_following {
    int32_t leader, leader_epoch, recovering_epoch;
    bool throttled;
    bool has_rejoined; /* it is electable after an unclean election, which confirms its log */
};
/* Whether this replica follows somebody, and whom. */
bool replica_following(struct replica *r, struct replica_following *out);
/* False during a truncation, and while a new state waits for an append. Look again later. */
bool replica_fetch_view(struct replica *r, struct fetch_log_view *out);

/* What a leader sent (FETCH_EFFECT_TAKE); `records` are whole, validated batches. */
struct replica_take {
    int32_t leader_epoch;
    bool is_backlog; /* the leader may have had the records for long before `received_ns` */
    int64_t expected_end;
    const uint8_t *records;
    size_t records_size;
    const uint8_t *producers; /* for log_add_producers(), or NULL */
    size_t producers_size;
    int64_t leader_high_watermark, leader_log_start_offset;
    struct leader_cleaning leader_cleaning;
    int64_t now_unix_ms;
    uint64_t received_ns;
};
/* Appends, then follows the leader's high watermark and log start as far as our log reaches.
 * *taken: the bytes that were appended, also before an error. ERR_AGAIN: log_wait_for_room() for
 * *room bytes, then repeat with the rest. ERR_FENCED_LEADER_EPOCH (not a follower in that epoch),
 * ERR_OFFSET_OUT_OF_RANGE (the log does not end there), ERR_KAFKA_STORAGE_ERROR and as
 * log_append_replicated(). [pool] if there are records. */
MUST_USE enum err replica_take(struct replica *r, const struct replica_take *t, size_t *taken,
                               size_t *room);

struct replica_cut {
    int32_t leader_epoch;
    int64_t offset;
    bool restart;             /* drop everything, begin at `offset` */
    const uint8_t *producers; /* with `restart`: as for log_restart() */
    size_t producers_size;
    const struct salvage_order *salvage; /* NULL: the dropped records are not kept */
};
/* [pool] log_truncate() or log_restart(). Meanwhile the replica neither leads nor takes. When
 * `offset` is below the high watermark that goes back first, on the disk too: a restart would else
 * take what comes in its place for committed. ERR_FENCED_LEADER_EPOCH, ERR_KAFKA_STORAGE_ERROR. */
MUST_USE enum err replica_cut(struct replica *r, const struct replica_cut *c);

/* ---- the other questions of clients ---- */

enum replica_end { REPLICA_END_LOG, REPLICA_END_HIGH_WATERMARK, REPLICA_END_LAST_STABLE };

/* Where reading ends, and the leader's epoch. *end is set also with ERR_OFFSET_NOT_AVAILABLE (R6;
 * never for REPLICA_END_LOG). Else as partition_check_leader(), unless `anywhere`; and
 * ERR_KAFKA_STORAGE_ERROR, ERR_UNKNOWN_TOPIC_OR_PARTITION. */
MUST_USE enum err replica_end_offset(struct replica *r, int32_t leader_epoch,
                                     enum replica_end which, bool anywhere, int64_t *end,
                                     int32_t *epoch_out);
/* OffsetForLeaderEpoch (KIP-101/279/320): -1, -1 when the epoch is unknown here. */
MUST_USE enum err replica_epoch_end(struct replica *r, int32_t current_leader_epoch,
                                    int32_t leader_epoch, int32_t *epoch_out, int64_t *end_out);
/* DeleteRecords [H34]: moves the start to `offset` (-1: the high watermark) and says which offset
 * that was, and the low watermark, which the caller waits for. ERR_OFFSET_OUT_OF_RANGE (negative,
 * or above the high watermark), ERR_POLICY_VIOLATION (cleanup.policy=compact), and as
 * partition_check_leader(). If a follower is restarting its log, the start moves later (R21). */
MUST_USE enum err replica_delete_records(struct replica *r, int64_t offset,
                                         const struct keep_order *keep, int64_t *requested,
                                         int64_t *low_watermark);
/* True when the wait is over: all live replicas have passed `requested`, or *err says why not. */
bool replica_deleted(struct replica *r, int64_t requested, int64_t *low_watermark, enum err *err);

/* ---- waiting: register, then check again ---- */

/* Grows with all that may wake somebody: each append, advance, change of role, loss and removal.
 * Never 0, which is of who has not read yet. */
uint64_t replica_moves(const struct replica *r);

enum replica_event {
    REPLICA_ADVANCED = 1, /* HW, durable end, last stable offset or start offset moved */
    REPLICA_CHANGED = 2,  /* role, offline, removed: the wait must end */
};
/* For followers that need not hear of the high watermark at once. */
struct replica_delay {
    _Atomic bool on;     /* who waits is not woken for the high watermark alone */
    _Atomic bool missed; /* but would have been; to be read after `on` is cleared */
};
/* The node is about to give up its leaderships. From now on no delay applies, so that the next
 * leaders begin with the latest high watermarks (F18). */
void replica_manager_hand_over(struct replica_manager *m);
bool replica_manager_is_handing_over(const struct replica_manager *m);
struct replica_wait {
    struct list_node node;
    struct replica *replica; /* borrowed; set while registered */
    int64_t offset;          /* wake when the high watermark is >= this; -1: at any advance */
    bool durable;            /* compare with this log's own durable end instead */
    bool in_sync;            /* compare with partition_in_sync_end() instead */
    /* A follower waits: wake when this log's own end is >= offset, or the high watermark is above
     * `high_watermark`. Of the caller, before it is added. */
    bool log_end;
    int64_t high_watermark;
    struct replica_delay *delay; /* or NULL */
    /* With the replica's lock held, on any thread: post a message and nothing else. The wait has
     * been unregistered, and may be freed by whoever gets the message. */
    void (*wake)(struct replica_wait *w, enum replica_event event);
};
/* Returns replica_moves(): who has read when it was the same has missed nothing since. */
uint64_t replica_wait_add(struct replica *r, struct replica_wait *w);
/* Harmless when it is not (any more) registered; after it returns wake() will not be called. */
void replica_wait_remove(struct replica *r, struct replica_wait *w);

/* Followers, lag, ISR, and what the metrics count: a round over the due replicas once a second,
 * in slices (R20). True: the round is over; false: call again soon. One thread. */
bool replica_manager_tick(struct replica_manager *m, uint64_t lag_max_ns);
/* Before a round: for how long a disk of this node has stalled (R31). */
void replica_manager_set_disk_stall(struct replica_manager *m, uint64_t stall_ns);
/* After a round: how soon the next one is needed, at most `usual_ns` (R31). */
uint64_t replica_manager_tick_interval_ns(const struct replica_manager *m, uint64_t usual_ns);
/* Each replica in the order of topic name and partition; fn borrows it. */
void replica_manager_each(struct replica_manager *m, void (*fn)(void *ctx, struct replica *r),
                          void *ctx);
/* The same for the replicas that `wanted` accepts. It sees them in no particular order and must
 * change nothing. Only the accepted ones are sorted, which is most of the cost. */
void replica_manager_each_if(struct replica_manager *m,
                             bool (*wanted)(void *ctx, struct replica *r),
                             void (*fn)(void *ctx, struct replica *r), void *ctx);
void replica_manager_register_metrics(struct replica_manager *m, struct metrics *metrics);

#endif
