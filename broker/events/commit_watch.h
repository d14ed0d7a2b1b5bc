/* broker/events/commit_watch.h -- records the events of committed commands, each once and with the
 * time at which it happened (EJ8). It also records the elections of the quorum.
 *
 * Thread: the meta thread.
 */
#ifndef FLUXMQ_BROKER_EVENTS_COMMIT_WATCH_H
#define FLUXMQ_BROKER_EVENTS_COMMIT_WATCH_H

#include "broker/context/node_context.h"
#include "broker/events/entry_clock.h"
#include "raft-meta/quorum/apply_watcher.h"

struct commit_watch {
    struct apply_watcher watcher; /* for raft_node_options */
    struct node *node;
    struct uuid incarnation;
    int64_t started_ms;
    bool is_registered; /* every later entry was committed while this process ran */
    bool has_missed;    /* entries whose events are not in the journal */
    bool has_history;   /* the journal was loaded, or has events of earlier entries */
    int32_t quorum_term;
    struct entry_clock clock;
    struct journal *undated; /* events in cluster time, while the clock is unsettled */
};

void commit_watch_init(struct commit_watch *w, struct node *n, const struct uuid *incarnation);
void commit_watch_tick(struct commit_watch *w, const struct quorum_view *quorum);
void commit_watch_end(struct commit_watch *w);

#endif
