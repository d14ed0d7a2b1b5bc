/* storage/dir/log_late.h -- lets a start go on without a stalled log directory.
 *
 * protocol/base/late_directory.h has the terms and the invariants. A late directory counts as
 * offline for all but the threads that open it, so nothing else waits for its disk.
 *
 * Thread: any, but one thread calls log_manager_watch_start(), and one admits at a time.
 */
#ifndef FLUXMQ_STORAGE_LOG_LATE_H
#define FLUXMQ_STORAGE_LOG_LATE_H

#include "storage/dir/log_dir.h"

/* Call it several times a second until log_manager_open_all() is done, which waits no longer for
 * the directories that this finds stalled. After that, a call each second repeats the warnings. */
void log_manager_watch_start(struct log_manager *m);

/* The path of a directory that is late and has not been admitted, or NULL. */
const char *log_manager_late_path(const struct log_manager *m);
bool log_manager_has_open_dir(const struct log_manager *m);
/* Whether the directory is open, and this start has found no sign of lost records in it. */
bool log_manager_dir_is_intact(struct log_manager *m, int index);

/* The index of a late directory that has arrived, or -1. */
int log_manager_find_arrived(struct log_manager *m);
/* Puts that directory and its logs in use, unless it has failed. If `is_in_use` says that the node
 * already uses another copy of a partition, this directory's copy becomes a salvage entry (DM3).
 * `is_in_use` may be NULL. [pool] */
void log_manager_admit(struct log_manager *m, int index,
                       bool (*is_in_use)(void *ctx, const struct log_identity *id), void *ctx);
/* log_manager_set_aside_strays() and log_manager_on_registered() for an admitted directory. */
void log_manager_set_aside_strays_in(struct log_manager *m, int index,
                                     enum log_claim (*claim)(void *ctx,
                                                             const struct log_identity *id,
                                                             struct uuid *right_id),
                                     void *ctx);
void log_manager_on_dir_registered(struct log_manager *m, int index);

#endif
