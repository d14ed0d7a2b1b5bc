/* replication/replica_internal.h -- a replica from inside, for replica_manager.c (its life, the
 * leader's side) and replica_follow.c (the follower's side).
 */
#ifndef FLUXMQ_REPLICATION_REPLICA_INTERNAL_H
#define FLUXMQ_REPLICATION_REPLICA_INTERNAL_H

#include "protocol/base/striped_map.h"
#include "replication/arrivals.h"
#include "replication/replica_link.h"
#include "replication/replica_manager.h"
#include "replication/replica_traffic.h"
#include "replication/replica_txn.h"

/* Of replica_txn.c. */
struct replica_txn_state {
    /* In this leader epoch, the due markers up to `decision` were found below `end_offset`. */
    int32_t leader_epoch;
    uint64_t decision;
    int64_t end_offset;
    /* Where the oldest open transaction begins, and since when it has been the oldest. */
    int64_t open_offset;
    uint64_t open_since_ns;
};

/* Of replica_link.c. */
struct replica_link_state {
    enum partition_link_mode mode;
    enum seal_wait seal_wait;
    bool is_aborting;        /* a job appends the markers for the source's open transactions */
    bool has_abort_failed;   /* the last such job got a storage error */
    bool is_promoted;        /* at least once, so the log has a writable epoch */
    int32_t appended_epoch;  /* the last leader epoch in which the link has appended here, or 0 */
    int64_t epoch_start_end; /* the log's end if its last batch is an epoch start, or else 0 */
    struct replica_link_proof *proof; /* or NULL */
};

/* What a log changes without the replica's lock. Its observer is called only after some disk work,
 * and not at all if that fails, so the tick looks at these too (R18). */
struct unlocked_facts {
    int64_t log_start_offset, cleaned_offset;
    bool is_offline;
};

/* Of replica_lateness.c. */
struct replica_times {
    struct arrivals arrivals;
    /* The last run of markers. No marker lies above it, so no record there is aborted. */
    int64_t markers_from, markers_end;
    struct lateness_probe *probes;
    int probe_count;
    struct list_node node; /* in the manager's `to_probe`, under its lock, with a reference */
    struct replica *replica;
};

struct replica_counts {
    _Atomic uint64_t counts[TRAFFIC_KINDS];
    struct traffic collected;    /* of the thread that collects */
    _Atomic int64_t sent_offset; /* the lowest of late, and when it was first sent */
    _Atomic uint64_t sent_ns;
};

struct replica {
    /* In the manager, and under its lock. */
    struct hmap_node node;
    struct uuid topic_id; /* the log's, beside the node so that a lookup need not read the log */
    int32_t index;
    bool is_in_quiet;     /* tick_node is in that list, and not in to_tick */
    atomic_bool is_woken; /* it is on the manager's `woken` stack; this needs no lock */
    struct list_node tick_node;
    uint64_t round; /* in which it was ticked last */

    atomic_int refs;
    atomic_int abandoned_jobs;
    _Atomic int64_t behind_epoch; /* 1 above the leader epoch that refuses writes (TS9), or 0 */
    struct replica *next_woken;
    struct replica_follower_slot follower_slot;
    struct replica_manager *manager;
    struct log *log;        /* one reference */
    struct mutex appending; /* is taken before `lock`, and is held across writes (R25) */
    struct mutex lock;
    struct partition *partition GUARDED_BY(lock);
    struct list waits GUARDED_BY(lock);            /* in the order they came */
    int64_t woken_start_offset GUARDED_BY(lock);   /* the log start offset that they have seen */
    struct list follower_waits GUARDED_BY(lock);   /* those that wait for the log's end */
    struct list watches GUARDED_BY(lock);          /* of idle partitions in fetch sessions */
    struct unlocked_facts ticked GUARDED_BY(lock); /* as of the last tick */
    _Atomic uint64_t moves;                        /* counted with the lock held */
    bool durable_wanted GUARDED_BY(lock);          /* flush.messages=1 */
    bool syncs_transactions GUARDED_BY(lock);      /* R32 */
    bool durable_promised GUARDED_BY(lock);        /* the image says that it has been so (R5) */
    bool compacted_only GUARDED_BY(lock);          /* cleanup.policy=compact */
    bool compacted GUARDED_BY(lock);               /* cleanup.policy contains compact */
    int32_t partition_epoch GUARDED_BY(lock);      /* last told */
    int32_t recovering_epoch GUARDED_BY(lock);     /* the greatest that began so [H21c] */
    unsigned counted_in GUARDED_BY(lock);          /* one bit for each enum replica_total */
    int64_t delete_retention_ms GUARDED_BY(lock);
    bool is_electable GUARDED_BY(lock); /* in the ISR or the ELR */
    int32_t tiered_end_epoch GUARDED_BY(lock);
    int64_t tiered_end_offset GUARDED_BY(lock);
    bool holds_retention GUARDED_BY(lock); /* R21; it counts only while the log is tiered */
    bool is_tiered GUARDED_BY(lock);
    /* A consumer's read sets it, and each advance of a follower's high watermark lowers it (F15).
     */
    uint8_t consumer_credit GUARDED_BY(lock);
    /* From the last response that this follower took: its leader epoch, and the leader's cleaned
     * offset. */
    int32_t confirmed_epoch GUARDED_BY(lock);
    /* The leader of this epoch appends nothing more for clients, or -1 (R30). */
    int32_t closed_epoch GUARDED_BY(lock);
    /* The last epoch in which it has led and given way, or -1; and whether all was committed. */
    int32_t handed_epoch GUARDED_BY(lock);
    bool is_handed_committed GUARDED_BY(lock);
    int64_t leader_cleaned_offset GUARDED_BY(lock);
    struct replica_throttled throttled GUARDED_BY(lock);
    /* The log is being cut on the pool: nobody appends, looks or leads meanwhile. A state that
     * comes in waits until it is over. */
    bool cutting GUARDED_BY(lock);
    /* Lowered for a cut, and the disk has not heard of it: after a crash the old one would be above
     * what is committed, and refuse every cut (F4). */
    bool high_watermark_unsaved GUARDED_BY(lock);
    bool is_appending GUARDED_BY(lock); /* from replica_begin_appends() to replica_end_appends() */
    bool has_resigned GUARDED_BY(lock); /* a state that waits for the append has another leader */
    bool removed GUARDED_BY(lock);
    bool is_quiet GUARDED_BY(lock); /* R20 */
    struct partition_state *pending GUARDED_BY(lock);
    struct replica_txn_state txn GUARDED_BY(lock);
    struct replica_link_state link GUARDED_BY(lock);
    struct replica_times *times GUARDED_BY(lock); /* NULL until an append or a question of lag */
    _Atomic(struct replica_counts *) traffic;     /* NULL until a request has named the replica */
};

/* What the metrics tell of all replicas. */
enum replica_total {
    TOTAL_REPLICAS,
    TOTAL_LEADERS,
    TOTAL_UNDER_REPLICATED,
    TOTAL_UNDER_MIN_ISR,
    TOTAL_REASSIGNING,
    TOTAL_OFFLINE,
    TOTAL_LATE_TRANSACTIONS,
    TOTAL_LAST_STABLE_OFFSET_LAG,
    REPLICA_TOTALS,
};

struct replica_manager {
    struct replica_manager_options options;
    /* By topic id and partition, with one reference each. A lookup takes only its stripe's lock,
     * and locks nothing under it. A change takes `lock` first. */
    struct striped_map replicas;
    /* The quiet replicas that an event has made due. The stack holds no references: a removed
     * replica is not pushed, and its removal empties the stack. */
    _Atomic(struct replica *) woken;
    struct mutex lock;                    /* no Produce or Fetch takes it */
    struct list to_tick GUARDED_BY(lock); /* the due ones, those that this round has had last */
    struct list quiet GUARDED_BY(lock);   /* the others, the longest unvisited first */
    bool is_round_begun GUARDED_BY(lock);
    struct list to_probe GUARDED_BY(lock); /* these three are of replica_lateness.c */
    bool is_probing GUARDED_BY(lock), has_stopped_probing GUARDED_BY(lock);
    _Atomic int64_t standing[REPLICA_TOTALS]; /* the sums over replica.counted_in */
    uint64_t round GUARDED_BY(lock);
    uint64_t counting[REPLICA_TOTALS];     /* of this round; of the thread that ticks */
    struct counter totals[REPLICA_TOTALS]; /* of the last whole one */
    uint64_t seed;
    struct replica_follower_observer follower;
    atomic_bool is_handing_over;
    atomic_bool is_disk_stalled;
    _Atomic uint64_t stalled_disk; /* for log_view */
    bool suspects_stall,
        has_suspected_stall; /* in this round and the last; of the ticking thread */
    void (*on_removal)(void *ctx, const struct log_identity *id, const struct removal_view *v);
    void *removal_ctx;
    struct throttle *leader_throttle, *follower_throttle;
    _Atomic uint64_t isr_shrinks, isr_expands, added, unknown_transactions;
    struct replica_txn_observer txns;
    struct first_sequences *first_sequences;
    /* The unfinished jobs of replica_job.c. The workers would contend for one counter. */
    struct {
        atomic_int count;
        char padding[64 - sizeof(atomic_int)];
    } jobs[64];
};

/* Whether durable ends count (R5). */
bool replica_counts_durable(const struct replica *r) REQUIRES(r->lock);
/* The log's numbers, for the core. */
struct log_view replica_log_view(const struct replica *r) REQUIRES(r->lock);
uint64_t replica_now_ns(const struct replica *r);
/* What an event brought, inside the replica. A proposal leaves the node: the caller carries it out
 * with replica_tell_node() once it has let go of the lock. */
void replica_apply(struct replica *r, const struct effects *effects) REQUIRES(r->lock);
void replica_tell_node(struct replica *r, const struct effects *effects);
/* The part of a tick that concerns compaction (replica_removal.c). No lock is held. */
void replica_tick_removal(struct replica *r);
/* Whether the replica is here, online and the leader. */
enum err replica_check_leader(struct replica *r, int32_t leader_epoch) REQUIRES(r->lock);
/* These two bracket all appends (R25). The first waits for other appenders and takes the lock, and
 * returns the log end offset. The caller releases the lock around each append to the log. The
 * second reports what was appended, and takes the state that has waited. [pool] */
int64_t replica_begin_appends(struct replica *r) ACQUIRE(r->lock);
void replica_end_appends(struct replica *r, int64_t end_before) RELEASE(r->lock);
/* log_append_marker() in the replica's leader epoch, between those two. */
MUST_USE enum err replica_append_marker(struct replica *r, const struct log_marker *m,
                                        int64_t now_unix_ms) REQUIRES(r->lock);
/* The role that requests and metrics see. */
static inline enum partition_role replica_role(const struct replica *r) REQUIRES(r->lock)
{
    return r->has_resigned ? PARTITION_FOLLOWER : partition_role(r->partition);
}
/* After ERR_AGAIN from log_append_marker(). No lock is held. */
void replica_ask_for_marker_room(struct replica *r);
/* Y4: whether clients are refused. */
static inline bool replica_is_read_only(const struct replica *r) REQUIRES(r->lock)
{
    return r->link.mode >= PARTITION_LINK_FROZEN;
}
/* Whether the log's open transactions are the source's, which only the link may end (Y4). */
static inline bool replica_has_foreign_txns(const struct replica *r) REQUIRES(r->lock)
{
    return r->link.mode > PARTITION_LINK_FROZEN;
}
/* Of replica_link.c. The first precedes the state's effects, and the second follows each advance of
 * a mirror's high watermark. */
void replica_link_take_state(struct replica *r, const struct partition_state *s) REQUIRES(r->lock);
void replica_link_follow_skip(struct replica *r) REQUIRES(r->lock);
/* Y6: precedes a leader's look at the log's producers. False stands for ERR_AGAIN. */
MUST_USE bool replica_link_enter_epoch(struct replica *r) REQUIRES(r->lock);
/* Of replica_txn.c: what must precede the append of a transactional batch. It may append markers,
 * also if it fails. */
enum err replica_admit_transactional(struct replica *r, const struct replica_append *a)
    REQUIRES(r->lock);
/* Of replica_txn.c: refuses a batch that must not be the first that the log knows of its producer.
 */
enum err replica_admit_sequence(struct replica *r, const struct replica_append *a)
    REQUIRES(r->lock);
/* The part of a tick that concerns transactions. No lock is held. */
void replica_tick_txns(struct replica *r);
/* For log_observer.keeps_producer. */
bool replica_manager_keeps_producer(void *manager, int64_t producer_id);
/* Of replica_tier_trim.c. The first follows log_configure(), and takes the start offset that the
 * log's earlier config had. The second deletes what a tiered log need not keep. */
void replica_tier_configure(struct replica *r, const struct log_config *config, int64_t old_start)
    REQUIRES(r->lock);
void replica_tier_trim(struct replica *r) REQUIRES(r->lock);
/* Of replica_lateness.c. The first makes `times`, and must precede the first append. */
void replica_lateness_begin(struct replica *r) REQUIRES(r->lock);
void replica_lateness_on_marker(struct replica *r, int64_t offset) REQUIRES(r->lock);
void replica_lateness_on_cut(struct replica *r, bool has_restarted) REQUIRES(r->lock);
void replica_lateness_free(struct replica_times *t);
/* Whether the records that are appended now have existed in a link's source before. */
static inline bool replica_is_mirroring(const struct replica *r) REQUIRES(r->lock)
{
    return r->link.mode >= PARTITION_LINK_HALTED;
}
/* Of replica_traffic.c. */
void replica_count_fetches(struct replica *r, uint64_t count);
/* The replica has changed: see replica_moves(). */
void replica_count_move(struct replica *r) REQUIRES(r->lock);
/* Of replica_tick.c: the next round visits the replica. */
void replica_make_due(struct replica *r) REQUIRES(r->lock);
/* Of replica_tick.c: moves the replicas of the `woken` stack to `to_tick`. */
void replica_manager_take_woken(struct replica_manager *m) REQUIRES(m->lock);
/* Moves the log start offset as DeleteRecords has asked, unless a follower holds it back (R21). */
MUST_USE enum err replica_advance_due_start(struct replica *r, uint64_t now_ns) REQUIRES(r->lock);
void replica_update_totals(struct replica *r) REQUIRES(r->lock);
/* Of replica_watch.c: fires all watches, those of all followers, or those of one follower. */
void replica_fire_watches(struct replica *r) REQUIRES(r->lock);
void replica_fire_follower_watches(struct replica *r) REQUIRES(r->lock);
void replica_fire_watches_of(struct replica *r, int32_t follower) REQUIRES(r->lock);
/* Updates `ticked`, and returns whether it has changed. */
bool replica_note_unlocked_facts(struct replica *r) REQUIRES(r->lock);
/* The start offset that clients see has changed, so every waiting request looks again (R9). */
void replica_wake_for_start(struct replica *r) REQUIRES(r->lock);
/* Raises the log start offset and has it stored, unless the log is being truncated. */
void replica_advance_start(struct replica *r, int64_t offset) REQUIRES(r->lock);
/* Everyone looks again. */
void replica_wake_all(struct replica *r) REQUIRES(r->lock);
/* Takes a state in; not while the log is being cut. */
void replica_take_state(struct replica *r, const struct partition_state *s, struct effects *effects)
    REQUIRES(r->lock);

#endif
