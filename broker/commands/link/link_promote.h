/* broker/commands/link/link_promote.h -- `fluxmq link promote` and `fluxmq link failover`.
 *
 * Each sends one change and then only watches. The cluster does the rest, also if the command ends
 * early. A second run waits for the mirrors that are on their way.
 */
#ifndef FLUXMQ_BROKER_COMMANDS_LINK_PROMOTE_H
#define FLUXMQ_BROKER_COMMANDS_LINK_PROMOTE_H

#include "broker/cli/command.h"

extern const struct cli_flag link_promote_flags[];

int link_promote_run(struct cli *cli);
int link_promote_run_failover(struct cli *cli);

#endif
