/* broker/client/spread.h -- waits until every broker acts on what this client has changed.
 *
 * A node responds to a change as soon as it has applied the change itself. The other nodes follow a
 * moment later. Until then, a paused mirror still copies there, and a revoked right still holds.
 *
 * Thread: one. Calls block.
 */
#ifndef FLUXMQ_BROKER_CLIENT_SPREAD_H
#define FLUXMQ_BROKER_CLIENT_SPREAD_H

#include "broker/client/admin.h"

/* Call it when a command has ended with `exit_code`. It never fails, and keeps the last failure.
 * After a success, it warns of the live brokers that have not confirmed the change. Apache Kafka
 * and fluxmq 0.4.0 cannot confirm, and give no warning. */
void spread_await(struct admin *a, int exit_code);

#endif
