/* broker/lab/pace.h -- measures how long the application takes to start, to write and to commit.
 * The schedule and the verdict wait by these times.
 *
 * Thread: one; no I/O.
 */
#ifndef FLUXMQ_BROKER_LAB_PACE_H
#define FLUXMQ_BROKER_LAB_PACE_H

#include "broker/lab/traffic.h"

/* If the first output or commit has not come this long after the first input, none is expected. */
#define PACE_FIRST_CYCLE_MS_MAX 65000

/* Zero it, and set the first field. */
struct pace {
    bool expects_output; /* in a topic */
    /* The longest times so far: from a start to the first poll, and from a fetch to the next output
     * and commit, with no fault in between. */
    int64_t start_ms, output_ms, commit_ms;
    bool is_known;          /* the application has been through one whole cycle */
    int64_t first_cycle_ms; /* unlike the longest one, it has no client's backoff in it */

    int64_t first_input_ms, fetched_ms, started_ms;
    int64_t unwritten_ms, uncommitted_ms; /* the oldest fetch that nothing has followed, or 0 */
};

/* Call it often. `started_ms` is the latest start of an instance that has not yet polled, or 0. */
void pace_observe(struct pace *pace, const struct traffic_progress *p, int64_t started_ms,
                  int64_t disturbed_ms, int64_t now_ms);
/* The time in which the application takes a record through all its stages. */
int64_t pace_cycle_ms(const struct pace *pace);
/* How long the lab waits for a request that such an application is due to send. */
int64_t pace_patience_ms(const struct pace *pace);

#endif
