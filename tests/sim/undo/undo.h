/* tests/sim/undo/undo.h -- operators who delete records and topics, purge, and restore.
 *
 * They use topics of their own, which the oracle does not know. undo_history.h has the checks of
 * what comes back. These rules are checked here:
 *  KP1  Without a fault, each in-sync replica keeps what a deletion takes, and a plan lacks
 *       nothing.
 *  KP2  When their time is over, no node lists a kept entry, and the image has forgotten the
 *       topics.
 *  KP3  After the faults, each restored partition has a leader and equal replicas.
 *
 * Thread: the simulator's fibers. Nothing here is freed, because a run has a process of its own.
 */
#ifndef FLUXMQ_TESTS_SIM_UNDO_H
#define FLUXMQ_TESTS_SIM_UNDO_H

#include "tests/sim/workloads/client.h"

#define UNDO_OPERATORS 2
#define UNDO_RUN       "undo: operators" /* is counted once in each such run */

/* Call this before the machines are made. It takes away what the operators cannot work beside. */
void undo_adapt_plan(struct plan *p);
/* Sets log.deleted.retention.ms. An operator then works while one node at a time is down. No other
 * client may run yet. */
void undo_begin(struct client *c);
/* The fiber of a client. Start it UNDO_OPERATORS times. */
void undo_operator(struct client *c);
/* After the faults, this restores and reads what is left, and deletes all of the topics. */
void undo_audit(struct client *c);

#endif
