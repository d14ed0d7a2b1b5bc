/* raft-meta/libraft/raft_snapshot_policy.h -- when a voter takes a snapshot, and how much of the
 * log it keeps.
 *
 * A snapshot writes the whole image, and libraft keeps every entry since the last one in memory. So
 * the distance between snapshots trades disk writes against memory and the time of a start.
 *
 * Q35: A snapshot is due when the log has grown by half the size of the last snapshot, or later if
 * that snapshot is small. So snapshots add about two written bytes to each byte of the log,
 * whatever the size of the image. While a follower is catching up, the snapshot waits until the log
 * has grown by three quarters of the size, because it would remove entries that the follower needs.
 * The log also grows while the snapshot is written, so the wait ends earlier by as much as the log
 * grew during the last one.
 *
 * This is a core: it does no I/O.
 */
#ifndef FLUXMQ_RAFT_META_RAFT_SNAPSHOT_POLICY_H
#define FLUXMQ_RAFT_META_RAFT_SNAPSHOT_POLICY_H

#include <stdbool.h>
#include <stdint.h>

/* The log since the last snapshot. */
struct log_growth {
    uint64_t snapshot_bytes; /* of the last snapshot; 0 if there is none */
    uint64_t bytes, entries;
    uint64_t age_ns;
    uint64_t overrun_bytes; /* the memory that the log had when the last snapshot was complete */
};

uint64_t snapshot_policy_memory_bytes(const struct log_growth *g);
bool snapshot_policy_is_due(const struct log_growth *g);
/* Whether a snapshot that is due may still wait for a follower. */
bool snapshot_policy_may_wait(const struct log_growth *g);
/* How many entries before a new snapshot stay in the log, for peers that lag [H24]. At least 1. */
unsigned snapshot_policy_trailing(const struct log_growth *g, bool has_other_voters);
/* The most disk space that the log takes when a snapshot begins. */
uint64_t snapshot_policy_log_bytes_max(uint64_t snapshot_bytes);

#endif
