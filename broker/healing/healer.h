/* broker/healing/healer.h -- runs the rounds of healing while this node is the controller.
 *
 * A round asks the brokers for their loads, decides on a pool thread (round.h), sends the report to
 * the brokers, and proposes at most one command. The image has all running moves, so the next
 * controller needs nothing from this one.
 *
 * Thread: the meta thread.
 */
#ifndef FLUXMQ_BROKER_HEALING_HEALER_H
#define FLUXMQ_BROKER_HEALING_HEALER_H

#include "broker/context/node_context.h"

struct healer;

struct healer *healer_new(struct node *n);
void healer_free(struct healer *h);
/* Call it about once a second. */
void healer_tick(struct healer *h);
void healer_on_frame(struct healer *h, int32_t from, const struct peer_healing_frame *frame);
/* Posts `over` to the meta loop when its job has ended. A proposal ends when the quorum closes. */
void healer_end(struct healer *h, struct message *over);

#endif
