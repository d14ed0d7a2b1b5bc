/* tests/sim/checkers/availability.h -- checks that a cluster stays up, and that it comes back.
 *
 *  AV1  Without a fault, no broker is fenced, the quorum holds no election, no replica leaves an
 *       ISR, and leadership moves only to the preferred replica. A slow disk is not a fault.
 *  AV2  If one node fails, the others fence it and accept writes again within a bound.
 *  AV3  If that node returns, it is unfenced and in all its ISRs again within a bound.
 *
 * This file checks AV1. tests/sim/outage.c checks AV2 and AV3, and has their bounds.
 */
#ifndef FLUXMQ_TESTS_SIM_AVAILABILITY_H
#define FLUXMQ_TESTS_SIM_AVAILABILITY_H

#include "tests/sim/run.h"

struct availability;

/* Checks AV1 on a fiber of the driver, whenever the last fault is ten seconds old. */
struct availability *availability_begin(struct run *r);
/* While this is on, AV1 is checked without that delay. The cluster must have recovered. */
void availability_expect_calm(struct availability *a, bool on);

/* Whether all other nodes know that the node is fenced. */
bool availability_is_fenced(const struct availability *a, int node);
/* Returns NULL if all nodes are unfenced, agree on the quorum's leader and see full ISRs. Otherwise
 * returns what is missing, which is valid until the next call. */
const char *availability_missing(struct availability *a);

#endif
