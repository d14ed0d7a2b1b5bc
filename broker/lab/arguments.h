/* broker/lab/arguments.h -- reads the command line of `lab run` and `lab up`.
 *
 * Thread:    one.
 * Ownership: the options live in the command's arena, but the caller frees `feed`.
 */
#ifndef FLUXMQ_BROKER_LAB_ARGUMENTS_H
#define FLUXMQ_BROKER_LAB_ARGUMENTS_H

#include "broker/cli/command.h"
#include "broker/lab/lab.h"

/* Both fail with a message in `cli->admin->why`. The caller has set `is_run`. */
MUST_USE bool arguments_read(struct cli *cli, struct lab_options *o);
MUST_USE bool arguments_read_verdict(struct cli *cli, struct verdict_options *v);
/* The directory of --report as an absolute path, or NULL. */
const char *arguments_report_dir(struct cli *cli);

#endif
