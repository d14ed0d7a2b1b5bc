/* tests/sim/outage.h -- one node of a healthy cluster fails and returns, with no other fault.
 *
 * Each step must end within a bound: AV2 and AV3 of checkers/availability.h. All calls wait, on a
 * fiber of the driver.
 */
#ifndef FLUXMQ_TESTS_SIM_OUTAGE_H
#define FLUXMQ_TESTS_SIM_OUTAGE_H

#include "tests/sim/run.h"

struct outage {
    struct run *run;
    int node;
    enum fault_kind kind; /* KILL, STOP, POWER, PAUSE or NODE_CUT; DISK_STALL only for writes */
    uint64_t began_ns, failover_ns;
};

enum fault_kind outage_draw_kind(struct run *r);
struct outage outage_begin(struct run *r, int node, enum fault_kind kind);
/* AV2: waits until the node is fenced. */
void outage_await_fence(const struct outage *o);
/* AV2: after the fence, writes to each partition of the first topics that can do without the node.
 */
void outage_await_writes(const struct outage *o);
/* AV3: ends the fault, and waits until the cluster has recovered. */
void outage_end(const struct outage *o);
/* AV3 alone, for a cluster whose faults ended at `since_ns`. */
void outage_await_recovery(struct run *r, uint64_t since_ns);

#endif
