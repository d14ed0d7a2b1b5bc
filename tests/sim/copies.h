/* tests/sim/copies.h -- copies of the nodes' disks that are started beside the running cluster.
 *
 * A copy is taken at one instant, as a snapshot of the volume would be. It runs on a machine of
 * its own, with the original's node id, cluster id, directory ids and secret.
 *
 * Q33: a copy that is configured with its own addresses never contacts the original, and a copy
 * that is configured with the original's voters never takes the place of a connected node.
 */
#ifndef FLUXMQ_TESTS_SIM_COPIES_H
#define FLUXMQ_TESTS_SIM_COPIES_H

#include "tests/sim/run.h"

/* Starts a fiber that restores some or all nodes on new addresses, crashes and restarts them for a
 * while, and has removed them by `until`. */
void copies_begin(struct run *r, uint64_t until);
/* Returns machine `number` with a copy of the original's disk. Its file has each other voter N at
 * machine `others_first` + N. */
struct machine *copies_copy(const struct machine *original, int number, int others_first);
/* Starts a twin of one node and waits until it has given up. The cluster must be whole. */
void copies_try_twin(struct run *r);

#endif
