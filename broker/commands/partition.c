/* broker/commands/partition.c -- the tables of `fluxmq partition`. */
#include "broker/commands/commands.h"
#include "broker/commands/partition_choice.h"
#include "broker/commands/partition_elect.h"
#include "broker/commands/partition_move.h"
#include "broker/moves/report.h"

static const struct cli_flag elect_flags[] = {
    PARTITION_CHOICE_FLAG,
    {.name = "--all", .help = "the partitions of every topic", .aliases = "--all-topic-partitions"},
    {.name = "--unclean", .help = "elect a replica that may lack acknowledged records"},
    {.name = "--election-type",
     .value = "TYPE",
     .help = "as for kafka-leader-election.sh",
     .choices = "preferred unclean"},
    {0},
};

static const struct cli_flag move_flags[] = {
    PARTITION_CHOICE_FLAG,
    {.name = "--replicas",
     .value = "LIST",
     .help = "the new brokers, with the preferred leader first, as in 2,3,4",
     .aliases = "--to"},
    MOVE_FLAGS,
    {0},
};

static const struct cli_flag cancel_flags[] = {
    PARTITION_CHOICE_FLAG,
    {.name = "--all", .help = "the moves of every topic"},
    {0},
};

static const struct cli_action actions[] = {
    {.name = "elect",
     .operands = "[TOPIC]",
     .operands_max = 1,
     .operand_flag = "--topic",
     .summary = "elect preferred leaders, or leaders of offline partitions",
     .description =
         "Makes the first replica of each partition its leader, if that replica is in sync. A "
         "partition that needs no election is left alone.\n\n"
         "With --unclean, it gives each partition that has no leader a replica that is running, "
         "even if that replica lacks acknowledged records. Those records are then lost.",
     .examples = "fluxmq partition elect --all --yes\n"
                 "fluxmq partition elect orders --partition 0 --unclean --dry-run\n",
     .flags = elect_flags,
     .confirms = true,
     .run = partition_run_elect},
    {.name = "move",
     .aliases = "reassign",
     .operands = "TOPIC",
     .operands_min = 1,
     .operands_max = 1,
     .operand_flag = "--topic",
     .summary = "move partitions to the given brokers",
     .description =
         "Copies the partitions to their new brokers under a throttle, and shows the progress. An "
         "old replica is dropped only when the new ones are in sync.\n\n"
         "It prints its plan first. Ctrl-C cancels the running moves and removes the throttles.",
     .examples = "fluxmq partition move orders --partition 0 --replicas 2,3,4 --yes\n",
     .flags = move_flags,
     .confirms = true,
     .run = partition_run_move},
    {.name = "moves",
     .aliases = "list-moves",
     .operands = "[TOPIC]",
     .operands_max = 1,
     .operand_flag = "--topic",
     .summary = "list the running moves",
     .description = "Lists the running reassignments, whichever tool has started them, and how "
                    "much the slowest new replica of each has copied.",
     .examples = "fluxmq partition moves\n",
     .run = partition_run_moves},
    {.name = "cancel",
     .operands = "[TOPIC]",
     .operands_max = 1,
     .operand_flag = "--topic",
     .summary = "cancel running moves",
     .description = "Returns moving partitions to their earlier replicas. It also removes the "
                    "throttles that fluxmq commands have set, unless another move needs them.",
     .examples = "fluxmq partition cancel orders --partition 0 --yes\n"
                 "fluxmq partition cancel --all --yes\n",
     .flags = cancel_flags,
     .confirms = true,
     .run = partition_run_cancel},
    {0},
};

const struct cli_command partition_command = {
    .name = "partition", .summary = "elect leaders, and move partitions", .actions = actions};
