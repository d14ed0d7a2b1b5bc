/* storage/dir/log_placement.h -- log_manager_create() in steps, each of which waits for only one
 * log directory. Directories are named by their index in log.dirs.
 *
 * Thread: any. The caller runs one step at a time for each partition name.
 */
#ifndef FLUXMQ_STORAGE_LOG_PLACEMENT_H
#define FLUXMQ_STORAGE_LOG_PLACEMENT_H

#include "protocol/base/space_account.h"
#include "storage/dir/log_dir.h"

struct placement_view {
    struct log_dir *dir;
    struct uuid id;
    bool is_offline, is_cordoned;
    int log_count;
    uint64_t stall_ns;
};

/* A cordoned directory gets a new log only if no other one works. */
void log_placement_cordon(struct log_manager *m, int index, bool is_cordoned);
/* It does not touch the disk. */
struct placement_view log_placement_view(struct log_manager *m, int index);

struct placement_space {
    int file_system; /* the index of the first directory on it */
    struct space_account account;
};

/* The space of a directory's file system at its last reading. It does not touch the disk. */
struct placement_space log_placement_space(struct log_manager *m, int index);
/* The metadata log, which has the clients' committed offsets, has refused a write for lack of
 * space. If log directories share its file system, their last copies give way. */
void log_placement_want_metadata_space(struct log_manager *m);
struct salvage_eviction;
/* As salvage_catalog_take_evictions(). */
struct salvage_eviction *log_placement_take_evictions(struct log_manager *m, size_t *count);

/* A directory whose checkpoints may still name an earlier partition of this name, or -1. */
int log_placement_find_name(struct log_manager *m, const struct log_identity *id);
/* Rewrites those checkpoints. If that takes the directory offline, it has succeeded too. [pool] */
MUST_USE enum err log_placement_forget_name(struct log_manager *m, int index,
                                            const struct log_identity *id, struct errmsg *why);
/* As log_manager_create(), in this directory. ERR_AGAIN: it has gone offline. [pool] */
MUST_USE enum err log_placement_create(struct log_manager *m, int index,
                                       const struct log_identity *id,
                                       const struct log_config *config, struct log **out,
                                       struct errmsg *why);

struct log_remaking {
    int index;           /* of the directory */
    int64_t floor_bytes; /* see log_account_set_floor() */
};

/* Replaces the partition's offline log, if it has one, with an empty log in this directory. Files
 * in a failed directory are not touched, and others are deleted. If this directory has failed
 * itself, the new log is an offline placeholder. [pool] */
MUST_USE enum err log_placement_remake(struct log_manager *m, struct log_remaking how,
                                       const struct log_identity *id, struct errmsg *why);
/* Takes a remade log offline for lack of space. Its directory is in no doubt because of that. */
void log_placement_give_up(struct log *l);

/* What the image says of a replica. */
struct log_home {
    struct uuid directory; /* zero: it may be in any */
    bool is_electable, is_only_replica;
};

/* DM3: if two directories hold a partition, this makes the outdated copy a stray. `find` returns
 * false if the partition is not assigned here. Call it before log_manager_set_aside_strays(). */
void log_placement_settle_copies(struct log_manager *m,
                                 bool (*find)(void *ctx, const struct log_identity *id,
                                              struct log_home *out),
                                 void *ctx);
/* A crash can leave a new partition directory without a topic id and without records. If another
 * log directory has the partition, this makes the new one a stray, or it would block every move to
 * its place. Call it at the start, before any log is created or moved. */
void log_placement_clear_unfinished(struct log_manager *m);

#endif
