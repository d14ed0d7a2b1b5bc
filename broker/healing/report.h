/* broker/healing/report.h -- fills a round's report.
 *
 * Pure.
 */
#ifndef FLUXMQ_BROKER_HEALING_REPORT_H
#define FLUXMQ_BROKER_HEALING_REPORT_H

#include "broker/healing/survey.h"
#include "broker/planner/plan.h"

void healing_report_begin(struct healing_round *r);
/* Adds the survey's moves and their throttles. Call it before the planned moves are added. */
void healing_report_running(struct healing_round *r, const struct healing_survey *s);
void healing_report_planned(struct healing_round *r, const struct healing_survey *s,
                            const struct healing_move *m);
/* Says what keeps healing from doing more. */
void healing_report_obstacles(struct healing_round *r, const struct healing_survey *s,
                              const struct plan *plan);
/* Counts the replicas and the brokers that need a move, and get none. */
void healing_report_unrepaired(struct healing_round *r, const struct healing_survey *s,
                               const struct plan *plan);

#endif
