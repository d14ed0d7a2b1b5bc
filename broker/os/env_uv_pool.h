/* broker/os/env_uv_pool.h -- the threads that run the jobs of protocol/base/env.h.
 *
 * Invariants
 *  J1  A job waits only for jobs of its own class, because each class has its own threads.
 *  J2  In a class that serves clients, cheap jobs overtake expensive ones without starving them
 *      (fair_queue.h). In the other classes, jobs start in the order of their submission.
 *  J3  A class that serves clients has no thread until it has a job, and starts another thread only
 *      when all of its threads are busy.
 *
 * JOB_FLUSH has an elastic pool, with the invariants J4 to J6 (env_uv_elastic.h).
 *
 * Thread: any.
 */
#ifndef FLUXMQ_BROKER_ENV_UV_POOL_H
#define FLUXMQ_BROKER_ENV_UV_POOL_H

#include "protocol/base/env.h"

struct pools;

/* The most threads that a class has, if the pools were made with this number of `threads`. */
int pools_threads_max(enum job_class class, int threads);

/* Returns ERR_IO if a thread cannot be started. */
MUST_USE enum err pools_new(int threads, struct pools **out, struct errmsg *why);
void pools_submit(struct pools *p, enum job_class class, struct job *j);
/* Runs the jobs that are still queued, and ends the threads. */
void pools_free(struct pools *p);

#endif
