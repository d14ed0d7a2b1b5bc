/* broker/share/share_client.h -- a worker's calls to the stores of share partitions, and to the
 * leaders of their partitions.
 *
 * The client finds the store, creates __share_group_state if it is missing, and sends the calls of
 * one loop iteration together. All calls are idempotent. So if a store fails, moves or is loading,
 * the client repeats the call by itself, until share.coordinator.write.timeout.ms has passed.
 *
 * A share partition may have only one load or write outstanding on a node.
 *
 * Thread: the worker's. A worker has no client before its first call.
 */
#ifndef FLUXMQ_BROKER_SHARE_CLIENT_H
#define FLUXMQ_BROKER_SHARE_CLIENT_H

#include "broker/share/share_state.h"
#include "protocol/base/err.h"

struct arena;
struct worker;

/* These numbers travel between nodes. */
enum share_call_kind {
    /* Returns the state, and fences all earlier writes, also those of this node (SH2). */
    SHARE_CALL_LOAD = 0,
    /* Replaces the state. It succeeds when the state is replicated (SH1). */
    SHARE_CALL_WRITE = 1,
    /* Returns the replicated state, and changes nothing. Any node may call it. */
    SHARE_CALL_READ = 2,
    /* Returns the share_progress from the leader of the user's partition. If the partition has no
     * leader, it fails at once with ERR_LEADER_NOT_AVAILABLE. */
    SHARE_CALL_PROGRESS = 3,
    /* Returns the backlog from the same leader (share_survey.h). If the share partition does not
     * exist, the leader creates it first. It needs SHARE_SURVEY_LEVEL. */
    SHARE_CALL_SURVEY = 4,
};

/* These numbers travel between nodes. */
enum share_backlog {
    SHARE_BACKLOG_NONE = 0,
    SHARE_BACKLOG_RECENT = 1,  /* the members have only just worked one off */
    SHARE_BACKLOG_WAITING = 2, /* records have waited for a member without a break */
};

/* What the leader of a partition knows about a share partition. */
struct share_progress {
    int32_t leader_epoch;
    int64_t log_start_offset;
    int64_t log_end_offset; /* the high watermark or the last stable offset, as the group reads */
    /* SH6: where the call's leader_epoch ends in the log, or -1 if it is negative, unknown or the
     * current one. share_leader_progress() need not set it. */
    int64_t epoch_end_offset;
    /* If it is false, the rest is not set. Then use SHARE_CALL_READ and share_state_lag(). */
    bool is_loaded;
    int64_t start_offset, lag;
    int64_t acquired_count, archiving_count; /* records */
    struct str oldest_holder; /* the member id that holds the oldest lock; empty if none is held */
    int64_t oldest_held_offset, oldest_held_ms;
    int16_t oldest_delivery_count;
    int64_t oldest_unfinished_ms; /* the age of the oldest unfinished record, or -1 */
};

/* It is valid only during done(), with everything that it points to. */
struct share_result {
    /* ERR_FENCED_STATE_EPOCH: the share partition was reset or deleted.
     * ERR_FENCED_LEADER_EPOCH: the partition has a later leader epoch.
     * ERR_COORDINATOR_NOT_AVAILABLE: the time is over, or the worker is closing.
     * After any error, a write may have been stored or not. */
    enum err err;
    /* For a load or a read. NULL means that no state is stored: resume at the base offset (SH4). */
    const struct share_state *state;
    const struct share_progress *progress;
    enum share_backlog backlog; /* for a survey */
};

struct share_call {
    enum share_call_kind kind;
    struct share_state_key key;
    uint64_t state_epoch;
    int32_t leader_epoch;            /* the writer's; for the progress, see epoch_end_offset */
    const struct share_state *state; /* for a write; it must be valid */
    /* It runs exactly once, on the same worker, and never inside share_client_send(). It may send
     * further calls, but it must not repeat a call while the worker is closing. */
    void (*done)(void *ctx, const struct share_result *result);
    void *ctx;
};

/* Copies the call with its key and state. It takes no lock, so the caller may hold one. */
void share_client_send(struct worker *w, const struct share_call *call);

/* The steps of struct worker_service. */
void share_client_close(struct worker *w);
bool share_client_is_quiet(const struct worker *w);
void share_client_free(struct worker *w);

/* Serves SHARE_CALL_PROGRESS on any worker of the partition's leader, without waiting. The shell of
 * the share partitions defines it. `out` is zeroed, and its text goes into `arena`. If it returns
 * ERR_NOT_LEADER_OR_FOLLOWER, the client repeats the call. */
MUST_USE enum err share_leader_progress(struct worker *w, const struct share_state_key *key,
                                        uint64_t state_epoch, struct arena *arena,
                                        struct share_progress *out);

#endif
