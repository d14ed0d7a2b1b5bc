/* broker/commands/acl_who_can.h -- `fluxmq acl who-can` and `fluxmq acl explain`. */
#ifndef FLUXMQ_BROKER_COMMANDS_ACL_WHO_CAN_H
#define FLUXMQ_BROKER_COMMANDS_ACL_WHO_CAN_H

#include "broker/cli/command.h"

int acls_run_who_can(struct cli *cli);
int acls_run_explain(struct cli *cli);

#endif
