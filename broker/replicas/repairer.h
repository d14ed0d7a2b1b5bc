/* broker/replicas/repairer.h -- repairs this node's damaged replicas from the other replicas.
 *
 * docs/internals/repair.md has the steps and the invariants. The damaged replicas take turns, one
 * job or question at a time. Without one, there is neither a timer nor a connection.
 *
 * Thread: it runs on a worker's loop, and any thread may call these functions. Those that do not
 * create or end it accept NULL.
 */
#ifndef FLUXMQ_BROKER_REPAIRER_H
#define FLUXMQ_BROKER_REPAIRER_H

#include "protocol/base/env.h"

struct node;
struct repairer;

struct repairer *repairer_new(struct node *n, struct loop *loop);
/* Posts `m` when its job has ended. Call it before the logs close. */
void repairer_end(struct repairer *r, struct loop *loop, struct message *m);
void repairer_free(struct repairer *r);

/* A replica has been reported as offline. */
void repairer_wake(struct repairer *r);
/* Whether the image may still list a repaired replica as offline. If that stays so, a later call
 * returns true again. */
bool repairer_take_news(struct repairer *r);

#endif
