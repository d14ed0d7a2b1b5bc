/* replication/follower_stall.h -- tells a leader when a follower's synced offset has stalled (R31).
 *
 * A follower is *behind* while it lacks a record of the leader's log. It *holds up* a commit once
 * the leader and the min ISR have synced that record. Both times begin anew when it makes progress.
 * It has stalled if it has held up a commit for a second, and for 12 times as long as the others
 * have lately needed. So a disk that is as slow as the others, and a stall of the leader, drop no
 * follower.
 *
 * A pure core, as a part of partition.h. The struct begins zeroed, and no time is 0.
 */
#ifndef FLUXMQ_REPLICATION_FOLLOWER_STALL_H
#define FLUXMQ_REPLICATION_FOLLOWER_STALL_H

#include <stdbool.h>
#include <stdint.h>

#define STALL_NS UINT64_C(1000000000)
/* While a follower has held up a commit for this long, the leader ticks at this interval. */
#define STALL_TICK_NS UINT64_C(200000000)
/* If a follower is dropped again within STALL_RELAPSE_NS, it stays out of the ISR for STALL_BAR_NS.
 */
#define STALL_RELAPSE_NS UINT64_C(30000000000)
#define STALL_BAR_NS     UINT64_C(8000000000)

struct follower_stall {
    int64_t end;                   /* its synced offset */
    uint64_t behind_ns, holds_ns;  /* since when, or 0 */
    uint64_t others_ns;            /* how long it was lately behind without holding up a commit */
    uint64_t dropped_ns;           /* when a stall last cost it its place in the ISR, or 0 */
    bool was_ticked;               /* a tick has seen it hold up this commit */
    bool is_stalled, has_relapsed; /* the first lasts until it makes progress */
};

/* How long the leader's own records wait for their sync. A follower that makes progress during a
 * sync of the others has waited only for the rest of it, so `others_ns` alone can be too low. */
struct leader_syncs {
    int64_t end;                 /* the offset whose sync is being timed */
    uint64_t since_ns;           /* since when, or 0 */
    uint64_t last_ns, lately_ns; /* 0: not known */
};

void follower_stall_time_leader(struct leader_syncs *s, int64_t synced_end, int64_t end,
                                uint64_t now_ns);
void follower_stall_observe(struct follower_stall *s, int64_t end, bool is_behind, bool holds_up,
                            uint64_t now_ns);
/* Returns true if this tick has found a stall. That takes two ticks, because after a pause of the
 * leader, the follower's report may be waiting in a socket. */
bool follower_stall_on_tick(struct follower_stall *s, const struct leader_syncs *leader,
                            uint64_t now_ns);
/* Its disk has stalled in another partition. Returns true if it therefore counts as stalled now. */
bool follower_stall_on_stalled_disk(struct follower_stall *s);
/* The stall costs it its place in the ISR. One that is catching up has a busy disk, and no place.
 */
void follower_stall_on_drop(struct follower_stall *s, uint64_t now_ns);

/* Whether the next tick should come after STALL_TICK_NS. */
bool follower_stall_is_near(const struct follower_stall *s, uint64_t now_ns);
bool follower_stall_is_barred(const struct follower_stall *s, uint64_t now_ns);

#endif
