/* raft-meta/fsm/command_table.h -- one row for each kind of metadata command.
 *
 * A new command needs a row here and a case in apply_body() (raft-meta/fsm/fsm.c). A test fails if
 * the row is missing, and the compiler names a missing case.
 *
 * Thread: any; no state.
 */
#ifndef FLUXMQ_RAFT_META_COMMAND_TABLE_H
#define FLUXMQ_RAFT_META_COMMAND_TABLE_H

#include <stdbool.h>

#include "meta_command.pb-c.h"

enum command_flag {
    /* It goes before the commands of clients, and may use the reserve of the metadata disk. */
    COMMAND_CONTROL = 1 << 0,
    /* It keeps its place in the queue, but may use that reserve too. */
    COMMAND_MAKES_ROOM = 1 << 1,
    /* It changes which brokers are live (Q21). */
    COMMAND_CHANGES_BROKERS = 1 << 2,
    /* The controller places replicas on the live brokers when it completes the command. */
    COMMAND_PLACED = 1 << 3,
    COMMAND_LINK_MAY_SEND = 1 << 4,
    /* Below BUDGET_LEVEL, the leader refuses it if the snapshot is nearly too large. */
    COMMAND_GROWS_IMAGE = 1 << 5,
    /* Its work grows with its size, and not with that of the image (command_work.h). */
    COMMAND_ITEMIZED = 1 << 6,
};

struct command_kind {
    const char *name;
    int16_t level;  /* of `fluxmq.version`; never 0 */
    unsigned flags; /* enum command_flag */
    /* Optional. The highest level that a field of `c` needs, or 0. The higher level counts. */
    int16_t (*field_level)(const MetaCommand *c);
};

/* `type` is the number of a body. Returns NULL if this software does not know it. */
const struct command_kind *command_kind(uint32_t type);
/* A command without a body has no flags. */
bool command_has_flag(const MetaCommand *c, enum command_flag flag);

#endif
