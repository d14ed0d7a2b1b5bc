/* replication/replica_watch.h -- tells a fetch session which of its idle partitions have changed.
 *
 * A watch stays on a replica between requests. It fires once, at the replica's next change
 * (replica_moves()), and then waits in its set's queue until the session takes it. An append that
 * moves only the log end offset does not fire a consumer's watch.
 *
 * A follower's Fetch counts for all partitions of its session, but does not visit the watched ones.
 * So the set keeps the time of the last Fetch, and the replica takes that time over when the watch
 * ends (R19).
 *
 * Thread:    any. The caller serializes the calls for one set. A set's lock is taken last, after
 *            the session's and the replica's.
 * Ownership: a watch holds no reference, so an abandoned session cannot keep a deleted log open.
 *            The removal of a replica fires its watches before the replica is freed.
 */
#ifndef FLUXMQ_REPLICATION_REPLICA_WATCH_H
#define FLUXMQ_REPLICATION_REPLICA_WATCH_H

#include <stdatomic.h>

#include "protocol/base/env.h"
#include "protocol/base/list.h"

struct replica;
struct replica_fetch;
struct replica_read;

struct watch_set {
    struct mutex lock;
    struct list fired GUARDED_BY(lock);
    _Atomic int32_t fired_count; /* written under the lock, and before on_fired is called */
    void (*on_fired)(void *ctx) GUARDED_BY(lock);
    void *ctx GUARDED_BY(lock);
    _Atomic uint64_t fetched_ns; /* when the session's last request began */
};

/* A watch of zeroes is stopped. */
struct replica_watch {
    /* In the replica's list under its lock, or after firing in the set's queue under that lock. */
    struct list_node node;
    struct watch_set *set;
    struct replica *replica; /* under the set's lock; NULL unless it is in the replica's list */
    int32_t follower;        /* -1 for a consumer */
};

void watch_set_init(struct watch_set *s, struct env *env);
/* All its watches must be stopped or taken. */
void watch_set_deinit(struct watch_set *s);
/* From now on each watch that fires calls `on_fired`, which may be NULL. It runs on any thread with
 * locks held, so it may only post a message. The previous function is not called after this. */
void watch_set_listen(struct watch_set *s, void (*on_fired)(void *ctx), void *ctx);
int32_t watch_set_fired_count(struct watch_set *s);
/* Returns a watch that has fired and is now stopped, or NULL. */
struct replica_watch *watch_set_take(struct watch_set *s);

/* Starts a stopped watch. `moves` is from the caller's last read, and `f` is what a follower last
 * reported, or NULL for a consumer. Returns false, and starts nothing, if the replica has changed
 * since that read, or if the follower's next Fetch could have an effect (R19). */
MUST_USE bool replica_watch_start(struct replica_watch *w, struct watch_set *s, struct replica *r,
                                  uint64_t moves, const struct replica_fetch *f);
/* Stops the watch, whether it has fired or not. */
void replica_watch_stop(struct replica_watch *w);
/* Adds reads to the traffic of a started watch's replica. Returns false if the watch has fired. */
bool replica_watch_count_fetches(struct replica_watch *w, uint64_t count);

/* What a reader already knows about a partition. */
struct known_offsets {
    int64_t high_watermark, log_start_offset;
};
/* Checks R18 and R19 for one started watch by making the read `q` that the session leaves out. It
 * stops the process if the watch has not fired although the read has something to report. */
void replica_watch_verify(struct replica_watch *w, const struct replica_read *q,
                          const struct replica_fetch *f, const struct known_offsets *known);

#endif
