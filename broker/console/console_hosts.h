/* broker/console/console_hosts.h -- the names and addresses from which the console may be used.
 *
 * Thread: any.
 */
#ifndef FLUXMQ_BROKER_CONSOLE_HOSTS_H
#define FLUXMQ_BROKER_CONSOLE_HOSTS_H

#include "broker/config/config.h"
#include "broker/security/authorizer.h"

/* Whether a Host header names this node. A page on another site can make its own name resolve to
 * this node's address (DNS rebinding), but the browser then still sends that name. */
bool console_host_is_allowed(const struct config *c, bool is_loopback, const char *header);

/* Brokers see the console's requests come from the node, and not from the browser. This returns
 * true if that could give the user a right which an ACL for certain hosts withholds from `browser`.
 * If `user` is null, it considers the ACLs of all users. */
bool console_evades_host_acl(const struct authorizer *a, const struct acl_table *cluster_acls,
                             struct str user, const char *browser);

#endif
