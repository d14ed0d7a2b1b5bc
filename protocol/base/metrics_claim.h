/* protocol/base/metrics_claim.h -- lets at most one job of a shared thread pool scrape at a time.
 * Further jobs would only wait for the registry's lock, and hold their threads meanwhile.
 *
 * Thread: any.
 */
#ifndef FLUXMQ_BASE_METRICS_CLAIM_H
#define FLUXMQ_BASE_METRICS_CLAIM_H

#include "protocol/base/metrics.h"

/* Returns false if the claim is held already. It never waits. */
MUST_USE bool metrics_claim(struct metrics *m);
void metrics_release_claim(struct metrics *m);

#endif
