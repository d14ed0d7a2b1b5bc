/* tests/sim/faults.h -- what is done to the machine, its disk, its clock and its network.
 *
 * Two fibers of the run's driver, so that faults of the machine and of the world around it overlap:
 * one stops, kills and starts the node and breaks its disk, the other pauses it, moves its clock
 * and cuts its network. Each draws from the kinds that the plan has, and tells the oracle what it
 * destroyed.
 */
#ifndef FLUXMQ_TESTS_SIM_FAULTS_H
#define FLUXMQ_TESTS_SIM_FAULTS_H

#include "tests/sim/run.h"

struct faults;

struct faults *faults_new(struct run *r);
/* Starts both fibers; they end by themselves at `until`. */
void faults_begin(struct faults *f, uint64_t until);
bool faults_are_over(const struct faults *f);
/* For a client that knows the moment: the workers of a node are short of cores, until it says no
 * more. */
void faults_starve(struct faults *f, int node, bool on);
/* A fault that the caller makes itself begins or ends. */
void faults_disturb(struct faults *f, bool begins);
/* The same for a fault that may delay clients, but must not fence a node or move a leader. */
void faults_disturb_clients(struct faults *f, bool begins);
/* All writes there fail. The caller takes that back, and restarts the node. */
void faults_break_second_directory(struct faults *f, int node);
/* The same for the syncs of the files that match. */
void faults_fail_syncs(struct faults *f, int node, const char *pattern);
/* Returns 0 if no node that can be looked at knows one. */
int faults_quorum_leader(const struct faults *f);
/* Whether a power failure, or a full, failing or lost disk, may have taken data since then. */
bool faults_may_have_lost(const struct faults *f, int node, uint64_t since_ns);
/* Takes everything back; starts anew who is down or has an error of its disk. */
void faults_heal(struct faults *f);

/* After that: a node goes down and stays so, until it is brought back and ready. */
void faults_take_down(struct faults *f, int node);
void faults_take_down_by(struct faults *f, int node,
                         enum fault_kind kind); /* KILL, STOP or POWER */
/* Unlike FAULT_STOP, this stop is never interrupted. */
void faults_take_down_cleanly(struct faults *f, int node);
void faults_bring_back(struct faults *f, int node);
/* The same while another node is still down, so it does not wait until all are ready. */
void faults_bring_back_alone(struct faults *f, int node);

/* After healing, with all replicas in sync: an empty machine replaces the node, and gets ready. */
void faults_replace(struct faults *f, int node);

/* Starts the nodes for the first time, and waits until they are ready. */
void faults_start(struct faults *f);
/* A clean stop of all; waits for it. */
void faults_stop(struct faults *f);

#endif
