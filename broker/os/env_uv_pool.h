/* broker/os/env_uv_pool.h -- the threads that run the jobs of protocol/base/env.h.
 *
 * Invariants
 *  J1  A job waits only for jobs of its own class and pool set, because those have their own
 *      threads. It shares the node's threads only if the system refuses it a first thread.
 *  J2  In a class that serves clients, cheap jobs overtake expensive ones without starving them
 *      (fair_queue.h). In the other classes, jobs start in the order of their submission.
 *  J3  A thread is started only if all threads of its lane are busy. At first, only
 *      the node's JOB_SYNC, JOB_LONG and JOB_SHORT have a thread.
 *  J7  A thread has the priority of its class, whichever thread has submitted its first job.
 *  J8  A thread of lower priority has a longer time slice, so that a waking worker preempts it.
 *  J9  The classes that Produce, Fetch and Metadata use divide their threads among *lanes*, each
 *      with its own lock and queue. A job goes to the lane of its loop. If that lane has no thread
 *      for it and another lane has, it moves there. Other classes, and small pools, have one lane.
 *
 * JOB_FLUSH has an elastic pool, with the invariants J4 to J6 (env_uv_elastic.h).
 *
 * Thread: any.
 */
#ifndef FLUXMQ_BROKER_ENV_UV_POOL_H
#define FLUXMQ_BROKER_ENV_UV_POOL_H

#include "protocol/base/env.h"

struct pools;

/* The most threads that a class has in one pool set, if the pools were made with these `threads`.
 */
int pools_threads_max(enum job_class class, int threads);

/* Returns ERR_IO if a thread cannot be started. */
MUST_USE enum err pools_new(int threads, struct pools **out, struct errmsg *why);
/* `origin` chooses the lane. Consecutive numbers are spread evenly. */
void pools_submit(struct pools *p, enum job_class class, unsigned origin, struct job *j);
/* Runs the jobs that are still queued and those that they submit, and ends the threads. */
void pools_free(struct pools *p);

#endif
