/* replication/partition_internal.h -- the state of partition.h, for partition.c and
 * partition_stalls.c. */
#ifndef FLUXMQ_REPLICATION_PARTITION_INTERNAL_H
#define FLUXMQ_REPLICATION_PARTITION_INTERNAL_H

#include "protocol/base/mutant.h"
#include "replication/follower_stall.h"
#include "replication/partition.h"

/* A moment that has not been; the clock may start at it, so moments are kept one later. */
#define NEVER 0

static inline uint64_t moment(uint64_t now_ns)
{
    return now_ns + 1;
}

/* What only a leader needs, and only of its followers. */
struct history {
    /* The leader's end at some earlier fetch, and when that was: once the follower has reached it,
     * it was caught up then, although the log has grown since. */
    int64_t mark_end;
    uint64_t mark_ns; /* NEVER, or when */
    /* The leader's end at its last fetch, and when that was: who has got there with the next one
     * lacks little. near_ns: when that was so last. */
    int64_t found_end;
    uint64_t found_ns, near_ns;
    /* The leader's cleaned offset was `cleaned_mark` at cleaned_mark_ns,
     * and the mark moves on when the follower has reached it. */
    int64_t cleaned_mark;
    uint64_t cleaned_mark_ns;
    /* When it fetched below the log start offset, or NEVER if it has restarted its log since.
     * DeleteRecords does not pass it before spared_until_ns (R21). */
    uint64_t overtaken_ns, spared_until_ns;
    struct follower_stall stall; /* its times are moments (R31) */
};

/* One replica as the image names it, and what the leader knows of it. */
struct member {
    int32_t id;
    /* Told by the image. */
    bool live;       /* unfenced and not shutting down */
    bool is_stuck;   /* its disk is full or stalled (R27) */
    bool in_isr;     /* committed in partition_epoch */
    bool proposed;   /* in the proposal in flight (R7) */
    bool unresolved; /* in one of this partition epoch whose outcome is unknown (R7) */
    uint32_t directory;
    int64_t registered_epoch; /* -1: unknown */
    /* Told by its fetches in this leader epoch; -1: none yet (R4). */
    int64_t log_end_offset, durable_end_offset, log_start_offset;
    int64_t fetched_epoch;  /* the broker epoch that it fetched with */
    int64_t cleaned_offset; /* as of its last fetch */
    uint64_t caught_up_ns;  /* NEVER, or when */
    /* No DeleteRecords has been acknowledged beyond this offset (R12). It is -1 until the follower
     * has fetched as a live broker. */
    int64_t required_start_offset;
    struct history *history; /* NULL is the same as one in which every moment is NEVER */
};

struct partition {
    int32_t node_id;
    enum partition_role role;
    int32_t leader, leader_epoch, partition_epoch;
    int32_t leads_since_epoch; /* leader: the first of its present reign */
    int effective_min_isr;
    bool recovering, awaits_report, durable, lacks_replicas;
    bool reassigning, drops_stalled;
    bool counted_durable;   /* when partition_stalls_find() last ran */
    struct member *members; /* all replicas, this node among them, in the image's order */
    int member_count;
    int isr_count, incoming;
    bool in_flight; /* a proposal is */
    int64_t high_watermark;
    /* Leader (R29): where the last acks=1 append ends that waits for the ISR, and how far the ISR
     * has come towards that. */
    int64_t awaited_end, reached_end;
    int64_t removal_offset;
    int64_t epoch_start_offset;  /* leader: where its epoch began */
    int64_t wanted_start_offset; /* leader: what DeleteRecords still waits for, or 0 (R21) */
    int64_t opened_end_offset;   /* the log end offset at the first state, less truncations (R23) */
    struct log_report *report;   /* NULL unless this leader owes it (R26) */
    struct leader_syncs syncs;   /* its times are moments (R31) */
    uint64_t leads_since_ns;
    uint64_t lag_max_ns;
};

static inline struct effect *effects_push(struct effects *out, enum effect_kind kind)
{
    CHECK(out->count < EFFECTS_MAX);

    struct effect *e = &out->list[out->count++];

    e->kind = kind;
    e->err = ERR_NONE;
    return e;
}

/* Whether only the synced part of a replica's log counts (R5, R32). */
static inline bool awaits_sync(const struct log_view *log, int64_t durable_end_offset)
{
    return log->durable_counts ||
           (MAX(durable_end_offset, (int64_t)0) < log->transaction_end_offset && !MUTANT(905));
}

/* What counts of this node's own log. */
static inline int64_t own_end(const struct log_view *log)
{
    return awaits_sync(log, log->durable_end_offset) ? log->durable_end_offset
                                                     : log->log_end_offset;
}

/* What counts of a follower's log: nothing before it has fetched in this leader and broker epoch
 * (R4). */
static inline int64_t counted_end(const struct member *m, const struct log_view *log)
{
    if (m->fetched_epoch < 0 || m->fetched_epoch != m->registered_epoch)
        return -1;
    return awaits_sync(log, m->durable_end_offset) && !MUTANT(64) ? m->durable_end_offset
                                                                  : m->log_end_offset;
}

/* How many replicas, or members of the ISR, have the record at `offset`. */
static inline int count_holders(const struct partition *p, const struct log_view *log,
                                int64_t offset, bool only_isr)
{
    int count = 0;

    for (const struct member *m = p->members; m < p->members + p->member_count; m++) {
        int64_t end = m->id == p->node_id ? own_end(log) : counted_end(m, log);

        count += (m->in_isr || !only_isr) && end > offset;
    }
    return count;
}

static inline bool is_stalled(const struct member *m)
{
    return m->history != NULL && m->history->stall.is_stalled;
}

/* ---- partition_stalls.c (R31) ---- */

/* A topic that does not sync has no stalls. One last pass clears those from before. */
static inline bool may_have_stalls(const struct partition *p, const struct log_view *log)
{
    return p->drops_stalled && (log->durable_counts || p->counted_durable);
}

/* Only if may_have_stalls(). Returns true if a member of the ISR has just been found to be stalled.
 */
bool partition_stalls_find(struct partition *p, const struct log_view *log, bool is_tick,
                           uint64_t now_ns, struct effects *out);
/* Call this before the Fetch is noted. If it shows that the node's stalled disk works again, this
 * takes that disk out of `log`. */
void partition_stalls_on_fetch(const struct member *m, const struct replica_fetch *f,
                               struct log_view *log, struct effects *out);
void partition_stalls_observe(const struct partition *p, struct member *m,
                              const struct log_view *log, uint64_t now_ns);

#endif
