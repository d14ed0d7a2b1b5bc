/* replication/partition.h -- one replica of one topic-partition, as leader or follower.
 *
 * A pure core: it reads no clock and touches no socket, file or lock. The caller says what
 * happened and when; the partition changes its state and lists what must be done (effects).
 *
 * Invariants (Rn in replication/README.md; checks and tests cite them)
 *  R1  At most one leader per leader epoch; events of an older epoch change nothing (P3).
 *  R2  A leader's high watermark never decreases within its epoch.
 *  R3  high watermark = min log end offset over the maximal ISR. While the committed ISR is smaller
 *      than the effective min ISR, it passes only records of earlier leader epochs that every
 *      replica holds [H4].
 *  R4  A follower that has not fetched in this leader and broker epoch counts as -1 [H5], and one
 *      that is caught up and may join holds the high watermark like a member.
 *  R5  For topics with flush.messages=1 a replica's durable end takes the place of its log end
 *      offset, the leader's own included [H12]. Once all that ISR and ELR have acknowledged is
 *      durable the image says so, and durable ends count until it says so no more: a member that
 *      loses its page cache keeps its place for it [H3].
 *  R6  A new leader says OFFSET_NOT_AVAILABLE until its HW has passed its epoch's start [H18].
 *  R7  At most one ISR proposal is in flight; one whose outcome is unknown stays in the maximal
 *      ISR until a newer partition epoch is seen [H4].
 *  R14 The removal offset rises only to the lowest cleaned offset of all assigned replicas.
 *  R23 Until the high watermark is back at the end that the log had when it was opened, no consumer
 *      is told that it has reached the end.
 *  R26 A leader that must report its log takes no client's record, and keeps its high watermark,
 *      until the image has the report.
 *  R27 A follower on a full or stalled disk stays in the ISR until it holds up a commit for a
 *      second. Outside the ISR, nothing waits for it.
 *  R29 An acks=1 append may wait for the ISR, also below the min ISR. A follower joins the ISR only
 *      if it has every record that was acknowledged so.
 *  R31 If synced offsets count, the leader finds a stalled follower by itself (follower_stall.h),
 *      and drops it if the min ISR holds without it, or if an acks=1 append waits for it alone.
 *  R32 Where R5 does not apply, a replica's durable end still takes the place of its log end offset
 *      until it covers the leader's last batch of a transaction.
 *
 * Thread:    one at a time; replica_manager.c holds the replica's lock around each call.
 * Ownership: borrows the log's numbers through `log_view` of each event; owns its follower table.
 * Units:     offsets count records, `*_ns` are monotonic nanoseconds.
 */
#ifndef FLUXMQ_REPLICATION_PARTITION_H
#define FLUXMQ_REPLICATION_PARTITION_H

#include <stdbool.h>
#include <stdint.h>

#include "protocol/base/bytes.h"
#include "protocol/base/err.h"
#include "protocol/base/purge_floor.h"
#include "protocol/wire/cleaning_offsets.h"

/* The state machine refuses more. */
#define PARTITION_REPLICAS_MAX 128

enum partition_role { PARTITION_OFFLINE, PARTITION_LEADER, PARTITION_FOLLOWER };

/* What a cluster link does with the partition. The core does not look at it. */
enum partition_link_mode {
    PARTITION_LINK_NONE, /* it has never been a mirror */
    PARTITION_LINK_PROMOTED,
    /* From here on, clients cannot write (Y4). */
    PARTITION_LINK_FROZEN, /* the markers of its own transactions are still appended */
    PARTITION_LINK_HALTED, /* paused or stopped */
    PARTITION_LINK_FETCHING,
    PARTITION_LINK_SEALING,
    PARTITION_LINK_ABORTING,
};

/* What the image says of the partition; carried here by node.c (replication knows no image). */
struct partition_state {
    int32_t leader, leader_epoch, partition_epoch;
    int32_t replicas[PARTITION_REPLICAS_MAX],
        isr[PARTITION_REPLICAS_MAX];                   /* isr: a subset of replicas */
    int64_t isr_broker_epochs[PARTITION_REPLICAS_MAX]; /* of isr[i] as registered */
    /* Of replicas[i] while its broker is registered, unfenced and not shutting down and its disk is
     * whole, else -1: only such a replica may join the ISR (KIP-903) and counts as live. When
     * brokers change, the same partition epoch is told again with new values. */
    int64_t live_broker_epochs[PARTITION_REPLICAS_MAX];
    bool is_stuck[PARTITION_REPLICAS_MAX]; /* the disk of replicas[i] is full or stalled (R27) */
    /* Equal for replicas of one node in the same log directory, as far as that is known (R31). */
    uint32_t directories[PARTITION_REPLICAS_MAX];
    bool drops_stalled; /* R31 applies */
    int replica_count, isr_count;
    int incoming;     /* replicas that a reassignment adds: it is not under-replicated for them */
    bool reassigning; /* some come, or some go */
    int effective_min_isr;
    bool durable;             /* what ISR and ELR have acknowledged is on their disks */
    bool recovering;          /* unclean or last-known-leader election not settled yet [H21c] */
    bool reports_log;         /* a recovering leader must report its log (R26) */
    int32_t first_lost_epoch; /* 0, or the report must say where the epochs before it end */
    int32_t recovering_epoch; /* the last that began so, also when it has been settled; -1: none */
    int64_t removal_offset;   /* tombstones and markers are removed only below it (R14) */
    bool is_electable;        /* this node is in the ISR or the ELR */
    /* The tiered end, and the leader epoch of the batch before it. Both are 0 without a bucket. */
    int64_t tiered_end_offset;
    int32_t tiered_end_epoch;
    /* A disaster recovery has left fewer replicas than the min ISR, and the ELR is empty. */
    bool lacks_replicas;
    enum partition_link_mode link_mode;
    int32_t writable_epoch;    /* Y6; 0: it has not been promoted */
    struct purge_floor purged; /* KP4; the core does not look at it */
};

/* The log's numbers at the moment of the event. */
struct log_view {
    int64_t log_start_offset, log_end_offset, durable_end_offset;
    int64_t transaction_end_offset; /* R32; 0 if the rule does not apply */
    /* These three are set only for a state with R26. */
    int64_t base_end_offset; /* where the epochs before the state's first lost epoch end */
    int32_t base_last_epoch; /* of the record before that offset, or -1 */
    int32_t last_epoch;      /* of the last record, or -1 */
    bool durable_wanted;     /* flush.messages=1 */
    bool durable_counts;     /* that, or the image still says that it is so (R5) */
    bool is_disk_stalled;    /* this node's own, as of the last tick */
    uint64_t stalled_disk;   /* of this node's last EFFECT_STALLED_DISK, or 0 */
};

enum effect_kind {
    EFFECT_HW_ADVANCED,  /* offset: the new high watermark */
    EFFECT_ISR_REACHED,  /* partition_in_sync_end() has advanced beyond the high watermark */
    EFFECT_ALTER_ISR,    /* propose `isr` with these epochs; answer by partition_on_isr_result() */
    EFFECT_BEGIN_EPOCH,  /* this replica leads from now on: log_begin_leader_epoch(epoch) */
    EFFECT_FAIL_WAITERS, /* leadership gone: everyone who waits gets `err` */
    EFFECT_STALLED_DISK, /* `disk` says which follower's disk stalled when; 0: it works again */
};

/* A leader's log when its epoch began. */
struct log_report {
    int64_t start_offset, high_watermark, end_offset, base_end_offset;
    int32_t last_epoch, base_last_epoch;
};

struct effect {
    enum effect_kind kind;
    enum err err;
    int64_t offset;
    uint64_t disk;
    int32_t epoch, partition_epoch;
    int32_t isr[PARTITION_REPLICAS_MAX];
    int64_t isr_broker_epochs[PARTITION_REPLICAS_MAX]; /* as last fetched with; -1: not checked */
    int isr_count;
    bool recovered;  /* EFFECT_ALTER_ISR: also propose that the recovery is settled [H21c] */
    bool has_report; /* with `recovered` (R26) */
    struct log_report report;
    /* EFFECT_ALTER_ISR: also propose that what was acknowledged is durable, or need not be. */
    bool has_durable, durable;
};

/* One event has at most one of each kind. */
#define EFFECTS_MAX 4
/* Each event sets it anew. */
struct effects {
    struct effect list[EFFECTS_MAX];
    int count;
};

/* Where no event may come. An initializer would clear kilobytes, for each fetch. */
static inline void effects_init(struct effects *e)
{
    e->count = 0;
}

struct partition;

MUST_USE struct partition *partition_new(int32_t node_id, int64_t high_watermark_checkpoint);
void partition_free(struct partition *p);

enum partition_role partition_role(const struct partition *p);
int32_t partition_leader(const struct partition *p); /* -1: none */
int32_t partition_leader_epoch(const struct partition *p);
/* Whether this node has led without a break since `leader_epoch`. Then all that it appended in that
 * epoch is still in its log, which is cut only while it follows. */
bool partition_has_led_since(const struct partition *p, int32_t leader_epoch);
int64_t partition_high_watermark(const struct partition *p);
bool partition_under_min_isr(const struct partition *p);
/* Whether consumers may read from this follower (KIP-392). If its disk is full or stalled and it
 * has left the ISR, they would wait there for minutes, so they must go back to the leader. */
bool partition_follower_serves_consumers(const struct partition *p);
/* Whether the ISR would be below the min ISR without its leader. The next leader could then not
 * raise its high watermark before every replica is back (R3). */
bool partition_lacks_spare(const struct partition *p);
int partition_isr_count(const struct partition *p);
/* Leader: fewer are in sync than have been assigned, whoever is on the way in aside. */
bool partition_under_replicated(const struct partition *p);
bool partition_reassigning(const struct partition *p);

/* The image moved: becomes leader, follower or neither. States of an older partition epoch change
 * nothing (R1). */
void partition_on_state(struct partition *p, const struct partition_state *s,
                        const struct log_view *log, uint64_t now_ns, struct effects *out);

/* Whether a client's request may be served here: ERR_NONE, ERR_NOT_LEADER_OR_FOLLOWER,
 * ERR_FENCED_LEADER_EPOCH or ERR_UNKNOWN_LEADER_EPOCH (KIP-320; epoch -1: not checked). */
MUST_USE enum err partition_check_leader(const struct partition *p, int32_t leader_epoch);
/* Also ERR_NOT_LEADER_OR_FOLLOWER for R26, and ERR_NOT_ENOUGH_REPLICAS with acks=all. */
MUST_USE enum err partition_check_append(const struct partition *p, bool acks_all);
/* R26: the image lacks the leader's report, so no marker is appended and no consumer is served. */
bool partition_awaits_report(const struct partition *p);

/* R29: an acks=1 append waits until partition_in_sync_end() has reached `offset`. The caller then
 * reports the append with partition_on_log(). */
void partition_await_isr(struct partition *p, int64_t offset);
/* The ISR has the records below this offset. It is the high watermark, or above it if acks=1
 * appends have waited below the min ISR. */
int64_t partition_in_sync_end(const struct partition *p);
bool partition_has_in_sync_waits(const struct partition *p);

/* The log grew, became durable further, or its start moved. */
void partition_on_log(struct partition *p, const struct log_view *log, uint64_t now_ns,
                      struct effects *out);

struct replica_fetch {
    int32_t replica;
    int64_t broker_epoch; /* -1: unknown (old versions) */
    int32_t leader_epoch;
    int64_t fetch_offset;
    int64_t durable_end_offset; /* -1: absent, so not known: where it counts, -1 [H12] */
    int64_t log_start_offset;
    struct follower_cleaning cleaning;
};
/* A follower asked for records from `f->fetch_offset`: so it has everything before it. To be called
 * only when its last fetched epoch shows that its log agrees with ours up to there: one that is
 * told to truncate has acknowledged nothing (KIP-595). May advance the high watermark or propose a
 * larger ISR.
 * Errors: ERR_FENCED_LEADER_EPOCH, ERR_UNKNOWN_LEADER_EPOCH (also: no replica of this partition),
 * ERR_NOT_LEADER_OR_FOLLOWER (also: from an older incarnation of that broker),
 * ERR_OFFSET_OUT_OF_RANGE (beyond our end); after an error nothing has changed. */
MUST_USE enum err partition_on_replica_fetch(struct partition *p, const struct replica_fetch *f,
                                             const struct log_view *log, uint64_t now_ns,
                                             struct effects *out);
/* Leader: whether the follower is in the ISR, has the whole log, and has already reported `f`. To
 * repeat such a Fetch changes nothing but the time at which the follower was caught up (R19). */
bool partition_is_follower_idle(const struct partition *p, const struct replica_fetch *f,
                                const struct log_view *log);
/* An idle follower last repeated its Fetch at `fetched_ns`. The caller reports this before any
 * event that depends on that time: a new state, another Fetch, or a tick after an append. */
void partition_on_idle_fetch(struct partition *p, int32_t replica, uint64_t fetched_ns);
/* The ISR proposal made in `partition_epoch` was refused, or its outcome is unknown (it then stays
 * in the maximal ISR until a newer partition epoch is seen). One that succeeded is seen as a newer
 * partition epoch; what comes later about it changes nothing. */
void partition_on_isr_result(struct partition *p, int32_t partition_epoch, bool refused,
                             const struct log_view *log, uint64_t now_ns, struct effects *out);
/* Follower: the log is about to be cut to end at `offset`. The only way back for a high watermark
 * [H21c]; returns whether it lay above. */
MUST_USE bool partition_lower_high_watermark(struct partition *p, int64_t offset);
/* Follower: what came from the leader is appended, and the leader's high watermark was this. */
void partition_on_leader_high_watermark(struct partition *p, int64_t high_watermark,
                                        const struct log_view *log, struct effects *out);
/* Looks for followers that lag longer than `lag_max_ns` and proposes to drop them. */
void partition_on_tick(struct partition *p, const struct log_view *log, uint64_t lag_max_ns,
                       uint64_t now_ns, struct effects *out);

/* Leader: whether a follower may soon count as stalled, so that the next tick is urgent (R31). */
bool partition_suspects_stall(const struct partition *p, const struct log_view *log,
                              uint64_t now_ns);

/* Leader: whether partition_on_tick() does nothing until another event, at any time (R20). */
bool partition_is_quiet(const struct partition *p, const struct log_view *log);

/* Leader: whether the high watermark waits for this follower, as it is in sync or about to be (R3).
 * Whoever is held up holds up all who write with acks=all then. */
bool partition_awaits(const struct partition *p, int32_t replica, const struct log_view *log,
                      uint64_t now_ns);

/* Leader: the offset that this follower has fetched last in this leader epoch, or -1. */
int64_t partition_follower_end(const struct partition *p, int32_t replica);

/* KIP-392: a live member of the ISR whose log, as it last told, holds `offset`; the most caught-up
 * first, this node before others. -1: none of those for which wanted() is true. */
int32_t partition_preferred_replica(const struct partition *p, int64_t offset,
                                    const struct log_view *log,
                                    bool (*wanted)(void *ctx, int32_t replica), void *ctx);

/* Least log start offset of the live replicas, for DeleteRecords [H34]. */
int64_t partition_low_watermark(const struct partition *p, const struct log_view *log);
/* Whether each follower that may be in the ISR has stored this log start offset, or a later one. */
bool partition_isr_has_start(const struct partition *p, int64_t offset);
/* A follower has fetched below the log start offset, so it will restart its log (R21). */
void partition_on_overtaken(struct partition *p, int32_t replica, uint64_t now_ns);
/* DeleteRecords asks the leader for this log start offset, which is at most the high watermark. */
void partition_want_start(struct partition *p, int64_t offset);
/* R21: whether a tiered log must keep its uploaded segments for a follower that it has overtaken.
 */
bool partition_holds_local_retention(const struct partition *p, uint64_t now_ns);
/* Returns the wanted log start offset once, when no follower holds it back, and otherwise 0. Call
 * it after partition_want_start(), after each Fetch of a follower and at each tick (R21). */
int64_t partition_take_due_start(struct partition *p, uint64_t now_ns);

/* What a leader knows about the removal offset of a compacted partition (R14). */
struct removal_view {
    int64_t removal_offset; /* in the image */
    int64_t possible;       /* the offset to propose, if it is above removal_offset */
    int32_t leader_epoch, partition_epoch;
    int64_t broker_epochs[PARTITION_REPLICAS_MAX]; /* in which each replica reported, in order */
    int replica_count;
    /* The followers that keep the removal offset below the leader's cleaned offset, and that are
     * down or have been behind for longer than `patience_ns`. */
    int32_t holders[PARTITION_REPLICAS_MAX];
    int holder_count;
};
/* `cleaned_offset` is this replica's own. A leader calls it at least once a second, because it also
 * measures how long each follower is behind. Returns false, and sets nothing, unless this node
 * leads and has cleaned past the removal offset. */
bool partition_review_removal(struct partition *p, int64_t cleaned_offset, uint64_t patience_ns,
                              uint64_t now_ns, struct removal_view *out);
int64_t partition_removal_offset(const struct partition *p);

/* Where a consumer's reading ends: HW, or last stable offset with read_committed. A leader that
 * has not settled (R6) says so: ERR_OFFSET_NOT_AVAILABLE, which is for who asks where the end is;
 * who reads takes *end, which is set all the same. */
MUST_USE enum err partition_readable_end(const struct partition *p, int64_t first_unstable_offset,
                                         bool read_committed, int64_t *end);

/* R23: whether the high watermark may be lower than it was before this node restarted. */
bool partition_may_end_early(const struct partition *p);
/* Whether consumers may read up to such a high watermark all the same, because it cannot rise until
 * another replica returns. */
bool partition_has_waited_for_replicas(const struct partition *p, uint64_t now_ns);

#endif
