/* storage/dir/log_copy.h -- copies the files of a log that is in use to another directory.
 *
 * It works in *passes*. A pass begins with a comparison, and then copies what has changed. A
 * segment only grows (S2), and a truncation or the cleaner replaces its `struct segment`. So the
 * copied bytes stay valid for as long as the log has that struct.
 *
 * Thread: pool threads, one at a time. Ownership: it borrows the log and the path.
 */
#ifndef FLUXMQ_STORAGE_LOG_COPY_H
#define FLUXMQ_STORAGE_LOG_COPY_H

#include "storage/log/log_internal.h"

struct log_copy {
    struct log *log;
    struct log_dir *target;
    const char *path;
    struct copied_file *files; /* sorted by name */
    size_t count, next;
    uint64_t left_bytes;    /* of this pass */
    uint64_t written_bytes; /* of all passes */
    size_t changed_count; /* the files of this pass to sync, apart from those of every last pass */
    bool is_last_pass;
};

void log_copy_deinit(struct log_copy *c);

/* The caller holds `upkeep`. In the last pass, it keeps all files from changing. Only that pass
 * copies the small files that are rewritten in place. */
MUST_USE enum err log_copy_begin_pass(struct log_copy *c, bool is_last, struct errmsg *why);
/* Copies and syncs about `bytes` of the pass. */
MUST_USE enum err log_copy_some(struct log_copy *c, uint64_t bytes, struct errmsg *why);
static inline bool log_copy_pass_is_over(const struct log_copy *c)
{
    return c->next == c->count;
}
/* The bytes of records in the copy, and an estimate of the offset that they reach. */
void log_copy_progress(const struct log_copy *c, int64_t *size_bytes, int64_t *end_offset);

#endif
