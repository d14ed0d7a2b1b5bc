/* storage/dir/log_move.h -- moves a log to another log directory while it is in use.
 *
 * The `struct log` stays the same, so its replica keeps its role and its place in the ISR.
 * docs/internals/directory-moves.md has the steps, and the invariants DM1 to DM6.
 *
 * Thread: pool threads, one at a time, unless a function says otherwise.
 */
#ifndef FLUXMQ_STORAGE_LOG_MOVE_H
#define FLUXMQ_STORAGE_LOG_MOVE_H

#include "storage/dir/log_dir.h"

#define LOG_MOVE_STEP_BYTES ((uint64_t)8 << 20)

struct log_dir;
struct log_move;

struct log_move_progress {
    uint64_t written_bytes;
    int64_t size_bytes, end_offset; /* of the future replica */
    bool has_caught_up;
};

/* If `is_lasting` is set, the next start finds the move with log_manager_take_futures(). */
MUST_USE enum err log_move_begin(struct log *l, int target, bool is_lasting, struct log_move **out,
                                 struct errmsg *why);
/* In these two, ERR_AGAIN means that the caller should go on copying. Other errors are final. */
MUST_USE enum err log_move_copy(struct log_move *v, uint64_t bytes, struct log_move_progress *out,
                                struct errmsg *why);
/* Appends wait meanwhile. Only one log at a time may switch to a directory. */
MUST_USE enum err log_move_switch(struct log_move *v, struct errmsg *why);
/* Has the copy removed, unless the log has switched to it. */
void log_move_discard(struct log_move *v);
void log_move_free(struct log_move *v); /* any thread */

/* Whether the name of the partition's future directory fits into a file name. Any thread. */
bool log_move_name_fits(struct str topic, int32_t partition);
/* Reports the moves that the last stop has interrupted. `id` has no topic id. If `fn` returns true,
 * the copy is removed. Any thread. */
void log_manager_take_futures(struct log_manager *m,
                              bool (*fn)(void *ctx, const struct log_identity *id, int target),
                              void *ctx);

#endif
