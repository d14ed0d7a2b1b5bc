/* raft-meta/quorum/stalled_log.h -- what a voter does while its Raft log waits for the disk [H9].
 *
 * libraft applies an entry only after this voter has stored it. Without these rules, a voter whose
 * disk hangs or is full would never learn that it is fenced, and would go on leading its
 * partitions.
 *
 * Thread: the meta loop's.
 */
#ifndef FLUXMQ_RAFT_META_STALLED_LOG_H
#define FLUXMQ_RAFT_META_STALLED_LOG_H

#include <stdbool.h>
#include <stdint.h>

struct raft_node;

/* Whether something has taken the reserve of the metadata directory. */
bool stalled_log_lacks_space(const struct raft_node *n);
/* Whether this voter should take committed entries from another voter, as an observer does. */
bool stalled_log_needs_feed(const struct raft_node *n);
/* Whether this voter's stalled log lacks committed entries, so that its observers should leave. */
bool stalled_log_is_behind(const struct raft_node *n);
/* The applied index for the heartbeat. A voter that has no space for entries cannot help to commit,
 * so it reports the index of its own log, and is fenced if that lags. */
uint64_t stalled_log_reported_index(const struct raft_node *n);
/* For how long the log has been waiting if its disk counts as hung, and otherwise 0. The heartbeat
 * reports this, because the feed keeps the node from being fenced for lag. */
uint64_t stalled_log_hung_ns(const struct raft_node *n);

#endif
