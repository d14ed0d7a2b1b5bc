/* storage/dir/log_placement.h -- log_manager_create() in steps, each of which waits for only one
 * log directory. Directories are named by their index in log.dirs.
 *
 * Thread: any. The caller runs one step at a time for each partition name.
 */
#ifndef FLUXMQ_STORAGE_LOG_PLACEMENT_H
#define FLUXMQ_STORAGE_LOG_PLACEMENT_H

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

/* The space of a directory's file system at its last reading, without the reserve. */
struct placement_space {
    int file_system;                    /* the index of the first directory on it */
    int64_t capacity_bytes, used_bytes; /* both 0: not known. Kept records count as free (KP5). */
    int64_t margin_bytes; /* what moves leave free: 1/16 of the capacity, and at most 1 GiB */
    int64_t spare_bytes;  /* free beyond that margin; it may be negative */
};

struct placement_space log_placement_space(struct log_manager *m, int index);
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
/* Replaces the partition's offline log, if it has one, with an empty log in this directory. Files
 * in a failed directory are not touched, and others are deleted. If this directory has failed
 * itself, the new log is an offline placeholder. [pool] */
MUST_USE enum err log_placement_remake(struct log_manager *m, int index,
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

#endif
