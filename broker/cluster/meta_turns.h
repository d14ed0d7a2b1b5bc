/* broker/cluster/meta_turns.h -- measures the CPU time of the meta thread's turns. During a turn,
 * the node responds to no Raft message and to no heartbeat.
 *
 * Thread: the meta thread measures, and the scraping thread reads the counters.
 */
#ifndef FLUXMQ_BROKER_CLUSTER_META_TURNS_H
#define FLUXMQ_BROKER_CLUSTER_META_TURNS_H

#include "protocol/base/metrics.h"

#define META_TURN_LONG_NS   UINT64_C(10000000)
#define META_TURN_WINDOW_NS UINT64_C(30000000000)

/* It starts zeroed. */
struct meta_turns {
    struct env *env;
    uint64_t read_ns, cpu_ns; /* when the CPU clock was last read, and what it showed */
    /* The even windows use one slot, and the odd ones the other. */
    struct {
        struct counter window, longest_ns;
    } slots[2];
    struct counter long_turns;
};

void meta_turns_register(struct meta_turns *t, struct env *env, struct metrics *m);
/* For loop_on_turn_end(). The first call only starts the measurement. */
void meta_turns_on_turn_end(void *ctx);

#endif
