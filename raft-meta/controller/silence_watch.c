/* raft-meta/controller/silence_watch.c -- see silence_watch.h. */
#include "raft-meta/controller/silence_watch.h"

#include "protocol/base/elapsed.h"
#include "protocol/base/mutant.h"

static void rest_if_delay(struct silence_watch *w, uint64_t lasted_ns, uint64_t now_ns)
{
    if (lasted_ns >= SILENCE_STALL_NS && lasted_ns < SILENCE_OUTAGE_NS && !MUTANT(541))
        w->rests_until_ns = now_ns + SILENCE_REST_NS;
}

void silence_watch_excuse_stall(struct silence_watch *w)
{
    w->is_excused = true;
}

bool silence_watch_rests(const struct silence_watch *w, uint64_t now_ns)
{
    return now_ns < w->rests_until_ns;
}

int32_t silence_watch_look(struct silence_watch *w, struct silent_peers late, uint64_t now_ns)
{
    uint64_t away_ns = w->looked_ns != 0 ? elapsed_ns(now_ns, w->looked_ns) : 0;

    w->looked_ns = now_ns;
    if (w->is_excused) { /* the silences may be only those of connections that it has not read */
        w->is_excused = false;
        return -1;
    }
    rest_if_delay(w, away_ns, now_ns);
    if (late.count == 0) {
        rest_if_delay(w, w->longest_ns, now_ns);
        w->longest_ns = 0;
        w->has_several = false;
        return -1;
    }
    w->longest_ns = MAX(w->longest_ns, late.longest_ns);
    /* A voter that was away is late itself, and may not have read its connections yet. */
    if (late.count > 1 || away_ns >= SILENCE_STALL_NS)
        w->has_several = true;
    if (w->has_several || silence_watch_rests(w, now_ns) || late.longest_ns < SILENCE_SUSPECT_NS)
        return -1;
    return late.node_id;
}
