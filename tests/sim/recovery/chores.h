/* tests/sim/recovery/chores.h -- what the operator asks of the running cluster. */
#ifndef FLUXMQ_TESTS_SIM_CHORES_H
#define FLUXMQ_TESTS_SIM_CHORES_H

#include "tests/sim/recovery/rescue.h"

/* Creates the first topics, and takes the first backup. */
void chores_set_up(struct rescue *r);
/* Takes backups, and changes what they hold. Any of that may fail. */
void chores_do_some(struct rescue *r, int count);
/* Deletes the topic AGAIN of the settled cluster, if it exists, and creates it. */
void chores_recreate_topic(struct rescue *r);
/* Asks the node for a backup, as `fluxmq metadata backup` does. Node 0 is any node. */
bool chores_back_up(struct rescue *r, int node, bool allow_stale);
/* Asks once for an unclean election in each partition that has no leader. */
void chores_elect_uncleanly(struct rescue *r);
/* Takes the last steps of a recovery. All voters must return, and all replicas must get in sync. */
void chores_settle(struct rescue *r);
/* Fails the mirror over, and lets the second cluster truncate what it has accepted since. */
void chores_reverse_link(struct rescue *r);

#endif
