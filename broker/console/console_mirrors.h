/* broker/console/console_mirrors.h -- the console's routes for cluster links and their mirrors.
 *
 * They send only the calls `describe` and `mirrors` (CS2).
 *
 * Thread: the one that has the call (console.h).
 */
#ifndef FLUXMQ_BROKER_CONSOLE_MIRRORS_H
#define FLUXMQ_BROKER_CONSOLE_MIRRORS_H

#include "broker/console/console_call.h"

/* Asks every live broker. Without the argument "link", it responds with the summaries of all links.
 * With "topic" as well, the link has only that mirror, with its partitions. */
console_action console_mirrors_describe;
/* Responds with the link and the state of each read-only mirror, or of the one that "topic" names.
 */
console_action console_mirrors_marks;

#endif
