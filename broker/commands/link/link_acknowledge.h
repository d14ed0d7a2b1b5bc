/* broker/commands/link/link_acknowledge.h -- `fluxmq link acknowledge`, which accepts reported
 * losses.
 */
#ifndef FLUXMQ_BROKER_COMMANDS_LINK_ACKNOWLEDGE_H
#define FLUXMQ_BROKER_COMMANDS_LINK_ACKNOWLEDGE_H

#include "broker/cli/command.h"

int link_acknowledge_run(struct cli *cli);

#endif
