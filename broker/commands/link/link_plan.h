/* broker/commands/link/link_plan.h -- what `link promote` or `link failover` would do, and what
 * this cluster lacks.
 *
 * Y21: `link promote` exits with 0 only if a round that began after the command has found nothing
 * missing. The command makes a plan before the promotion, and another one after it.
 */
#ifndef FLUXMQ_BROKER_COMMANDS_LINK_PLAN_H
#define FLUXMQ_BROKER_COMMANDS_LINK_PLAN_H

#include "broker/cli/command.h"
#include "broker/client/link_fresh.h"

struct link_plan {
    struct cli *cli;
    bool is_failover;
    int64_t timeout_ms;
    struct peer_link_call describe; /* of the link and the topics that the operands name */

    /* link_plan_make() fills the rest. */
    struct link_fresh fresh;
    const struct peer_link_result_peer_link *whole;
    struct peer_link_result_peer_link link; /* with only the mirrors that are not promoted yet */
};

/* Y16: a failover brings back a topic that the source has deleted only if it is named. */
static inline bool link_plan_leaves(const struct link_plan *p,
                                    const struct peer_link_result_peer_mirror *m)
{
    return p->is_failover && p->describe.topics.n == 0 && m->state == MIRROR_STOPPED &&
           mirror_reason_is_deletion(m->reason);
}

static inline bool link_plan_is_sealed(const struct peer_link_result_peer_mirror *m)
{
    return m->state == MIRROR_SEALING || m->state == MIRROR_ABORTING;
}

/* Whether a round has reached the source since the plan was begun. */
static inline bool link_plan_has_source(const struct link_plan *p)
{
    return p->fresh.is_fresh && p->whole->is_source_reachable;
}

/* ---- link_plan.c ---- */

MUST_USE bool link_plan_make(struct link_plan *p);
/* Fails if the state of the link or of a mirror rules the command out. */
MUST_USE bool link_plan_check(const struct link_plan *p);
/* New rows {kind, name, text} for what a promotion of the plan's mirrors would leave missing. The
 * keys of `confirmed` are the topics whose promotion this command has watched. */
json_t *link_plan_missing(const struct link_plan *p, const json_t *confirmed);

/* ---- link_plan_print.c ---- */

/* Prints the plan, and makes it the command's result. */
void link_plan_print(const struct link_plan *p);
/* Updates the findings in the result, and prints them if one is new. */
void link_plan_print_findings(const struct link_plan *p,
                              const struct peer_link_result_peer_link *now);
/* Prints the rows of link_plan_missing(), and the ways forward. */
void link_plan_print_missing(const struct link_plan *p, const json_t *missing);
/* Adds what a failover loses to a mirror's row. `sealed` has the cuts, or is NULL. */
void link_plan_add_losses(const struct link_plan *p,
                          const struct peer_link_result_peer_mirror *planned,
                          const struct peer_link_result_peer_mirror *sealed, json_t *row);

#endif
