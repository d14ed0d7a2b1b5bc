/* broker/commands/link/link_check.h -- `fluxmq link check`: what a link would not carry over.
 *
 * It only reads. If a question gets no answer, that is a finding too, so a clean report never rests
 * on something that was not examined. docs/reference/link-reports.md lists the checks.
 *
 * Thread: one. Calls block.
 */
#ifndef FLUXMQ_BROKER_COMMANDS_LINK_CHECK_H
#define FLUXMQ_BROKER_COMMANDS_LINK_CHECK_H

#include "broker/cli/command.h"

extern const struct cli_flag link_check_flags[];
int link_check_run(struct cli *cli);
/* The cluster's level of fluxmq.version. It is 0 for Kafka, and -1 after a failure. */
int link_check_level(struct admin *a);

#endif
