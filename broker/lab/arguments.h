/* broker/lab/arguments.h -- reads the command line of `lab run` and `lab up`.
 *
 * Thread:    one.
 * Ownership: the options live in the command's arena, but the caller calls arguments_free().
 */
#ifndef FLUXMQ_BROKER_LAB_ARGUMENTS_H
#define FLUXMQ_BROKER_LAB_ARGUMENTS_H

#include "broker/cli/command.h"
#include "broker/lab/lab.h"

/* They fail with a message in `cli->admin->why`. The caller has set `is_run`. */
MUST_USE bool arguments_read(struct cli *cli, struct lab_options *o);
MUST_USE bool arguments_read_verdict(struct cli *cli, struct verdict_options *v);
MUST_USE bool arguments_read_settle(struct cli *cli, int64_t *ms);
/* The input from its start, for one lab. It borrows `v`. */
struct feed *arguments_new_feed(struct cli *cli, const struct verdict_options *v);
/* Call it also after a failure. */
void arguments_free(struct lab_options *o);
/* The directory of --report as an absolute path, or NULL. */
const char *arguments_report_dir(struct cli *cli);

#endif
