/* raft-meta/controller/silence_watch.h -- whether a voter suspects that a node is lost [H28].
 *
 * Every node pings every voter twice a second, whatever its settings are. A voter names its suspect
 * in its heartbeats, and session.h fences a node that a majority suspects. Silence means little
 * where delays are usual, so a voter suspects a node only if all of this holds:
 *
 *  - It has received no byte from the node for SILENCE_SUSPECT_NS.
 *  - No other node has been late meanwhile. Otherwise the cause may be the network.
 *  - It has seen no delay for SILENCE_REST_NS. A delay is a node that was late, or a stall of the
 *    voter itself. What lasts for SILENCE_OUTAGE_NS is an outage and not a delay, because waiting
 *    for the session timeout would not have helped.
 *
 * A pure core. A zeroed struct is a new watch. Units: `*_ns` are monotonic.
 */
#ifndef FLUXMQ_RAFT_META_SILENCE_WATCH_H
#define FLUXMQ_RAFT_META_SILENCE_WATCH_H

#include "raft-meta/transport/raft_transport.h"

#define SILENCE_STALL_NS   UINT64_C(500000000) /* between two looks */
#define SILENCE_LATE_NS    UINT64_C(900000000) /* pings are up to 600 ms apart */
#define SILENCE_SUSPECT_NS UINT64_C(1500000000)
#define SILENCE_OUTAGE_NS  UINT64_C(2800000000) /* the transport hangs up after 3 s */
#define SILENCE_REST_NS    UINT64_C(600000000000)

struct silence_watch {
    uint64_t looked_ns, rests_until_ns;
    /* These two cover the time since no node was late. */
    uint64_t longest_ns;
    bool has_several;
    bool is_excused; /* until the next look */
};

/* `late` has the peers that have been silent for SILENCE_LATE_NS. Returns the suspect, or -1. */
int32_t silence_watch_look(struct silence_watch *w, struct silent_peers late, uint64_t now_ns);
/* The node has stalled since the last look for a cause that does not repeat. That is no delay. */
void silence_watch_excuse_stall(struct silence_watch *w);
bool silence_watch_rests(const struct silence_watch *w, uint64_t now_ns);

#endif
