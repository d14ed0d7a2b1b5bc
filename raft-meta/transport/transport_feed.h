/* raft-meta/transport/transport_feed.h -- what only the observers' feed needs of the transport.
 *
 * Thread: the meta loop's.
 */
#ifndef FLUXMQ_RAFT_META_TRANSPORT_FEED_H
#define FLUXMQ_RAFT_META_TRANSPORT_FEED_H

#include "protocol/base/iobuf.h"

struct relays;
struct transport;

/* As transport_answer_bulk(), for a frame that is encoded already. It is moved out of `frame`. */
void transport_answer_frame(struct transport *t, int32_t node_id, struct ioqueue *frame);
/* Moves the socket of the connection that the node has dialed to the thread of `relays`, or back.
 * Nothing else changes for the connection. */
void transport_relay(struct transport *t, int32_t node_id, struct relays *relays, bool away);
/* The shortest round trip of the dialed connection; UINT64_MAX if none has been measured. */
uint64_t transport_shortest_round_trip_ns(const struct transport *t, int32_t node_id);

#endif
