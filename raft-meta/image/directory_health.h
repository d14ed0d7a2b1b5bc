/* raft-meta/image/directory_health.h -- the controller's verdict on one directory of a node.
 *
 * A directory is *demoted* in every state but DIRECTORY_HEALTHY. A node's image has a record only
 * for the directories that were demoted since it registered.
 */
#ifndef FLUXMQ_RAFT_META_DIRECTORY_HEALTH_H
#define FLUXMQ_RAFT_META_DIRECTORY_HEALTH_H

#include "protocol/base/directory_vitals.h"

#define DIRECTORY_RELAPSES_MAX 5
/* A demotion is a relapse if the directory was reinstated less than this long ago. */
#define DIRECTORY_RELAPSE_MS 3600000

/* Commands and snapshots store these numbers. From DIRECTORY_SLOW on, a directory is *ill*. */
enum directory_state {
    DIRECTORY_HEALTHY = 0,
    DIRECTORY_RECOVERING = 1, /* its fault has ended, but not long enough ago */
    DIRECTORY_SLOW = 2,
    DIRECTORY_STALLED = 3,
    DIRECTORY_FULL = 4, /* from FULL_DIRECTORY_LEVEL on; a stall takes precedence */
};

struct directory_health {
    struct uuid id;
    enum directory_state state;
    bool was_full; /* the state before this one was DIRECTORY_FULL */
    int32_t relapses;
    int64_t since_ms; /* in this state, by the time of the commands */
    /* For reports: how long the disk had taken when the state was set, and where it is. */
    int32_t wait_ms;
    char path[DIRECTORY_PATH_SIZE];
};

#endif
