/* broker/events/derive.h -- the events of one committed command.
 *
 * The events depend only on the command and its delta, so all nodes derive the same ones (EJ1). The
 * work is in proportion to the partitions of the topics that have changed.
 *
 * Thread: any; no state and no I/O.
 */
#ifndef FLUXMQ_BROKER_EVENTS_DERIVE_H
#define FLUXMQ_BROKER_EVENTS_DERIVE_H

#include "broker/events/event.h"
#include "raft-meta/quorum/apply_watcher.h"

/* One command gives at most this many events of a kind, and a summary of the rest. */
#define DERIVE_EVENTS_MAX 500
/* If the partitions of more topics than this change in one way, only a sample has own events. */
#define DERIVE_MASS_TOPICS   100
#define DERIVE_SAMPLE_TOPICS 10

/* The event has no time yet. For a summary, `names` lists as many of its subjects as fit into a
 * log line. Both are borrowed during the call. */
typedef void derive_sink(void *ctx, const struct event *e, struct str names);

void derive_events(const struct applied_command *c, derive_sink *sink, void *ctx);

#endif
