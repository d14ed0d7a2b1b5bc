/* broker/replicas/load_report.h -- measures this broker's disks and replicas for the planner.
 *
 * A job samples the logs every few seconds, so Produce and Fetch do no work for it. A rate is an
 * average over about a minute. Each sample is weighed by its duration, so further samples for
 * reports do not change a rate.
 *
 * Thread: meta, except for load_report_build().
 */
#ifndef FLUXMQ_BROKER_REPLICAS_LOAD_REPORT_H
#define FLUXMQ_BROKER_REPLICAS_LOAD_REPORT_H

#include "broker/context/node_context.h"
#include "protocol/wire/api.h"

struct load_report *load_report_new(struct node *n);
void load_report_tick(struct load_report *r);
/* Call it after the last tick. It runs `ended` when no sample is being taken. */
void load_report_end(struct load_report *r, struct message *ended);
void load_report_free(struct load_report *r);

/* [pool] It visits every replica, but never waits for a disk: the space is that of the last
 * reading. It must return before the node closes its logs.
 * Returns false if the arena is used up, or the node is not ready. */
MUST_USE bool load_report_build(struct node *n, struct arena *a, struct peer_load *out);

#endif
