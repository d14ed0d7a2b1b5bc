/* raft-meta/quorum/raft_shortage.h -- tells the node that its metadata log needs disk space.
 *
 * Thread: the meta thread.
 */
#ifndef FLUXMQ_RAFT_SHORTAGE_H
#define FLUXMQ_RAFT_SHORTAGE_H

#include <stdbool.h>

struct raft_node;

/* Whether the node has refused a command or an entry for lack of disk space since the last call. */
bool raft_shortage_take(struct raft_node *n);

#endif
