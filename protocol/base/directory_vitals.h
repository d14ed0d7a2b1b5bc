/* protocol/base/directory_vitals.h -- what a node measures of the disk under one directory.
 *
 * storage/ measures these values, a heartbeat carries them, and the controller compares them.
 * A *probe* creates, writes and syncs a file of one byte.
 */
#ifndef FLUXMQ_BASE_DIRECTORY_VITALS_H
#define FLUXMQ_BASE_DIRECTORY_VITALS_H

#include "protocol/base/bytes.h"

#define DIRECTORY_VITALS_MAX 257 /* of a node: its log directories and metadata.log.dir */
#define DIRECTORY_PATH_SIZE  160
#define DIRECTORY_SLOW_MS    100 /* a shorter wait is never held against a disk */

struct directory_vitals {
    struct uuid id;
    char path[DIRECTORY_PATH_SIZE]; /* for reports; only the end of a longer path */
    /* What this process has asked of the file system so far. A sync counts as some bytes. */
    int64_t work_bytes;
    int32_t stall_ms;    /* for how long an operation has waited while no sync has completed */
    int32_t sync_ms;     /* of the last probe, or of the running one if that is longer */
    int32_t sync_age_ms; /* since the last completed probe began; INT32_MAX: none, or it failed */
    bool is_full;        /* a log directory refuses appends, for its reserve or its quota */
    /* It is full, and a leader in it has records above the high watermark. */
    bool has_uncommitted;
};

#endif
