/* broker/commands/link/link_copy_back.h -- `fluxmq link copy-back`: produces the records that were
 * written after a promotion into the link's source. See docs/reference/link-promotion.md.
 */
#ifndef FLUXMQ_BROKER_COMMANDS_LINK_COPY_BACK_H
#define FLUXMQ_BROKER_COMMANDS_LINK_COPY_BACK_H

#include "broker/cli/command.h"

extern const struct cli_flag link_copy_back_flags[];
int link_copy_back_run(struct cli *cli);

#endif
