/* tests/sim/streams/streams_oracle.h -- what must be true of a streams group at any time.
 *
 *  ST1  no active task has two owners, and a former owner cannot commit for it
 *  ST2  no process holds a task twice, as an active task and a standby or as two standbys
 *  ST3  an endpoint epoch stands for one endpoint map; streams_audit.c checks the rest of ST3
 *
 * As for GR1, a member counts only while its *lease* lasts, which is as long as neither its session
 * nor its rebalance timeout can have expired.
 */
#ifndef FLUXMQ_TESTS_SIM_STREAMS_ORACLE_H
#define FLUXMQ_TESTS_SIM_STREAMS_ORACLE_H

#include "tests/sim/streams/streams.h"

/* A member has this until its first map. It may get it again when it joins. */
#define NO_ENDPOINT_EPOCH (-1)

/* `may_expire`: until the group has an offset, it may be forgotten whenever it is empty. */
struct streams_oracle *streams_oracle_new(struct streams *s, bool may_expire);

/* A response has brought the member this assignment. */
void streams_oracle_assigned(struct streams_oracle *o, const struct member_view *m,
                             struct tasks assigned);
/* The member has started tasks, or has a new lease. */
void streams_oracle_holds(struct streams_oracle *o, const struct member_view *m);
/* Whether another member has the active task by now. Then a commit of `m` must be refused. */
bool streams_oracle_is_superseded(const struct streams_oracle *o, const struct member_view *m,
                                  uint32_t task);
/* An OffsetCommit was acknowledged. */
void streams_oracle_committed(struct streams_oracle *o);
/* After a heartbeat that was sent at `sent_ns`, the member takes its map for that of this epoch. */
void streams_oracle_map(struct streams_oracle *o, const struct member_view *m,
                        int32_t endpoint_epoch, uint64_t sent_ns);

/* Returns an endpoint at which the maps differ, or -1. */
int endpoint_map_difference(const struct endpoint_map *a, const struct endpoint_map *b);

#endif
