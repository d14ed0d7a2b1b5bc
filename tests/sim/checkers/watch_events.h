/* tests/sim/checkers/watch_events.h -- checks a node's journal against its image (EJ2).
 *
 * If the journal has a topic's whole history, its losses of a leader less its regains are the
 * topic's leaderless partitions. The same holds for the min ISR. An event that is missing without
 * a recorded gap breaks this, and so does one that a restart has recorded again.
 */
#ifndef FLUXMQ_TESTS_SIM_WATCH_EVENTS_H
#define FLUXMQ_TESTS_SIM_WATCH_EVENTS_H

#include "broker/context/node_context.h"
#include "tests/sim/run.h"

/* The node must hold no lock. */
void events_watch_look(struct sim *sim, struct node *n, const struct image *image);

#endif
