/* broker/events/derived_events.h -- keeps the events of a command, so that one thread can derive
 * them and another can record them.
 *
 * Thread: any; no state and no I/O.
 */
#ifndef FLUXMQ_BROKER_EVENTS_DERIVED_EVENTS_H
#define FLUXMQ_BROKER_EVENTS_DERIVED_EVENTS_H

#include "broker/events/derive.h"

/* For apply_watcher.prepare. Returns NULL if the command has no events. */
void *derived_events_new(const struct applied_command *c);
/* Gives the sink what derive_events() would give it. `c->prepared` is from derived_events_new(). */
void derived_events_deliver(const struct applied_command *c, derive_sink *sink, void *ctx);

#endif
