/* tests/sim/journal_drill.h -- what random clients and faults rarely do to a single node's journal.
 *
 * A producer writes records that look like frames until the journal has wrapped, and the power
 * fails. No acknowledged record may be lost (JN1). Then a client deletes all records while the
 * producer goes on. Last, a sync fails while its log pins the journal. The journal must let go of
 * that log within seconds (JN7), and the log's records must survive another power failure.
 */
#ifndef FLUXMQ_TESTS_SIM_JOURNAL_DRILL_H
#define FLUXMQ_TESTS_SIM_JOURNAL_DRILL_H

#include "tests/sim/workloads/client.h"

/* It waits, on a fiber of the driver, and needs a node without other faults. */
void journal_drill_run(struct client *c);

#endif
