/* storage/salvage/salvage_reader.h -- reads the batches of a salvage entry, page by page.
 *
 * The reader keeps no state but the cursor, so each page can be a request of its own. It returns
 * batches as they are stored, including markers and aborted records. If the entry's start offset
 * lies within a batch, the caller must leave out the records below it. Batches that lie wholly
 * below it belong to the entry (SV5).
 *
 * Thread: the pool.
 */
#ifndef FLUXMQ_STORAGE_SALVAGE_READER_H
#define FLUXMQ_STORAGE_SALVAGE_READER_H

#include "storage/salvage/salvage.h"

/* Begin with zeros. Any value is safe to pass. */
struct salvage_cursor {
    int64_t segment, position;
};

struct salvage_page {
    uint8_t *batches; /* whole and with valid CRCs; the caller frees them */
    size_t size;      /* may be 0 on any page */
    struct salvage_cursor next;
    bool is_last;
    /* If bytes after these batches are damaged, this says where, and `next` skips them. */
    struct errmsg damage;
};

/* Reads at most `max_bytes`, or one batch if that is larger. ERR_NOT_FOUND if the directory is
 * gone, ERR_INVALID_REQUEST for a negative cursor, ERR_IO, ERR_NO_DESCRIPTORS. */
MUST_USE enum err salvage_read(struct env *env, const char *path, const struct salvage_manifest *m,
                               struct salvage_cursor at, size_t max_bytes, struct salvage_page *out,
                               struct errmsg *why);
/* Sets the end offset and the last epoch from the last segment that has a batch. If no segment has
 * one, the end offset equals the start offset. If damage hides the end, it stays unknown, and the
 * epoch is that of the last batch before the damage. */
MUST_USE enum err salvage_find_end(struct env *env, const char *path, struct salvage_manifest *m,
                                   struct errmsg *why);

#endif
