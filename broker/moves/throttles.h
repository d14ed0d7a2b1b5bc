/* broker/moves/throttles.h -- the replication throttles (KIP-73) of a plan's moves.
 *
 * Every value that these commands write has a leading zero: the rate 052428800, or the replica
 * 03:4. It means the same to a broker, and it tells this run or any later one which values to
 * remove. So a command that was killed needs no state file. A value without the zero belongs to the
 * operator, and is never changed.
 *
 * Thread: one. Ownership: lives in `a->arena`.
 */
#ifndef FLUXMQ_BROKER_MOVES_THROTTLES_H
#define FLUXMQ_BROKER_MOVES_THROTTLES_H

#include "broker/cli/command.h"
#include "broker/planner/plan.h"
#include "broker/moves/survey.h"

enum { THROTTLE_LEADER, THROTTLE_FOLLOWER, THROTTLE_SIDES };

struct move_throttles {
    const struct survey *survey;
    int64_t rate;                           /* bytes per second; 0: moves are not throttled */
    struct str (*lists)[THROTTLE_SIDES];    /* by topic, as they were read */
    struct str (*own_rate)[THROTTLE_SIDES]; /* by node: its dynamic config, or null */
    bool has_leftovers;                     /* an earlier run has left some of its values */
};

/* Reads the throttles, and notes in the layout which rate will apply on each node. Without
 * --throttle, a lower rate that the operator has set for the whole cluster replaces `rate`. */
MUST_USE bool move_throttles_read(struct cli *cli, struct survey *s, int64_t rate,
                                  struct move_throttles *out);
/* Whether the operator has given this node, an index into the layout, a rate of its own. */
bool move_throttles_node_keeps(const struct move_throttles *t, int32_t node);
/* The rate that another run of these commands has set, or 0. */
int64_t move_throttles_earlier_rate(const struct move_throttles *t);
/* Whether an earlier run has throttled this running reassignment, and so has started it. */
bool move_throttles_cover(const struct move_throttles *t, const struct layout_partition *p);

/* Sets the rate on the running brokers. */
MUST_USE bool move_throttles_set_rates(struct admin *a, const struct move_throttles *t);
/* Adds the replicas of these steps to their topics' lists, or takes them off. The steps are in the
 * plan's order. */
MUST_USE bool move_throttles_list(struct admin *a, const struct move_throttles *t,
                                  const struct plan_step *const *steps, int32_t count, bool add);
/* Reads the cluster again, and removes all values of this run and of earlier ones. A broker that
 * is down keeps its rate, which has no effect without the lists. */
MUST_USE bool move_throttles_remove(struct cli *cli);

#endif
