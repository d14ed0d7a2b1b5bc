/* raft-meta/quorum/raft_metrics.h -- this node's part in the quorum, under the names of Kafka's
 * raft-metrics and raft-channel-metrics. A record is a Raft entry, and an offset is an index.
 *
 * Thread: the meta thread calls everything here and writes the atomics. The scraping thread reads
 * the atomics, and owns the ratios under the registry's lock.
 */
#ifndef FLUXMQ_RAFT_META_RAFT_METRICS_H
#define FLUXMQ_RAFT_META_RAFT_METRICS_H

#include "protocol/base/metrics.h"
#include "protocol/base/recent_ratio.h"

struct raft_node;

struct raft_metrics {
    _Atomic(const char *) state; /* NULL until the first update */
    _Atomic int32_t vote;        /* a node id, or -1 */
    _Atomic int64_t high_watermark, log_end_offset;
    struct counter appended, fetched; /* entries, as the leader and otherwise */
    struct counter commits, commit_us;
    struct counter requests, responses;
    uint64_t proposed_ns; /* when the entry in flight was given to libraft */
    uint64_t registered_ns;
    struct recent_ratio append_rate, fetch_rate, commit_latency;
};

void raft_metrics_register(struct raft_node *n, struct metrics *m);
/* Publishes the node's role and the ends of its log. */
void raft_metrics_update(struct raft_node *n);
/* The entry in flight was committed and applied. */
void raft_metrics_on_commit(struct raft_node *n);
/* `type` is that of a libraft message. */
void raft_metrics_on_sent(struct raft_node *n, unsigned type);
void raft_metrics_on_received(struct raft_node *n, unsigned type);

#endif
