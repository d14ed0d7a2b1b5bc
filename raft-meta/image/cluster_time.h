/* raft-meta/image/cluster_time.h -- the clock by which the state machine measures ages.
 *
 * Cluster time starts at the wall clock of the node that forms the cluster. From then on it
 * advances with the monotonic clock of the Raft leader, which writes it into every command. No
 * wall clock is read again, so a wrong one can neither expire offsets early nor stop expiry [H40].
 *
 * Invariants:
 *   - Between any two commands, cluster time advances by no more than the time that really passed.
 *   - While the quorum has a leader, cluster time advances, whether or not there are commands.
 *
 * Time during which every node is down is not counted. Cluster time is therefore not wall time:
 * only compare it with other cluster times, such as commit_ms and state_ms in the image.
 *
 * Thread: the meta thread writes; any thread may call cluster_time_now_ms() and
 * cluster_time_age_ms().
 */
#ifndef FLUXMQ_RAFT_META_CLUSTER_TIME_H
#define FLUXMQ_RAFT_META_CLUSTER_TIME_H

#include <stdatomic.h>
#include <stdbool.h>
#include <stdint.h>

/* A restart of all nodes loses at most this much of the time that they had been running. */
#define CLUSTER_TIME_RECORD_INTERVAL_MS 60000
#define CLUSTER_TIME_LATE_MS            500 /* see cluster_time_lead() */

struct cluster_time {
    _Atomic int64_t offset_ms; /* cluster time minus this process's monotonic time */
    int64_t record_due_ms;     /* see cluster_time_needs_record() */
};

/* A command with this time was applied, and this node did not write it as the present leader. Call
 * it before the image is published, so that a reader of the image never has an older clock. */
void cluster_time_follow(struct cluster_time *t, int64_t command_ms, uint64_t now_ns);

/* The leader has applied a command with this time. If the command took long to commit, it sets the
 * followers' clocks back by that much, so a record of the time becomes due at once. */
void cluster_time_lead(struct cluster_time *t, int64_t command_ms, uint64_t now_ns);

/* The time that the leader writes into its next command. `last_ms` is the time of the last applied
 * command, or 0 if there was none. The wall clock `unix_ms` is used only in that case. */
int64_t cluster_time_stamp(struct cluster_time *t, int64_t last_ms, uint64_t now_ns,
                           int64_t unix_ms);

/* True, once per interval, if the leader has written no command for a whole interval. The leader
 * then writes an empty command, so that the time that has passed survives a restart. */
bool cluster_time_needs_record(struct cluster_time *t, uint64_t now_ns);

/* On a follower this is behind the leader's clock by the time that the last command took to arrive.
 */
int64_t cluster_time_now_ms(const struct cluster_time *t, uint64_t now_ns);
/* How long ago the cluster time `then_ms` was. Never negative. */
int64_t cluster_time_age_ms(const struct cluster_time *t, int64_t then_ms, uint64_t now_ns);

#endif
