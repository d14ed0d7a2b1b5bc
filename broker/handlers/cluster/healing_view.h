/* broker/handlers/cluster/healing_view.h -- the controller's last report on healing.
 *
 * If a DescribeCluster request has OWN_TAG_HEALING and this broker has a report, the response has a
 * PeerHealing under that tag. It lists only the moves of topics that the principal may describe.
 */
#ifndef FLUXMQ_BROKER_HEALING_VIEW_H
#define FLUXMQ_BROKER_HEALING_VIEW_H

#include "broker/network/request.h"

/* Returns false if the request's arena is used up. */
MUST_USE bool healing_view_add(struct request *r);

#endif
