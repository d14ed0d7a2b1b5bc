/* tests/sim/dir_moves.h -- the extra DIR_MOVES: replicas move between a node's two log directories,
 * and one of these fails (docs/internals/directory-moves.md). The oracle checks DM1.
 */
#ifndef FLUXMQ_TESTS_SIM_DIR_MOVES_H
#define FLUXMQ_TESTS_SIM_DIR_MOVES_H

#include "tests/sim/workloads/client.h"

static inline bool dir_moves_are_planned(const struct plan *p)
{
    return (p->extras & 1u << EXTRA_DIR_MOVES) != 0;
}

/* LD1 and LD2: a node starts while its second directory is stalled. */
void dir_moves_stall_start(struct run *r);
/* DM3 and DM5: a directory fails, and is back with its old copies at the next start. */
void dir_moves_fail_directory(struct run *r);
/* DM2: a client that starts and cancels moves until the run stops. */
void dir_moves_operator(struct client *c);

#endif
