#include "replication/follower_stall.h"

#include "protocol/base/elapsed.h"
#include "protocol/base/err.h"
#include "protocol/base/mutant.h"

/* A roll costs about six syncs, and the others may have joined a sync that was half over. */
#define SLOWER_THAN_OTHERS 12

void follower_stall_time_leader(struct leader_syncs *s, int64_t synced_end, int64_t end,
                                uint64_t now_ns)
{
    DCHECK(now_ns != 0);
    if (s->since_ns != 0 && synced_end >= s->end) {
        uint64_t took_ns = elapsed_ns(now_ns, s->since_ns);

        /* One slow sync does not make a slow disk, and must not prolong the next stall. */
        s->lately_ns = MAX(s->last_ns != 0 && !MUTANT(908) ? MIN(took_ns, s->last_ns) : took_ns,
                           s->lately_ns / 2);
        s->last_ns = took_ns;
        s->since_ns = 0;
    }
    if (s->since_ns == 0 && synced_end < end) {
        s->end = end;
        s->since_ns = now_ns;
    }
}

void follower_stall_observe(struct follower_stall *s, int64_t end, bool is_behind, bool holds_up,
                            uint64_t now_ns)
{
    DCHECK(now_ns != 0 && (is_behind || !holds_up));

    bool has_progressed = end != s->end || !is_behind;

    /* After progress, it may hold up the next commit at once, which says nothing of the others. */
    if (s->behind_ns != 0 && s->holds_ns == 0 && (has_progressed || holds_up))
        s->others_ns = MAX(elapsed_ns(now_ns, s->behind_ns) + 1, s->others_ns / 2);
    if (has_progressed) {
        s->end = end;
        s->behind_ns = 0;
        s->is_stalled = false;
    }
    if (s->behind_ns == 0 || !holds_up) {
        s->holds_ns = 0;
        s->was_ticked = false;
    }
    if (is_behind && s->behind_ns == 0)
        s->behind_ns = now_ns;
    if (holds_up && s->holds_ns == 0)
        s->holds_ns = now_ns;
}

bool follower_stall_on_stalled_disk(struct follower_stall *s)
{
    if (s->holds_ns == 0 || s->is_stalled)
        return false;
    s->is_stalled = true;
    return true;
}

void follower_stall_on_drop(struct follower_stall *s, uint64_t now_ns)
{
    s->has_relapsed = s->dropped_ns != 0 && elapsed_ns(now_ns, s->dropped_ns) < STALL_RELAPSE_NS;
    s->dropped_ns = now_ns;
}

bool follower_stall_on_tick(struct follower_stall *s, const struct leader_syncs *leader,
                            uint64_t now_ns)
{
    uint64_t others_ns = MAX(s->others_ns, leader->lately_ns);
    /* If its first Fetch of an epoch came late, the speed of the others is not known yet. */
    bool is_due = s->was_ticked && s->others_ns != 0 &&
                  elapsed_ns(now_ns, s->holds_ns) >= MAX(STALL_NS, SLOWER_THAN_OTHERS * others_ns);

    s->was_ticked = s->holds_ns != 0;
    return is_due && follower_stall_on_stalled_disk(s);
}

bool follower_stall_is_near(const struct follower_stall *s, uint64_t now_ns)
{
    return s->holds_ns != 0 && elapsed_ns(now_ns, s->holds_ns) >= STALL_TICK_NS;
}

bool follower_stall_is_barred(const struct follower_stall *s, uint64_t now_ns)
{
    return s->has_relapsed && elapsed_ns(now_ns, s->dropped_ns) < STALL_BAR_NS;
}
