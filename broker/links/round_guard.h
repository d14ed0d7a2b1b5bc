/* broker/links/round_guard.h -- the steps of a round that act on the leaders' comparisons (Y12,
 * Y13).
 *
 * Thread: the round's.
 */
#ifndef FLUXMQ_BROKER_LINKS_ROUND_GUARD_H
#define FLUXMQ_BROKER_LINKS_ROUND_GUARD_H

#include "broker/links/link_round.h"

/* A config of a diverged source must not delete the only copy of a record, now or after a failover.
 * So a stopped mirror keeps all its configs, and only a mirror that equals its source takes a
 * config that deletes more. The first step asks the leaders if that matters, and the second
 * decides. */
void round_guard_ask(struct link_round *r);
void round_guard_configs(struct link_round *r);

/* After round_ask_local_ends(): reports what the leaders could not compare. If a promotion waits
 * for their comparison, it brings the next round forward. */
void round_guard_report(struct link_round *r);

#endif
