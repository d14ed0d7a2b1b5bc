/* tests/sim/checkers/watch_txn.h -- looks at the transaction table in the nodes' images. */
#ifndef FLUXMQ_TESTS_SIM_WATCH_TXN_H
#define FLUXMQ_TESTS_SIM_WATCH_TXN_H

#include "tests/sim/run.h"

/* TX5: no transaction is open any more. Waits until no marker is due for a partition that can be
 * served, or for one that does not exist. */
void watch_await_markers_retired(struct run *r);

#endif
