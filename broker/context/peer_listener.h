/* broker/context/peer_listener.h -- the listeners on which a leader accepts a follower.
 *
 * A follower connects to the leader's listener that has the name of its own inter-broker listener.
 * While a rolling restart changes inter.broker.listener.name, that is not the leader's inter-broker
 * listener. So a broker registers its inter-broker listener as its first endpoint, and a leader
 * accepts it there too. The follower's token is needed on both.
 */
#ifndef FLUXMQ_BROKER_PEER_LISTENER_H
#define FLUXMQ_BROKER_PEER_LISTENER_H

#include "broker/config/config.h"

/* `follower` is NULL if it is not registered. */
static inline bool peer_listener_admits(const struct listener_config *l,
                                        const struct broker_image *follower)
{
    return l->inter_broker || (follower != NULL && follower->endpoint_count > 0 &&
                               follower->endpoints[0].listener.len > 0 &&
                               str_eq_lit(follower->endpoints[0].listener, l->name));
}

#endif
