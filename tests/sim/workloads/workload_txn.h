/* tests/sim/workloads/workload_txn.h -- the clients of transactions, and the checks at the end of a
 * run that has them. oracle_txn.h has the rules. */
#ifndef FLUXMQ_TESTS_SIM_WORKLOAD_TXN_H
#define FLUXMQ_TESTS_SIM_WORKLOAD_TXN_H

#include "tests/sim/workloads/client.h"

#define TXN_TIMEOUT_MAX_MS 8000 /* the longest transaction.timeout.ms of any producer */

/* Creates the compacted topic, if the plan has a cleaner. */
void txn_begin(struct client *c);
/* Sometimes that topic, and otherwise `topic`. */
int txn_topic_or(struct client *c, int topic);

void workload_transactions(struct client *c);
/* Follows the partitions that transactions write to with read_committed, on any replica. */
void workload_committed_reader(struct client *c);

/* TX5: the producers have finished. Waits until no transaction is open. */
void txn_await_all_ended(struct client *c);
/* Replays every replica that transactions wrote to, and fetches every offset of every group. */
void txn_read_everything(struct client *c);

#endif
