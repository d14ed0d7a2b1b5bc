/* storage/log/log_damage.h -- finds the damage in an offline log, and patches it with another
 * replica's batches. docs/internals/repair.md has the invariants RR1 to RR5.
 *
 * An offline log's segments and indexes cannot be trusted, so scans and patches use the files.
 *
 * Thread: pool threads, except for the functions that take a const log.
 */
#ifndef FLUXMQ_STORAGE_LOG_DAMAGE_H
#define FLUXMQ_STORAGE_LOG_DAMAGE_H

#include "storage/log/log.h"

/* A piece has two batches or this size, whichever is more, but never more than the maximum. */
#define LOG_PIECE_BYTES     ((size_t)1 << 20)
#define LOG_PIECE_BYTES_MAX ((size_t)64 << 20)

/* Whether the log is offline because its files hold wrong bytes, and its directory works. */
bool log_is_damaged(const struct log *l);
/* Whether recovery has found that damage above the recovery point (S18 in log_tail.h). */
bool log_has_damaged_tail(const struct log *l);

/* As log_sum(), but the log stays online whatever it finds. ERR_CORRUPT and ERR_IO: the batch after
 * those in `out` is damaged or cannot be read. */
MUST_USE enum err log_inspect(struct log *l, int64_t from, int64_t limit, int64_t bytes,
                              struct log_sum *out);

/* A place between two batches. */
struct log_place {
    int64_t segment; /* its base offset; -1: before the first segment */
    uint64_t position;
    int64_t offset; /* after the batch before it */
    int32_t epoch;  /* of that batch */
};
#define LOG_PLACE_FIRST ((struct log_place){.segment = -1, .epoch = INT32_MIN})

struct log_scan {
    struct log_place at, previous; /* of the next batch, and of the one before it */
    uint64_t read_bytes;           /* in the last call */
    /* The rest is about the damage at `at`. If the two batches contradict each other, the previous
     * one may be the wrong one. */
    bool doubts_previous;
    int64_t claimed_offset; /* in the damaged header, if that is plausible; otherwise at.offset */
};

/* A scan of a damaged tail leaves out the segments below the recovery point. */
struct log_scan log_scan_begin(const struct log *l);
/* Checks some more batches. ERR_AGAIN: call it again. ERR_NONE: it has reached the end.
 * ERR_CORRUPT: it has stopped at damage. */
MUST_USE enum err log_scan_some(struct log *l, struct log_scan *s, struct errmsg *why);

/* Valid consecutive batches of any log, from the first one that reaches `offset`. The caller frees
 * `*bytes`. If the log has none, `*size` is 0. */
MUST_USE enum err log_read_piece(struct log *l, int64_t offset, uint8_t **bytes, size_t *size,
                                 struct errmsg *why);

/* Writes and syncs what batch_patch_size() accepts of the piece. ERR_NOT_FOUND: that is nothing. */
MUST_USE enum err log_patch(struct log *l, const struct log_place *at, const uint8_t *piece,
                            size_t size, struct errmsg *why);

#endif
