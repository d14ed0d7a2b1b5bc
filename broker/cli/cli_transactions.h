/* broker/cli/cli_transactions.h -- asks a node for the open transactions that it coordinates. */
#ifndef FLUXMQ_BROKER_CLI_TRANSACTIONS_H
#define FLUXMQ_BROKER_CLI_TRANSACTIONS_H

#include "broker/cli/cli_client.h"
#include "broker/cli/cluster_status.h"

/* Adds those that hold readers back to `s->transactions`, which stays sorted and which the caller
 * frees. A node that has no transactions, or does not respond, adds none. */
void cli_transactions_ask(struct cli_client *c, struct arena *a, struct cluster_status *s);

#endif
