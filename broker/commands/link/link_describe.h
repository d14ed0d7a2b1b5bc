/* broker/commands/link/link_describe.h -- `fluxmq link list` and `fluxmq link describe`, and what
 * the other link commands print of a link.
 */
#ifndef FLUXMQ_BROKER_COMMANDS_LINK_DESCRIBE_H
#define FLUXMQ_BROKER_COMMANDS_LINK_DESCRIBE_H

#include "broker/cli/command.h"
#include "broker/client/link_findings.h"
#include "broker/client/links.h"

int link_describe_run_list(struct cli *cli);
int link_describe_run(struct cli *cli);

/* A call for the link and the topics that the operands name. It fails with EXIT_USAGE if the link's
 * name is empty. */
MUST_USE bool link_describe_call(struct cli *cli, const char *action, struct peer_link_call *out);
/* Prints the coordinator's lists that are not empty. `kinds` has their names, separated by spaces,
 * or is NULL for all. */
void link_describe_print_notes(const struct cli *cli, const struct peer_link_result_peer_link *l,
                               const char *kinds);
/* Prints every finding of the kinds that have the flag. */
void link_describe_print_all_notes(const struct cli *cli,
                                   const struct peer_link_result_peer_link *l,
                                   enum link_finding_flag flag);
/* Prints what an operator must know before a promotion or a failover. */
void link_describe_print_plan_notes(const struct cli *cli,
                                    const struct peer_link_result_peer_link *l);
/* A copy of the JSON of a link, a mirror or a partition, whose lag may be ">=12". */
json_t *link_describe_table_row(json_t *object);
/* Prints advice if the source's send buffer limits the link's speed. */
void link_describe_print_advice(const struct cli *cli, const struct peer_link_result_peer_link *l);
void link_describe_warn_of_silence(const struct cli *cli, const struct links_view *view);

/* The failure of another cluster's client, with these flags in its hints instead of --bootstrap and
 * --command-config. */
const char *link_describe_failure(struct admin *other, const char *address_flag,
                                  const char *file_flag);

#endif
