/* broker/commands/group_history.h -- `fluxmq group history` and `fluxmq group rewind`. */
#ifndef FLUXMQ_BROKER_COMMANDS_GROUP_HISTORY_H
#define FLUXMQ_BROKER_COMMANDS_GROUP_HISTORY_H

#include <jansson.h>

#include "broker/client/connection.h"

struct cli_group_request {
    const struct node_addresses *addresses;
    const struct client_security *security;
    struct str group;
    const char *to; /* the state to rewind to; NULL: show the history */
    bool yes;
    json_t **json; /* if not NULL, it gets a new value in place of the tables */
};

/* Prints its own errors, and returns the exit code. */
int cli_group_run(const struct cli_group_request *request);

#endif
