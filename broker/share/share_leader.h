/* broker/share/share_leader.h -- the share partitions whose partitions this node leads.
 *
 * This is what the node calls. Requests use share_seat.h. Nothing is allocated or scheduled until
 * a member opens a seat or the image has a share partition.
 *
 * Thread: the meta thread, unless a function says otherwise.
 */
#ifndef FLUXMQ_BROKER_SHARE_LEADER_H
#define FLUXMQ_BROKER_SHARE_LEADER_H

#include "broker/network/worker.h"

extern const struct worker_service share_leader_service;

/* Once a second. */
void share_leader_tick(struct node *n, const struct image *i);
/* Partitions may have changed their leaders. */
void share_leader_on_topics_changed(struct node *n);
/* Before the node closes its connections, which must not use up the deliveries under way. */
void share_leader_on_stop(struct node *n);
/* After group_metrics_register(). */
void share_leader_register_metrics(struct node *n);
/* After all loops have ended. It also frees the seats that are still open. */
void share_leader_free(struct node *n);

#endif
