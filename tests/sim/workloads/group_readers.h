/* tests/sim/workloads/group_readers.h -- consumer groups that read records and commit their
 * positions, for the check of skips.h.
 *
 * They read the topics EVENTS, ORDERS and RISKY of site 0, from level 20 on. Each group has one
 * consumer at a time. A consumer with leader epochs validates its position as Java's does
 * (KIP-320). A position without an epoch cannot be validated, so after a loss it is read again from
 * the committed offset, as if the operator had restarted the consumer.
 *
 * Thread: the simulator's fibers. Nothing here is freed, because a run has a process of its own.
 */
#ifndef FLUXMQ_TESTS_SIM_GROUP_READERS_H
#define FLUXMQ_TESTS_SIM_GROUP_READERS_H

#include "tests/sim/links/sites.h"

#define GROUP_READERS_RUN "groups: readers" /* is counted once in each such run */

struct group_readers;

/* Starts the consumers, and a fiber that checks one partition after the other. */
struct group_readers *group_readers_begin(struct sites *w);
/* Call this when the writers have ended. Every group must reach the end of the partition, which is
 * then checked. It does nothing if the groups do not read the topic. */
void group_readers_drain(struct group_readers *g, const struct site_topic *t, int32_t partition);
/* Waits until the consumers have ended, with no transaction open. */
void group_readers_end(struct group_readers *g);

#endif
