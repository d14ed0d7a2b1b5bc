/* broker/handlers/cluster/link_admin.h -- changes and describes cluster links for the commands and
 * the console.
 *
 * A DescribeCluster request has a PeerLinkCall in the tag OWN_TAG_LINK, and the response has a
 * PeerLinkResult in the same tag (protocol/schema/peer/link.msg). Any node takes any call.
 *
 * - A change needs Alter on the cluster, and is written to the audit log.
 * - If a link has or gets a source config, `create`, `alter` and `reverse` need that right
 *   explicitly, because they choose what the brokers read with a login that the client lacks.
 * - `list` and `describe` need Describe on the cluster. They show only the topics and groups that
 *   the principal may describe. Only `describe` has partitions and the results of the rounds.
 * - `mirrors` needs no right on the cluster. It shows only the states of the mirrors that the
 *   principal may describe, and the names of their links.
 * - `inspect` needs Read on each topic, or ClusterAction (broker/links/link_reverse.h).
 *
 * Thread: the request's worker. A description is built on the pool.
 */
#ifndef FLUXMQ_BROKER_HANDLERS_LINK_ADMIN_H
#define FLUXMQ_BROKER_HANDLERS_LINK_ADMIN_H

#include "broker/network/request.h"

/* Adds the tag to the response, and sends that without its list of brokers. */
void link_admin_and_send(struct request *r);

#endif
