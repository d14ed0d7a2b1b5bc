/* broker/lab/reference_runs.h -- runs the application twice without faults, for --reference.
 *
 * Thread: the main thread.
 */
#ifndef FLUXMQ_BROKER_LAB_REFERENCE_RUNS_H
#define FLUXMQ_BROKER_LAB_REFERENCE_RUNS_H

#include "broker/lab/arguments.h"

/* Fills the reference of `o`, and returns 0 if both runs agree. Otherwise it returns an exit code,
 * with a report in `cli->result` or a failure in `cli->admin`. */
int reference_runs(struct cli *cli, const struct lab_options *o);

#endif
