/* storage/log/log_space.h -- one space budget for each file system that holds log directories.
 *
 * Every byte of a segment is claimed here before it is allocated. A claim has two parts: the bytes
 * that a waiting append needs, and preallocation for later appends. docs/operate/disks.md explains
 * the rules to operators.
 *
 * Invariants
 *  SP1  A claim is granted only if the reserve stays free after it and after all claims in
 *       progress. SP4 is the one exception.
 *  SP2  Preallocation is granted only while the sum over all logs of the file system stays within
 *       log_space_preallocation_max().
 *  SP3  Before an append is refused for lack of space, all logs of the file system release their
 *       preallocation and the claim is tried again.
 *  SP4  The cleaner may borrow from the reserve for the copy of a segment, which then replaces that
 *       segment. It leaves what the node needs for its own files. The quorum's reserve file counts
 *       towards that, because the quorum deletes it when it lacks space.
 *  SP5  A segment of a compacted log grows no larger than what the cleaner may borrow, so that it
 * can be cleaned on a full disk. That limit is never less than 1/64 of the file system.
 *  SP9  Before an append is refused or a salvage entry is deleted for space, the tiered logs delete
 *       the segments that the bucket has (storage/dir/log_dir_tier.h).
 *
 * log_account.h says which write may take the space of which files. log_quota.h adds the rules for
 * limits that the file system does not show.
 *
 * Thread: pool threads. The budget has no lock, so that a slow statvfs delays only its caller.
 */
#ifndef FLUXMQ_STORAGE_LOG_SPACE_H
#define FLUXMQ_STORAGE_LOG_SPACE_H

#include "protocol/base/env.h"

/* A full directory takes appends again when this much is free above the reserve. It is more than a
 * batch of the default maximum size, so that the state does not change every second. */
#define LOG_SPACE_RESUME_BYTES (UINT64_C(2) << 20)

struct log;
struct log_dir;

struct space_budget {
    _Atomic(struct log_dir *) first_dir; /* the others follow through log_dir.next_in_budget */
    _Atomic bool holds_metadata;         /* metadata.log.dir is on this file system */
    _Atomic uint64_t claimed_bytes;      /* granted, and perhaps not yet allocated */
    _Atomic uint64_t preallocated_bytes; /* the sum of log.preallocated_bytes */
    _Atomic int preallocating_logs;      /* logs that have a part in that sum */
    _Atomic int reclaims;                /* in progress; no preallocation is granted meanwhile */
    _Atomic bool refused;                /* an append was refused since the last tick */
    _Atomic uint64_t warn_after_ns;      /* limits the warnings about batches that do not fit */
    _Atomic uint64_t compacted_segment_bytes; /* the limit of SP5; 0: it is not known */
    _Atomic uint64_t tiered_segment_bytes;    /* a log's share for TS14; 0: it is not known */
    /* From the last reading, and without the reserve. The first is 0 if there has been none. */
    _Atomic uint64_t capacity_bytes, usable_bytes;
    _Atomic uint64_t deficit_bytes;       /* what other files have taken of the reserve */
    _Atomic uint64_t cleaner_wants_bytes; /* since the last tick; 0: it has not lacked space */
};

static inline uint64_t log_space_compacted_segment_bytes(const struct space_budget *b)
{
    uint64_t bytes = atomic_load_explicit(&b->compacted_segment_bytes, memory_order_relaxed);

    return bytes > 0 ? bytes : UINT64_MAX;
}

struct space_claim {
    struct space_budget *budget; /* or NULL if nothing is claimed */
    uint64_t end;                /* the file may be allocated up to here */
    uint64_t claimed_bytes;      /* this claim's part of space_budget.claimed_bytes */
};

/* The bound of SP2, given how many bytes records may still take, preallocated ones included. */
static inline uint64_t log_space_preallocation_max(uint64_t usable_bytes)
{
    return MAX(MIN(usable_bytes / 8, UINT64_C(1) << 30), usable_bytes / 64);
}

/* The step of a log that appends `second_bytes` in a second. It is longer than that if many logs
 * preallocate, because each step costs several system calls, but then it is at most `bytes_max` and
 * half of the log's share. */
uint64_t log_space_step_bytes(const struct space_budget *b, uint64_t second_bytes,
                              uint64_t bytes_max);

/* Before the directory's logs are opened. The first finds its file system, and waits for its disk.
 * The second gives it the budget of that file system, and runs for one directory at a time. */
void log_space_prepare(struct log_dir *d);
void log_space_join(struct log_dir *d, int dir_count, const struct log_dir *metadata);

/* Claims the space to extend a file of the log from `allocated_end` to at least `needed_end`, and
 * to at most `wanted_end`. Returns ERR_NO_SPACE if `needed_end` would break SP1. After a success
 * the caller allocates and then calls log_space_end_claim(). Under `structure`, unless it wants no
 * preallocation. */
MUST_USE enum err log_space_claim(struct log *l, uint64_t allocated_end, uint64_t needed_end,
                                  uint64_t wanted_end, struct space_claim *out, struct errmsg *why);
/* The same for the appends to a segment. A copy of a replica may have to leave a margin (DM4). */
MUST_USE enum err log_space_claim_for_appends(struct log *l, uint64_t allocated_end,
                                              uint64_t needed_end, uint64_t wanted_end,
                                              struct space_claim *out, struct errmsg *why);
/* The same for a file that the cleaner writes (SP4). */
MUST_USE enum err log_space_claim_for_cleaner(struct log *l, uint64_t allocated_end,
                                              uint64_t needed_end, struct space_claim *out,
                                              struct errmsg *why);
/* The same for a segment that a move copies to the directory `d`. */
MUST_USE enum err log_space_claim_for_move(struct log_dir *d, uint64_t allocated_end,
                                           uint64_t needed_end, struct space_claim *out,
                                           struct errmsg *why);
void log_space_end_claim(const struct space_claim *c);
/* The free bytes that the cleaner may use on the log's file system. */
uint64_t log_space_cleaner_room_bytes(const struct log *l);
/* Whether less than a quarter of the file system is left for records, and how many bytes. */
bool log_space_is_low(const struct log_dir *d, uint64_t *usable_bytes);
/* How many bytes must be freed so that the directory takes appends, or does not become full. */
uint64_t log_space_shortfall_bytes(const struct log_dir *d);
/* The same, so that `bytes` are left above the reserve. */
uint64_t log_space_shortfall_for(const struct log_dir *d, uint64_t bytes);
/* How many bytes must be freed so that `count` margins are left for records. A margin is 1/16 of
 * the file system, and at most 1 GiB. */
uint64_t log_space_margin_shortfall_bytes(const struct log_dir *d, uint64_t count);
/* The log now has at most `bytes` of preallocation. Under `structure`. */
void log_space_lower_preallocation(struct log *l, uint64_t bytes);

/* SP3: calls release() for each log that has preallocation on the file system of `l`, and then
 * retry() for `l`, each under that log's `structure`. The caller holds no lock. */
void log_space_reclaim(struct log *l, void (*release)(struct log *l), void (*retry)(struct log *l));
/* An append of `bytes` was refused. The directory becomes full, unless smaller batches of clients
 * still fit. */
void log_space_refuse(struct log *l, uint64_t bytes);

/* Once a second: whether space is low, and has shrunk by a quarter since this last returned true.
 */
bool log_space_is_dwindling(struct log_dir *d);
/* Once a second: decides whether the directory is full. Returns true if its logs must release
 * their preallocation. */
bool log_space_tick(struct log_dir *d, bool client_waits);

#endif
