/* bench/floor/floor_groups.h -- a group coordinator that has no state.
 *
 * Each member that joins is told that it is alone and leads the group, so a group must have only
 * one. Commits are acknowledged and dropped. It speaks the classic protocol.
 */
#ifndef FLUXMQ_BENCH_FLOOR_GROUPS_H
#define FLUXMQ_BENCH_FLOOR_GROUPS_H

#include "bench/floor/floor_requests.h"

floor_handler floor_groups_find_coordinator, floor_groups_join, floor_groups_sync,
    floor_groups_agree, floor_groups_commit, floor_groups_fetch_offsets;

#endif
