/* storage/log/log_descriptors.h -- keeps the open files of a node's logs within their share of the
 * file descriptors [H41].
 *
 * Opening a file uses up an allowance. When none is left, a sweep counts the open files of all
 * logs, closes the least recently used ones, and grants the next allowance. So no close needs to be
 * reported, and a read costs one store.
 *
 * Invariants
 *  FD1  A file is closed only if it holds nothing unsynced, so its write errors reach a sync (S3).
 *  FD2  The logs hold at most the share, or an eighth of it more than the files that cannot be
 *       closed. Those are the files that are being written, read or sent.
 *  FD3  If written files take half of the share, a log syncs its rolled segments before it rolls
 *       again.
 *  FD4  If unsent responses take three quarters of the share, older segments are not opened for
 *       further responses.
 *
 * Thread: pool threads, without log.lock unless it says otherwise. The share's lock comes after
 * log.opening and before log.lock.
 */
#ifndef FLUXMQ_STORAGE_LOG_DESCRIPTORS_H
#define FLUXMQ_STORAGE_LOG_DESCRIPTORS_H

#include "protocol/base/env.h"

struct log;
struct log_dir;
struct segment;

struct descriptor_share {
    int64_t max; /* 0: there is no limit */
    struct log_dir *dirs;
    int dir_count;
    _Atomic int64_t allowance;
    _Atomic uint64_t clock;    /* counts opens; segment.last_used is a reading of it */
    _Atomic int64_t recovered; /* descriptors that recovery has left open */
    struct mutex lock;         /* one sweep at a time */
    /* What the last sweep found. */
    _Atomic bool writes_hold_half, responses_hold_most;
    _Atomic uint64_t swept_ns;
};

void descriptor_share_init(struct descriptor_share *share, struct env *env, int64_t max,
                           struct log_dir *dirs, int dir_count);
void descriptor_share_deinit(struct descriptor_share *share);

/* Must be called before the log opens a file that stays open. It may close others. */
void log_descriptors_take(struct log *l);
/* Makes the segment the last one that a sweep closes. Any thread, under log.lock. */
void log_descriptors_note_use(struct log *l, struct segment *s);
/* The flags for opening a file that stays open. A log that is being recovered or truncated cannot
 * give up halfway, and a stopping one closes its files soon, so these may use the reserve. */
unsigned log_descriptors_open_flags(struct log *l);
/* As descriptors_awaited(), but only while the log is being recovered or truncated. */
bool log_descriptors_awaited(struct log *l, enum err e);

/* Whether the log must be synced before it makes room (FD3). */
bool log_descriptors_need_sync(struct log *l);
/* Whether the segment may be read for a response (FD4). */
bool log_descriptors_may_send(struct log *l, const struct segment *s);

/* Closes the files of a rolled segment, as far as they are not in use. */
void log_descriptors_close(struct log *l, struct segment *s);
/* Once a second. Closes the rolled segments that were not read for 30 s, or all unused ones if
 * descriptors are short. It also ages the trust in the bytes of open segments (S12). */
void log_descriptors_tick(struct log *l, bool are_short);

/* After recovery has added a segment. If the log has many, it syncs and closes an earlier one. */
MUST_USE enum err log_descriptors_limit_recovery(struct log *l, struct errmsg *why);
/* After recovery. Returns false if the log must be synced and closed now, because the logs that
 * were recovered before it have used up the share. */
bool log_descriptors_keep_recovered(struct log *l);

#endif
