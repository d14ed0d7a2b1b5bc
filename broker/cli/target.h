/* broker/cli/target.h -- which cluster a command acts on, and how it connects.
 *
 * The sources are a profile, --command-config, -X and --bootstrap, and each overrides those before
 * it. If the command line names a cluster, a profile counts only if --profile names it. So saved
 * credentials are never sent to another cluster unasked.
 */
#ifndef FLUXMQ_BROKER_CLI_TARGET_H
#define FLUXMQ_BROKER_CLI_TARGET_H

#include "broker/cli/command.h"
#include "broker/client/settings.h"

/* Adds what the three flags say. Placeholders stay as they are written. */
MUST_USE bool target_read_flags(struct cli *cli, struct client_settings *s);
/* Sets the addresses and the security of `cli->admin`, and `cli->profile`. It connects to no node.
 */
MUST_USE bool target_choose(struct cli *cli);
/* Says which cluster a plan is for. */
void target_print(const struct cli *cli);

#endif
