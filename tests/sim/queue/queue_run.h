/* tests/sim/queue/queue_run.h -- a queue in an ordinary run, which has one cluster and an oracle.
 *
 * The oracle follows the replicas of the queue's topics and of the state topic, and so knows which
 * losses P1 allows them.
 */
#ifndef FLUXMQ_TESTS_SIM_QUEUE_RUN_H
#define FLUXMQ_TESTS_SIM_QUEUE_RUN_H

#include "tests/sim/queue/queue.h"

/* Creates the topics, starts the queue's clients, and runs its drills. */
void queue_run_begin(struct client *c);
/* In a run with a queue, this often returns one of its topics or the state topic instead. */
int queue_topic_or(struct client *c, int topic);

/* queue_drills.c: the scripted faults that the plan has. Each ends with a healthy cluster. */
void queue_drills_run(struct queue *q);
/* With QUEUE_DEFAULTS, the drill creates the topic of the jobs. */
void queue_create_jobs_topic(struct queue *q);
/* job_drills.c: the checks of SH7, SH8 and SH11 to SH13. It must come before any fault. */
void job_drills_run(struct queue *q);

#endif
