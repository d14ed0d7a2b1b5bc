/* broker/handlers/cluster/metadata_hold.h -- a Metadata response waits for an election that is
 * about to happen.
 *
 * A client asks for Metadata as soon as it loses its connection to a leader. If the response still
 * names that leader, librdkafka asks again only at its next one-second timer. So when this node has
 * just lost its own connection to a leader that the response would name, the response waits.
 *
 * The wait ends when the leader is fenced, when it responds again, or LOST_LINK_NS after the loss.
 * No request waits longer than LOST_LINK_NS. No request waits unless a connection was lost.
 */
#ifndef FLUXMQ_BROKER_HANDLERS_METADATA_HOLD_H
#define FLUXMQ_BROKER_HANDLERS_METADATA_HOLD_H

#include "broker/network/request.h"

/* Calls send(r) for a Metadata request: inside this call, or on the worker after the wait.
 * `all_topics`: the request names no topics and means all of them. It uses r->handler_state. */
void metadata_hold(struct request *r, bool all_topics, void (*send)(struct request *r));

#endif
