/* storage/log/write_depth.h -- chooses how many write-backs a log directory runs at once.
 *
 * Two pieces in flight cannot fill a disk that is fast but has some latency, such as a network
 * volume. So while logs wait, one more job is added after each round of pieces. It stays only if a
 * byte then takes at most a quarter longer than with two jobs. On a disk that is busy already, a
 * third job makes it take half as long again. A disk whose pieces take over 20 ms gets no more
 * jobs, because a sync may wait behind all of them.
 *
 * A core: it reads no clock. A zeroed struct begins with WRITE_DEPTH_MIN jobs.
 */
#ifndef FLUXMQ_STORAGE_WRITE_DEPTH_H
#define FLUXMQ_STORAGE_WRITE_DEPTH_H

#include <stdint.h>

#define WRITE_DEPTH_MIN 2
#define WRITE_DEPTH_MAX 8

struct write_depth {
    int added_jobs;
    unsigned samples, rounds;
    unsigned paused_rounds; /* no job is added for so many more rounds */
    uint64_t round_ns, round_bytes;
    double least_ns_per_byte; /* of the last round without added jobs */
};

static inline int write_depth_jobs(const struct write_depth *d)
{
    return WRITE_DEPTH_MIN + d->added_jobs;
}

/* A piece of `bytes` has taken this long, and other logs wait for a job. */
void write_depth_on_written(struct write_depth *d, int jobs_max, uint64_t bytes, uint64_t took_ns);

#endif
