/* broker/handlers/cluster/load_admin.h -- a broker's load, for the commands that move replicas.
 *
 * If a DescribeCluster request has the tag OWN_TAG_LOAD, the response has it too, with a PeerLoad.
 * Like DescribeLogDirs, that needs Describe on the cluster. The tag is missing if the node is not
 * ready.
 */
#ifndef FLUXMQ_BROKER_LOAD_ADMIN_H
#define FLUXMQ_BROKER_LOAD_ADMIN_H

#include "broker/network/request.h"

void load_admin_and_send(struct request *r);

#endif
