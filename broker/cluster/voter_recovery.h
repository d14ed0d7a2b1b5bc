/* broker/cluster/voter_recovery.h -- makes a stopped node the only voter of its cluster, from its
 * own metadata log or from a backup. raft-meta/fsm/recovery.h says what the new metadata is.
 *
 * Call plan, prepare and apply in this order while they succeed, and deinit in any case.
 *
 * Thread: one. All calls block.
 */
#ifndef FLUXMQ_BROKER_VOTER_RECOVERY_H
#define FLUXMQ_BROKER_VOTER_RECOVERY_H

#include <limits.h>

#include "raft-meta/fsm/backup_file.h"
#include "raft-meta/libraft/raft_rebuild.h"
#include "storage/format/checkpoint.h"

struct voter_recovery {
    /* The caller sets these, and zeroes the rest. */
    struct env *env;
    const char *directory;       /* the node's metadata directory */
    const struct backup *backup; /* NULL: use the directory's own metadata log */
    int32_t node_id;             /* -1: as in meta.properties */
    bool is_repair;              /* only a part of the log is lost, and no node */

    char raft_dir[PATH_MAX];
    struct file *lock;
    struct meta_properties meta;
    struct raft_replay base;
    struct recovery result;
};

/* It changes no file. */
MUST_USE bool voter_recovery_plan(struct voter_recovery *r, struct errmsg *why);
/* Creates and formats the directory if necessary, and locks it unless `lock` is set. */
MUST_USE bool voter_recovery_prepare(struct voter_recovery *r, struct errmsg *why);
MUST_USE bool voter_recovery_apply(struct voter_recovery *r, struct errmsg *why);
void voter_recovery_deinit(struct voter_recovery *r);
/* Says that the directory is locked, and returns false. */
bool voter_recovery_refuse_running_node(const struct voter_recovery *r, struct errmsg *why);

#endif
