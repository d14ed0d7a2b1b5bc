/* raft-meta/quorum/apply_queue.h -- the committed entries that the image does not have yet.
 *
 * libraft and the feed hand entries over with node_apply(), and count them as applied. A short
 * entry is in the image when that call returns, unless the queue is held. A long one is applied on
 * the apply thread, and a run of short ones over several turns, so that the meta thread stays
 * responsive (Q55). Later entries wait here. Meanwhile the image is behind libraft, so barriers,
 * snapshots and the leader's next entry wait for it (Q56).
 *
 * Thread: the meta thread.
 */
#ifndef FLUXMQ_RAFT_META_APPLY_QUEUE_H
#define FLUXMQ_RAFT_META_APPLY_QUEUE_H

#include "protocol/base/env.h"

/* Above this, the node takes no more entries from its leader or its source. */
#define APPLY_QUEUE_BYTES_MAX ((size_t)16 << 20)

struct raft_node;

struct apply_queue {
    struct list entries;
    size_t bytes;
    bool is_on_thread; /* the first entry is */
    bool is_held;
    enum err error;   /* of the first entry, which then stays for ever */
    uint64_t turn_ns; /* the turn that `turn_work` counts */
    int64_t turn_work;
    struct message resume;
    bool is_resume_posted;
    _Atomic int64_t work_max; /* TURN_WORK_MAX, unless a test lowers it */
};

void apply_queue_init(struct raft_node *n);
/* Only when it is not busy. */
void apply_queue_deinit(struct raft_node *n);
/* Between these two calls, which belong to one turn, node_apply() only queues. So an observer can
 * apply the entries of a batch as runs (Q57). */
void apply_queue_hold(struct raft_node *n);
void apply_queue_release(struct raft_node *n);
/* Whether a job or a message will still come back to it. */
bool apply_queue_is_busy(const struct raft_node *n);
bool apply_queue_is_empty(const struct raft_node *n);
bool apply_queue_is_full(const struct raft_node *n);
/* The index of its first entry, which it must have. */
uint64_t apply_queue_first_index(const struct raft_node *n);
/* The index that the image will have when the queue is empty. */
uint64_t apply_queue_last_index(const struct raft_node *n);

#endif
