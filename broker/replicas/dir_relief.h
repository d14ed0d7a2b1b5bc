/* broker/replicas/dir_relief.h -- chooses the moves that relieve a log directory that is filling.
 *
 * Invariant
 *  DM6  A relief begins only on a file system that needs it (protocol/base/space_account.h), and
 *       ends when its space is ample. It leaves each target with ample space, or else needing no
 *       relief and SPACE_LOW_PERCENT emptier than the source was. So a replica moves back only
 *       after its target has grown.
 *
 * This is a core. Thread: any.
 */
#ifndef FLUXMQ_BROKER_DIR_RELIEF_H
#define FLUXMQ_BROKER_DIR_RELIEF_H

#include "storage/dir/log_placement.h"

#define RELIEF_MOVES_MAX 32 /* of one plan */

struct relief_dir {
    struct placement_space space;
    bool is_target;
};

struct relief_replica {
    struct log *log; /* only for the caller */
    int64_t size_bytes;
    int dir;
    int target; /* the result; -1: it stays */
};

bool dir_relief_is_due(const struct placement_space *s);
/* `replicas` are those that may move. It leaves the planned use of space in `dirs`. */
void dir_relief_plan(struct relief_dir *dirs, int dir_count, struct relief_replica *replicas,
                     size_t count);

#endif
