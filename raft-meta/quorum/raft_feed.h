/* raft-meta/quorum/raft_feed.h -- lets a voter feed its observers from a thread of its own.
 *
 * Thread: the meta loop's.
 */
#ifndef FLUXMQ_RAFT_META_RAFT_FEED_H
#define FLUXMQ_RAFT_META_RAFT_FEED_H

#include "protocol/base/stream_layer.h"

struct raft_node;

/* Call it at most once. Without it, the observers' sockets stay on the meta loop. */
void raft_feed_use_thread(struct raft_node *n, stream_detach_fn *detach);

#endif
