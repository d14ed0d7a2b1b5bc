/* broker/commands/partition_choice.h -- which partitions a command acts on: those of the topic that
 * is its operand, narrowed by --partition, or with --all those of every topic. */
#ifndef FLUXMQ_BROKER_COMMANDS_PARTITION_CHOICE_H
#define FLUXMQ_BROKER_COMMANDS_PARTITION_CHOICE_H

#include "broker/cli/command.h"
#include "broker/client/partitions.h"

#define PARTITION_CHOICE_FLAG                                                                      \
    {                                                                                              \
        .name = "--partition", .value = "LIST",                                                    \
        .help = "these partitions of the topic, as in 0,2", .aliases = "-p", .repeats = true       \
    }

/* For a command that has --all. Fails with EXIT_USAGE unless it got either a topic or --all. */
MUST_USE bool partition_choice_check_scope(struct cli *cli);
/* Fills an empty list with the chosen partitions of the operand, which are at least one. */
MUST_USE bool partition_choice_read(struct cli *cli, struct partition_list *out);

#endif
