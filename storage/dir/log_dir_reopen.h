/* storage/dir/log_dir_reopen.h -- replaces an offline log with one that is recovered from its
 * files, while the node runs. A `struct log` that is offline stays so.
 *
 * Thread: pool threads.
 */
#ifndef FLUXMQ_STORAGE_LOG_DIR_REOPEN_H
#define FLUXMQ_STORAGE_LOG_DIR_REOPEN_H

#include "storage/dir/log_dir.h"
#include "storage/log/log_damage.h"

struct log_reopening {
    int64_t high_watermark;
    /* RR3: the old directory becomes a salvage entry, and the new log has only what lies before
     * `end`. With LOG_PLACE_FIRST, the caller must create the new log. */
    bool truncates;
    struct log_place end;
    /* Without that, recovery decides where a log with a damaged tail ends, and salvages the rest
     * (S18). This says whether the rest may be the last copy of acknowledged records. */
    bool may_be_last_copy;
};

/* The new log may be offline too. After an error, the manager has the old log or none. */
MUST_USE enum err log_manager_reopen(struct log_manager *m, struct log *old,
                                     const struct log_reopening *how, struct errmsg *why);

#endif
