/* broker/commands/salvage_choice.h -- the salvage entries that a command line selects, from the
 * brokers or from the directories of --dir.
 */
#ifndef FLUXMQ_BROKER_COMMANDS_SALVAGE_CHOICE_H
#define FLUXMQ_BROKER_COMMANDS_SALVAGE_CHOICE_H

#include "broker/cli/command.h"
#include "broker/client/salvage_list.h"

struct salvage_choice {
    struct salvage_list list; /* sorted */
    size_t other_count;       /* entries that were not selected */
    json_t *unknown;          /* the brokers that did not list their entries */
    bool is_incomplete;       /* a broker or a directory could not be read, and has been named */
    struct env *env;          /* only with --dir */
};

/* Call salvage_choice_deinit() also after a failure. */
MUST_USE bool salvage_choice_init(struct salvage_choice *c, struct cli *cli);
void salvage_choice_deinit(struct salvage_choice *c);
/* Fails if an operand has selected no entry. */
MUST_USE bool salvage_choice_check_operands(const struct salvage_choice *c, struct cli *cli);
/* Whether an operand is the id of this entry. */
bool salvage_choice_is_named(const struct cli *cli, const struct salvage_item *item);

#endif
