/* broker/client/share_consumer.h -- takes records from a share group, and hands them to a sink.
 *
 * SC1  A record is accepted only when CN2 would allow its commit. The others are released.
 * SC2  If an acceptance is not confirmed, the consumer warns at once, goes on, and fails at
 *      its end.
 * SC3  While the sink waits for its reader, the member sends heartbeats, accepts what is written,
 *      and renews the other locks.
 * SC4  It asks for no more records than it may still write, because a release uses up a delivery.
 *
 * Thread: one. It blocks.
 */
#ifndef FLUXMQ_BROKER_CLIENT_SHARE_CONSUMER_H
#define FLUXMQ_BROKER_CLIENT_SHARE_CONSUMER_H

#include "broker/client/consumer.h"

/* Runs until a limit is reached, or until interrupt_is_pending(). The group's settings decide the
 * start and the isolation level, so these options are not used. */
MUST_USE bool share_consumer_run(struct admin *a, const struct consumer_options *o);

#endif
