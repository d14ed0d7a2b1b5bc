/* storage/cleaner/cleaner.h -- chooses the logs to compact, and paces their rounds.
 *
 * The cleaner has no thread of its own. Every log.cleaner.backoff.ms a pool job looks at all logs
 * and queues those that are due, the dirtiest and longest waiting first. Up to log.cleaner.threads
 * rounds run at a time, each as a chain of short jobs on the long pool. A timer on the log
 * manager's loop holds the next job back for log.cleaner.io.max.bytes.per.second.
 *
 * Invariants
 *  K12  The key maps of all running rounds together stay within log.cleaner.dedupe.buffer.size. A
 *       map exists only while its round does.
 *  K13  A round that fails affects only its own partition, which is tried again after a backoff.
 *
 * Thread: any, unless a function says otherwise.
 */
#ifndef FLUXMQ_STORAGE_CLEANER_H
#define FLUXMQ_STORAGE_CLEANER_H

#include "protocol/base/logger.h"
#include "protocol/base/metrics.h"
#include "storage/log/log.h"

#define CLEANER_THREADS_MAX 16

/* The log.cleaner.* keys. Values that make no sense are brought into range. */
struct cleaner_config {
    int64_t threads; /* 0 if log.cleaner.enable is false */
    bool is_paused;  /* log.cleanup.paused */
    int64_t backoff_ms;
    int64_t dedupe_buffer_bytes, io_buffer_bytes;
    double load_factor;
    double io_bytes_per_second; /* negative: no limit */
};

/* What the cleaner needs from the log manager, which lies above it. */
struct cleaner_owner {
    /* Every log with a reference of its own; malloc'ed. */
    struct log **(*all_logs)(void *ctx, size_t *count);
    int64_t (*high_watermark)(void *ctx, struct log *l); /* -1: not known */
    /* A job that is queued holds a reference to the owner, which frees the cleaner last. */
    void (*ref)(void *ctx);
    void (*unref)(void *ctx);
    void *ctx;
    const struct log_dir *dirs;
    int dir_count;
};

struct cleaner;

/* It cleans nothing until it has been configured, allowed and started. */
struct cleaner *cleaner_new(struct env *env, struct logger *logger, const struct cleaner_owner *o);
void cleaner_free(struct cleaner *c);

/* A new rate limit applies at once, and the other values from the next round on. */
void cleaner_configure(struct cleaner *c, const struct cleaner_config *config);
void cleaner_allow(struct cleaner *c, bool allowed);
/* Looks at all logs without waiting for log.cleaner.backoff.ms, because a disk is filling up. */
void cleaner_scan_soon(struct cleaner *c);

void cleaner_start(struct cleaner *c, struct loop *loop);
/* Waits for the running slices, abandons their rounds, and posts its last message to the loop. The
 * caller stops that loop afterwards. [pool or stop] */
void cleaner_stop(struct cleaner *c);

void cleaner_register_metrics(struct cleaner *c, struct metrics *metrics);

#endif
