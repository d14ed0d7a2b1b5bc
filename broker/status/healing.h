/* broker/status/healing.h -- what `fluxmq status` says about healing. None of it is a fault,
 * because the partitions and disks that need healing are reported anyway.
 */
#ifndef FLUXMQ_BROKER_STATUS_HEALING_H
#define FLUXMQ_BROKER_STATUS_HEALING_H

#include <jansson.h>

#include "broker/status/findings.h"

/* `report` may be NULL. At most `limit` moves are listed. */
void status_healing_print(const struct peer_healing *report, int limit, struct text *t);
/* A new object, or JSON's null. */
json_t *status_healing_json(const struct peer_healing *report, int limit);

#endif
