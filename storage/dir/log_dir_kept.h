/* storage/dir/log_dir_kept.h -- keeps the replicas of deleted topics, and makes the logs of a
 * restored topic from salvage entries. docs/internals/salvage.md has the invariants KP1 to KP10.
 *
 * Thread: any. [pool] as in env.h.
 */
#ifndef FLUXMQ_STORAGE_LOG_DIR_KEPT_H
#define FLUXMQ_STORAGE_LOG_DIR_KEPT_H

#include "storage/dir/log_dir.h"

/* KP2: beyond this, a node deletes its oldest entries of kept records. */
#define KEPT_RECORDS_ENTRIES_MAX 10000

/* [pool] As log_manager_delete(), but the directory becomes an entry of a kept topic. */
void log_manager_keep_deleted(struct log_manager *m, struct log *l, int64_t high_watermark);
/* The log has led its partition up to the deletion, so its entry will not be doubtful. */
void log_note_last_leader(struct log *l);
/* [pool] As log_manager_delete(), but without file.delete.delay.ms. */
void log_manager_purge(struct log_manager *m, struct log *l);
/* It rises whenever a kept entry is added or changed, and the entries are then due for a review. */
uint64_t log_manager_kept_changes(const struct log_manager *m);

/* Whether a log can be made of the entry. */
static inline bool salvage_can_be_restored(const struct salvage_manifest *m)
{
    return m->cause != SALVAGE_ELECTION && m->cause != SALVAGE_LINK &&
           m->cause != SALVAGE_DAMAGED && m->partition >= 0 && !uuid_is_zero(&m->topic_id);
}

/* As log_manager_salvage_list(), for all entries that can be restored and are in a directory that
 * is online. If `topic` is not empty, they must have that name. */
size_t log_manager_restorable(struct log_manager *m, struct str topic, const char *after_id,
                              struct salvage_entry *out, size_t capacity);

/* Where the log of a restored partition comes from. */
struct log_origin {
    struct uuid source;
    bool is_range;  /* kept records; otherwise a whole replica */
    bool is_copy;   /* KP9: the entry stays as it is */
    bool only_kept; /* of the whole replicas, only that of a kept topic counts */
    int32_t purge_count;
    int32_t first_epoch; /* an entry with this leader epoch or a later one does not count */
    int64_t start_offset, end_offset;
};

/* Whether an entry of the right partition has the origin's records. */
bool log_origin_matches(const struct log_origin *o, const struct salvage_manifest *m);
/* The index of the log directory with the best entry, or -1. It does not touch the disk. */
int log_manager_find_origin(struct log_manager *m, const struct log_identity *id,
                            const struct log_origin *origin);
/* [pool] Makes the log `id` of the best entry, which only a copy does not use up. ERR_AGAIN: the
 * entry is gone or in use, so look again. After any other error, the entry stays. */
MUST_USE enum err log_manager_restore(struct log_manager *m, const struct log_identity *id,
                                      const struct log_origin *origin, struct errmsg *why);
/* KP4: raises the log start offset to the origin's, unless the log has a record of its own. It also
 * tells the log which segments may have other names (KP9), so call it before any truncation. */
void log_start_at_origin(struct log *l, const struct log_origin *origin);

#endif
