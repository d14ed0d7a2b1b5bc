/* tests/sim/world/env_sim.h -- protocol/base/env.h under virtual time: one env for each process.
 *
 * Loops and pool threads are fibers. A turn runs the timers that are due, then messages and
 * streams in a seeded order, and costs a little virtual time; so does a job. Every call that
 * crosses env (locks, posts, randomness, the disk) is a point at which the seed may let others run
 * first. What the header promises of its callers is checked (Vn, README.md).
 */
#ifndef FLUXMQ_TESTS_SIM_ENV_SIM_H
#define FLUXMQ_TESTS_SIM_ENV_SIM_H

#include "protocol/base/env.h"
#include "tests/sim/world/net.h"
#include "tests/sim/world/sim.h"

struct disk;

struct env_sim_options {
    struct process *process;
    struct net *net;
    struct disk *disk;
    int pool_threads;       /* of each class */
    const int64_t *skew_ms; /* of the machine's wall clock; read at each call */
};

/* Its memory goes with the run. */
struct env *env_sim_new(const struct env_sim_options *o);
/* After all loops have been stopped, on a fiber of the process: returns when all jobs have run. */
void env_sim_drain(struct env *env);
/* Whether, at some time from `since_ns` on, consumers' cold reads had been running without a pause
 * for as long as a Fetch waits for them. */
bool env_sim_had_slow_reads(struct env *env, uint64_t since_ns);
/* The same for cold reads of any length. */
bool env_sim_had_reads(struct env *env, uint64_t since_ns);
/* Each turn of a worker waits for a core, up to 60 ms; the other threads go on. */
void env_sim_starve(struct env *env, bool on);

/* An erratic CPU clock for the calling worker, so that connections move often. Of every 24 seconds,
 * it shows a light load for 8. */
uint64_t env_sim_invent_cpu_ns(struct env *env);
/* The stream_detach_fn of protocol/base/stream_layer.h. */
struct stream *env_sim_stream_detach(struct stream *stream);

struct sim *env_sim_sim(struct env *env);
struct process *env_sim_process(struct env *env);
struct disk *env_sim_disk(struct env *env);

/* The loop on whose fiber the caller runs; NULL: on none. */
struct loop *env_sim_current_loop(struct env *env);
/* No fiber of the process holds a lock: others may look at what the locks guard. */
bool env_sim_is_quiet(struct env *env);
/* Whether each held lock belongs to a thread in env_sim_wait_for_disk(), or to a thread that waits
 * for the lock of such a thread. A checker may then take
 * the locks that workers take, but a log may be in the middle of a change. */
bool env_sim_has_short_locks_free(struct env *env);
void env_sim_wait_for_disk(struct env *env, uint64_t ns);
/* The calling thread waits for a slow disk. Its locks do not count for env_sim_is_quiet()
 * meanwhile, or the node would never be quiet. No lock that a checker takes may be held across a
 * sync. */
void env_sim_block(struct env *env, uint64_t ns);
/* Brackets a write that the kernel blocks. No loop may need one of its locks meanwhile (V3). */
void env_sim_set_write_blocked(struct env *env, bool is_blocked);
/* The caller runs as a fiber of this process (not in an event, not an oracle's). */
bool env_sim_is_inside(struct env *env);
/* On a worker, which never waits for the disk. */
bool env_sim_is_worker(struct env *env);
/* When the turn began (sim_now()) in which the caller, on a loop's fiber, runs. */
uint64_t env_sim_turn_began(struct env *env);

#endif
