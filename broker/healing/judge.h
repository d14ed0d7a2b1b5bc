/* broker/healing/judge.h -- decides from the history which brokers are gone, which replicas are
 * lost, which brokers are on probation or avoided, and whether healing waits (HL3, HL4, HL8 to
 * HL11).
 *
 * A new replica is judged like any other. If it is lost, the round gives up its move.
 *
 * Pure.
 */
#ifndef FLUXMQ_BROKER_HEALING_JUDGE_H
#define FLUXMQ_BROKER_HEALING_JUDGE_H

#include "broker/healing/survey.h"

/* Writes the results into the survey and its layout. `m` must have this round's history. */
void judge_survey(struct healing_round *r, struct healing_survey *s, struct healing_memory *m);

#endif
