/* broker/os/env_uv_elastic.h -- threads for many jobs that wait for the disk at the same time.
 *
 * The pool has no queue. A job either gets a thread at once or is refused.
 *
 * Invariants
 *  J4  A thread is started only if none is idle, and ends when it has been idle for `idle_ns`. The
 *      thread that became idle last is used first, so a light load lets the others end.
 *  J5  If the system refuses a thread, the pool gives up half of its threads and does not grow for
 *      `idle_ns`, because the rest of the process needs threads too.
 *  J6  No thread has a lower priority than the main thread.
 *
 * Thread: any.
 */
#ifndef FLUXMQ_BROKER_ENV_UV_ELASTIC_H
#define FLUXMQ_BROKER_ENV_UV_ELASTIC_H

#include "protocol/base/env.h"

struct elastic_pool;

/* `name` is that of the threads, and must outlive the pool. */
struct elastic_pool *elastic_pool_new(const char *name, int threads_max, uint64_t idle_ns);
/* Returns false if there is no thread for the job. The job must have no `report_to`. */
MUST_USE bool elastic_pool_run(struct elastic_pool *p, struct job *j);
/* Refuses further jobs, and waits until the threads have ended. */
void elastic_pool_stop(struct elastic_pool *p);
/* The pool must have been stopped. */
void elastic_pool_free(struct elastic_pool *p);

#endif
