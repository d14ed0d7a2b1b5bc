/* tests/sim/drills.h -- one outage at a time, with a calm before and after each.
 *
 * Overlapping faults excuse almost any delay, so they cannot show that a cluster stays up. The
 * drills run before those faults, with distant nodes and steady offset commits. With
 * EXTRA_SLOW_DISKS, all disks are slow meanwhile. checkers/availability.h has the rules.
 */
#ifndef FLUXMQ_TESTS_SIM_DRILLS_H
#define FLUXMQ_TESTS_SIM_DRILLS_H

#include "tests/sim/run.h"

/* Gives a plan with slow disks the timers and segment sizes that such disks can keep up with. */
void drills_adapt_plan(struct plan *p);
bool drills_have_slow_disks(const struct plan *p);
/* Slow disks have either slow syncs or little bandwidth. Slow syncs need the real unit of
 * write-back: the small one forces a sync after each 128 KiB, which makes a follower slower than
 * the clients. Little bandwidth needs the small unit, because a real piece would take many seconds.
 */
bool drills_have_slow_syncs(const struct plan *p);
/* The segment.ms of a compacted topic that would have `wanted` on fast disks. */
const char *drills_segment_ms(const struct plan *p, const char *wanted);
/* Call this before the first connection is made. */
void drills_prepare_network(struct run *r);
/* Runs on the driver, while clients work that do not move leaders or change the voters. */
void drills_run(struct run *r);
/* AV6. It must come before all other faults, after which the voters may rest (silence_watch.h). */
void drills_run_silences(struct run *r);

#endif
