/* broker/commands/link/link_reverse.h -- `fluxmq link reverse`. The nodes make all checks
 * (broker/links/link_reverse.h). The command repeats their call, and saves what they will truncate.
 */
#ifndef FLUXMQ_BROKER_COMMANDS_LINK_REVERSE_H
#define FLUXMQ_BROKER_COMMANDS_LINK_REVERSE_H

#include "broker/cli/command.h"

extern const struct cli_flag link_reverse_flags[];
int link_reverse_run(struct cli *cli);

#endif
