/* broker/commands/topic_records.h -- `fluxmq topic delete-records`. */
#ifndef FLUXMQ_BROKER_COMMANDS_TOPIC_RECORDS_H
#define FLUXMQ_BROKER_COMMANDS_TOPIC_RECORDS_H

#include "broker/cli/command.h"

int topic_run_delete_records(struct cli *cli);

#endif
