/* broker/commands/recover.h -- makes a stopped node the only voter of its cluster, from its own
 * metadata log (`fluxmq repair --sole-voter`) or from a backup (`fluxmq metadata restore`).
 *
 * cli_recover_plan() locks the directory and changes nothing. cli_recover_apply() carries the plan
 * out. raft-meta/fsm/recovery.h says what the new metadata is.
 *
 * Thread: one.
 */
#ifndef FLUXMQ_BROKER_COMMANDS_RECOVER_H
#define FLUXMQ_BROKER_COMMANDS_RECOVER_H

#include <limits.h>
#include <stdio.h>

#include "raft-meta/fsm/backup_file.h"
#include "raft-meta/libraft/raft_rebuild.h"
#include "storage/format/checkpoint.h"

struct cli_recover {
    /* The caller sets these, and zeroes the rest. */
    struct env *env;
    const char *directory;       /* the node's metadata directory */
    const struct backup *backup; /* NULL: use the directory's own metadata log */
    int32_t node_id;             /* -1: as in meta.properties */

    char raft_dir[PATH_MAX];
    struct file *lock;
    struct meta_properties meta;
    struct raft_replay base;
    struct recovery result;
};

MUST_USE bool cli_recover_plan(struct cli_recover *r, struct errmsg *why);
/* Prints what the plan keeps, and what may be lost. */
void cli_recover_print_plan(const struct cli_recover *r, FILE *out);
MUST_USE bool cli_recover_apply(struct cli_recover *r, struct errmsg *why);
void cli_recover_print_next_steps(const struct cli_recover *r, FILE *out);
void cli_recover_deinit(struct cli_recover *r);

/* Runs `fluxmq repair --sole-voter`, and returns its exit code. */
int cli_recover_sole_voter(const char *directory, bool yes);

#endif
