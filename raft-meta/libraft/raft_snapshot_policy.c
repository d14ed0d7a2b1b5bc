/* raft-meta/libraft/raft_snapshot_policy.c -- see raft_snapshot_policy.h. */
#include "raft-meta/libraft/raft_snapshot_policy.h"

#include "protocol/base/check.h"

#define MIB             (UINT64_C(1) << 20)
#define LEAST_BYTES     MIB
#define QUIET_BYTES     (MIB / 8) /* in the place of LEAST_BYTES, after QUIET_NS */
#define QUIET_NS        UINT64_C(60000000000)
#define SMALL_LOG_BYTES (16 * MIB)
#define ROUNDING_BYTES  (4 * MIB) /* segments are removed whole */
#define ENTRY_OVERHEAD  128       /* what libraft and malloc add to each entry in memory */

/* A log of four times a small snapshot costs little memory, and saves most of the writes. */
static uint64_t small_log_bytes(uint64_t snapshot_bytes, uint64_t least)
{
    return MIN(MAX(4 * snapshot_bytes, least), SMALL_LOG_BYTES);
}

uint64_t snapshot_policy_memory_bytes(const struct log_growth *g)
{
    return g->bytes + g->entries * ENTRY_OVERHEAD;
}

static uint64_t waiting_bytes(uint64_t snapshot_bytes)
{
    return snapshot_bytes / 4 * 3;
}

static uint64_t trailing_bytes(uint64_t snapshot_bytes, uint64_t least)
{
    return MAX(small_log_bytes(snapshot_bytes, least), snapshot_bytes / 16);
}

bool snapshot_policy_is_due(const struct log_growth *g)
{
    uint64_t least = g->age_ns >= QUIET_NS ? QUIET_BYTES : LEAST_BYTES;

    return g->bytes >= small_log_bytes(g->snapshot_bytes, least) &&
           snapshot_policy_memory_bytes(g) >= g->snapshot_bytes / 2;
}

bool snapshot_policy_may_wait(const struct log_growth *g)
{
    return snapshot_policy_memory_bytes(g) + g->overrun_bytes < waiting_bytes(g->snapshot_bytes);
}

/* libraft counts entries, so bytes are converted by the average since the last snapshot. */
unsigned snapshot_policy_trailing(const struct log_growth *g, bool has_other_voters)
{
    uint64_t least = MIN(g->bytes, LEAST_BYTES);
    uint64_t bytes = has_other_voters ? trailing_bytes(g->snapshot_bytes, least) : least;
    uint64_t each = g->bytes / MAX(g->entries, UINT64_C(1)) + 1;

    return (unsigned)MAX(bytes / each, UINT64_C(1));
}

uint64_t snapshot_policy_log_bytes_max(uint64_t snapshot_bytes)
{
    return MAX(small_log_bytes(snapshot_bytes, 0), waiting_bytes(snapshot_bytes)) +
           trailing_bytes(snapshot_bytes, 0) + ROUNDING_BYTES;
}
