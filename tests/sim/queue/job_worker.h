/* tests/sim/queue/job_worker.h -- a share consumer whose jobs take time.
 *
 * As the Java client does, it sends heartbeats in the background. It runs all jobs of a response
 * before it accepts them, also if their locks have expired.
 */
#ifndef FLUXMQ_TESTS_SIM_JOB_WORKER_H
#define FLUXMQ_TESTS_SIM_JOB_WORKER_H

#include "tests/sim/queue/queue.h"

#define JOBS_GROUP "jobs"
#define JOBS       LATE /* their topic */
#define JOBS_TOPIC "q.jobs"
#define JOBS_MAX   256 /* in one partition */

/* What all workers share. */
struct jobs {
    struct queue *queue;
    struct site_topic *topic;
    uint64_t job_ns;
    bool is_over;
    int64_t failing_from, failing_end;       /* these offsets of partition 0 are released */
    int runs[SITE_PARTITIONS_MAX][JOBS_MAX]; /* by offset */
    bool is_accepted[SITE_PARTITIONS_MAX][JOBS_MAX];
};

struct job_worker {
    struct jobs *jobs;
    char id[16];
    struct site_client *heartbeats, *fetches;
    int32_t epoch;
    int32_t session_epochs[NODES_MAX + 1];
    unsigned assigned; /* a bit for each partition */
    bool hangs;        /* it only sends heartbeats */
    bool is_busy;      /* with a fetch or with its jobs */
};

/* The worker hangs at first. */
struct job_worker *job_worker_begin(struct jobs *jobs, int number);

#endif
