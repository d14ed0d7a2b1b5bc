/* storage/log/log_quota.h -- makes a used-up disk quota a full disk.
 *
 * A *quota* here is any limit that disk_space() does not show. Records cannot stop short of it, so
 * a running node holds the space for its own files in FILE_RESERVE.
 *
 * Invariants
 *  SP6  If the disk refuses a write although it shows free space, the log directory is full and the
 *       file is deleted. Appends are refused first, so that records never get its bytes.
 *  SP7  After that, and after a start, no space is claimed for records until the file and some more
 *       could be allocated.
 *  SP8  On a file system that shows little free space, there is no such file, because SP1 keeps the
 *       reserve there.
 *
 * Thread: pool threads. `lock` is held across disk waits, and comes after a log's `structure`.
 */
#ifndef FLUXMQ_STORAGE_LOG_QUOTA_H
#define FLUXMQ_STORAGE_LOG_QUOTA_H

#include "protocol/base/reserve_file.h"

#define FILE_RESERVE_PROBE FILE_RESERVE ".tmp"

struct log_dir;

struct log_quota {
    struct mutex lock;
    _Atomic bool is_used_up, is_checked, has_file;
    _Atomic bool write_failed;   /* for lack of space, since the last tick */
    _Atomic uint64_t file_bytes; /* what deleting the file would free */

    /* ---- under `lock` ---- */
    uint64_t checked_bytes; /* the need that was found to fit */
    uint64_t refused_bytes; /* the append that must fit before writing resumes */
    uint64_t retry_ns;
    bool is_closed;
};

struct quota_need {
    uint64_t usable_bytes; /* above the reserve, as the file system shows it */
    uint64_t own_bytes;    /* what the node may write while the disk is full */
};

/* Both delete the file, so that recovery and the last checkpoints have its space. */
void log_quota_open(struct log_dir *d);
void log_quota_close(struct log_dir *d);

/* Whether a claim must call log_quota_check() first. It takes no lock. */
bool log_quota_needs_check(const struct log_quota *q, uint64_t usable_bytes);
/* Creates, extends or deletes the file as SP7 and SP8 require, and updates `is_used_up`. After a
 * failure it pauses for a while, unless `space_was_freed`. */
void log_quota_check(struct log_dir *d, const struct quota_need *need, bool space_was_freed);
/* SP6: the disk has refused `bytes`, or an unknown amount if that is 0. */
void log_quota_exceeded(struct log_dir *d, uint64_t bytes);
/* For a step that must not fail. If `e` is a lack of space and there is a file to delete, this does
 * the same and returns true, and the caller tries once more. */
bool log_quota_released(struct log_dir *d, enum err e);

#endif
