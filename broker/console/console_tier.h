/* broker/console/console_tier.h -- the console's route for a topic's tiered storage.
 *
 * It sends only the call `status` (CS2), which does not use the store.
 *
 * Thread: the one that has the call (console.h).
 */
#ifndef FLUXMQ_BROKER_CONSOLE_TIER_H
#define FLUXMQ_BROKER_CONSOLE_TIER_H

#include "broker/console/console_call.h"

/* Responds with the partitions of the argument "topic". There are none if it is not tiered. */
console_action console_tier_partitions;

#endif
