/* tests/sim/queue/queue_audit.h -- the checks of a queue after the faults have ended.
 *
 *  drain        Each start offset reaches the end of its log, and the lag is 0.
 *  dead-letter  A record that was not accepted has a dead letter, and each dead letter has a cause.
 *  SH2          In the state topic, the versions of a share partition never go back.
 *
 * It then has share_history.h compare each log with what the members were told.
 */
#ifndef FLUXMQ_TESTS_SIM_QUEUE_AUDIT_H
#define FLUXMQ_TESTS_SIM_QUEUE_AUDIT_H

#include "tests/sim/queue/queue.h"

/* Waits until an acknowledgement that is sent from now on is confirmed, and returns at that moment.
 * The producers must be running. */
void queue_await_confirmation(struct queue_partition *p);
/* Ends the producers, drains the queue, ends the members and checks everything. */
void queue_audit(struct queue *q);

#endif
