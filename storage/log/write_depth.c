#include "storage/log/write_depth.h"

#include "protocol/base/check.h"

#define QUICK_NS        UINT64_C(20000000)
#define SLOW_NS         UINT64_C(100000000)
#define SAMPLES_PER_JOB 8
#define PAUSE_ROUNDS    16
/* After this many rounds, the time without added jobs is measured again. */
#define REMEASURE_ROUNDS 256

static void end_round(struct write_depth *d, int jobs_max)
{
    double ns_per_byte = (double)d->round_ns / (double)d->round_bytes;

    if (d->added_jobs == 0)
        d->least_ns_per_byte = ns_per_byte;
    if (++d->rounds % REMEASURE_ROUNDS == 0) {
        d->added_jobs = 0;
    } else if (d->round_ns / d->samples > QUICK_NS || ns_per_byte > 1.25 * d->least_ns_per_byte) {
        d->added_jobs = MAX(d->added_jobs - 1, 0);
        d->paused_rounds = PAUSE_ROUNDS;
    } else if (d->paused_rounds > 0) {
        d->paused_rounds--;
    } else if (write_depth_jobs(d) < MIN(jobs_max, WRITE_DEPTH_MAX)) {
        d->added_jobs++;
    }
}

void write_depth_on_written(struct write_depth *d, int jobs_max, uint64_t bytes, uint64_t took_ns)
{
    if (took_ns > SLOW_NS) { /* the rest of the round could take seconds */
        *d = (struct write_depth){.paused_rounds = PAUSE_ROUNDS};
        return;
    }
    d->round_ns += took_ns;
    d->round_bytes += bytes;
    if (++d->samples < SAMPLES_PER_JOB * (unsigned)write_depth_jobs(d))
        return;
    end_round(d, jobs_max);
    d->round_ns = d->round_bytes = d->samples = 0;
}
