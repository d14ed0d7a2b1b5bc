/* raft-meta/quorum/gathering.h -- decides whether the leader's next entry waits for more commands.
 *
 * An entry costs every voter a sync, and a command that just misses one waits for two. So an entry
 * waits in these cases:
 *
 *  - A lane had several items in the last entry, and its next command came promptly the last time.
 *    Otherwise the busy lanes would take turns, and each would use only every second entry.
 *  - The entry begins a transaction, and several partition leaders enrolled that producer's last
 *    transaction together.
 *  - A transaction of the older protocol has just ended. The last time, more reports of markers and
 *    enrolments followed promptly than have come so far.
 *  - The entry has only reports of markers for which no transaction waits.
 *
 * Invariant: an entry waits no longer than a commit takes, and at most GATHERING_NS_MAX. It does
 * not wait if it has any other kind of command. The state only predicts, so it may be stale.
 *
 * Thread: the meta loop. A zeroed struct is ready for use.
 */
#ifndef FLUXMQ_RAFT_META_GATHERING_H
#define FLUXMQ_RAFT_META_GATHERING_H

#include "raft-meta/fsm/command.h"

#define GATHERING_NS_MAX UINT64_C(5000000)
/* Timers count milliseconds, so with faster commits a vain wait would cost too much. */
#define GATHERING_NS_MIN    UINT64_C(400000)
#define GATHERING_PRODUCERS 16

/* The commands that arrive together at the beginning of a transaction. */
struct burst {
    int64_t producer_id;
    int32_t producer_epoch, count, previous_count;
    uint64_t began_ns;
};

struct gathering {
    uint64_t commit_ns; /* the usual duration */
    uint64_t sent_ns, committed_ns;
    /* Sets of lanes. If two lanes share a bit, the first that comes ends the wait. */
    uint64_t absent_lanes, prompt_lanes;
    struct burst bursts[GATHERING_PRODUCERS], after_v1_end;
    struct gathered {
        uint64_t first_ns, busy_lanes;
        const struct burst *burst;
        bool is_awaited; /* by a client */
        bool has_report, has_v1_end, must_go;
    } sent, next;
};

/* The leader has queued a command of that node. */
void gathering_on_command(struct gathering *g, int32_t node, const MetaCommand *c, uint64_t now_ns);
/* The leader has packed an entry. `is_full`: some commands did not fit. */
void gathering_on_entry(struct gathering *g, bool is_full, uint64_t now_ns);
void gathering_on_commit(struct gathering *g, uint64_t now_ns);
/* Until when the next entry waits, unless more commands come. The time may have passed. */
uint64_t gathering_until_ns(const struct gathering *g);

#endif
