/* broker/commands/link/link_promote_cancel.h -- `fluxmq link promote --cancel`.
 *
 * It abandons a promotion as its deadline would, so it needs neither the source nor the link's
 * coordinator. It reports what the image shows afterwards, because the promotion may win the race.
 */
#ifndef FLUXMQ_BROKER_COMMANDS_LINK_PROMOTE_CANCEL_H
#define FLUXMQ_BROKER_COMMANDS_LINK_PROMOTE_CANCEL_H

#include "broker/cli/command.h"

int link_promote_cancel_run(struct cli *cli);

#endif
