/* storage/log/log_salvage.h -- truncations that keep what they drop (SV1 in
 * storage/salvage/salvage.h).
 *
 * Thread: the pool.
 */
#ifndef FLUXMQ_STORAGE_LOG_SALVAGE_H
#define FLUXMQ_STORAGE_LOG_SALVAGE_H

#include "storage/log/log.h"
#include "storage/salvage/salvage.h"

struct salvage_order {
    enum salvage_cause cause;
    int32_t cause_epoch; /* greater than the leader epoch of every record that is dropped */
    int64_t from_offset; /* the records below it need not be kept */
};

/* As log_truncate() and log_restart(). If `order` is NULL, they keep nothing. */
MUST_USE enum err log_truncate_salvaging(struct log *l, int64_t offset,
                                         const struct salvage_order *order);
MUST_USE enum err log_restart_salvaging(struct log *l, int64_t offset, const uint8_t *producers,
                                        size_t size, const struct salvage_order *order);

/* Describes the whole log as it is now. */
struct salvage_manifest log_salvage_manifest(struct log *l, enum salvage_cause cause);
/* Writes the manifest into the complete directory `built_path`, gives that an entry's name, and
 * lists the entry. The caller must sync the log directory. */
MUST_USE enum err log_salvage_publish(struct log *l, struct salvage_entry *entry,
                                      const char *built_path, struct errmsg *why);

/* ---- between log_truncate.c and log_salvage.c, under `structure` with appends held off ---- */

struct segment;

/* What a truncation is about to drop. */
struct dropped_tail {
    int64_t offset;
    /* The segment whose file is truncated in place at `position`, or NULL. Its tail is copied. All
     * other files stay unchanged, so they only get a second name. */
    const struct segment *split;
    uint64_t position;
};
/* If this fails, the log must not be truncated. */
MUST_USE enum err log_salvage(struct log *l, const struct salvage_order *order,
                              const struct dropped_tail *tail, struct errmsg *why);
/* Copies the batches below `offset` of the transactions that are open there into `folder` (SV5). */
MUST_USE enum err log_salvage_begun(struct log *l, int64_t offset, const char *folder,
                                    struct errmsg *why);
/* Appends `size` bytes of `from` to `to`. */
MUST_USE enum err log_copy_bytes(struct file *from, uint64_t position, struct file *to,
                                 uint64_t size, struct errmsg *why);
/* Writes and syncs a new file with `size` bytes of `from`. The caller releases *out if it is set.
 */
MUST_USE enum err log_write_copy(struct log *l, struct file *from, uint64_t position, uint64_t size,
                                 const char *path, struct file **out, struct errmsg *why);

#endif
