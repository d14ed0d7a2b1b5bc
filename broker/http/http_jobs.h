/* broker/http/http_jobs.h -- threads for the work that would keep the HTTP thread from a probe.
 *
 * A thread starts only when a job finds none that is free. The callers bound the number of jobs.
 *
 * Thread: the HTTP thread, or another one while that does not run.
 */
#ifndef FLUXMQ_BROKER_HTTP_JOBS_H
#define FLUXMQ_BROKER_HTTP_JOBS_H

#include "protocol/base/list.h"

#define HTTP_JOB_THREADS_MAX 4

struct event_base;
struct http_jobs;

struct http_job {
    struct list_node node;
    void (*run)(struct http_job *j); /* on a thread of the pool */
    /* On the HTTP thread, exactly once. If the pool stops or cannot start, run() was not called. */
    void (*done)(struct http_job *j);
};

struct http_jobs_options {
    const char *thread_name;
    int threads_max;
    int niceness; /* added to that of the process */
};

struct http_jobs *http_jobs_new(struct event_base *base, struct http_jobs_options options);
/* Waits for the jobs that run, and calls done() of all jobs. Those must add no job. */
void http_jobs_free(struct http_jobs *pool);
/* If there is no thread and none can be started, it calls done() at once. */
void http_jobs_add(struct http_jobs *pool, struct http_job *j);

/* For a job that a thread outside the pool runs. Returns false if no descriptor is free. Otherwise
 * that thread must call http_jobs_finish() once, and return from it before http_jobs_free(). */
MUST_USE bool http_jobs_expect(struct http_jobs *pool);
/* Has the HTTP thread call done(). Any thread may call it. */
void http_jobs_finish(struct http_jobs *pool, struct http_job *j);

#endif
