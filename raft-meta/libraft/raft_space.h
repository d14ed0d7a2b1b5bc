/* raft-meta/libraft/raft_space.h -- room for the quorum on a disk that fills up [H8].
 *
 * libraft does not survive a full disk, so it must never meet one: before each entry we ask
 * whether the next segments and the next snapshot still fit. A ballast file beside the raft files
 * is given up first; what then is left is for control commands and deletions, which make room.
 *
 * A disk quota does not show in the free space. A write that meets one waits, and soon deletes the
 * ballast (raft_no_space.h). From then on, what is left is measured with a probe.
 *
 * Thread: the meta loop's; the ballast is reserved on the pool.
 */
#ifndef FLUXMQ_RAFT_META_RAFT_SPACE_H
#define FLUXMQ_RAFT_META_RAFT_SPACE_H

#include "protocol/base/env.h"
#include "protocol/base/logger.h"

struct raft_space;

enum raft_room {
    ROOM_ENOUGH,   /* for everything */
    ROOM_RESERVED, /* for control commands and deletions, and what the leader has taken */
    ROOM_NONE,     /* nothing may be written */
};

/* A ballast that an earlier life has left may be given up at once: the disk may have filled since.
 */
struct raft_space *raft_space_new(struct env *env, struct loop *loop, struct logger *logger,
                                  const char *dir, int64_t ballast_bytes);
/* From now on *reserve_bytes says how much of the disk records must leave free for the quorum. It
 * may be NULL, and must otherwise outlive `s`. */
void raft_space_publish_to(struct raft_space *s, _Atomic uint64_t *reserve_bytes);
/* The pool may still be reserving the ballast: freed when it is done. */
void raft_space_free(struct raft_space *s);

/* Whether an entry of `entry_bytes` may be appended, given the size of the last snapshot. */
enum raft_room raft_space_check(struct raft_space *s, size_t entry_bytes, size_t snapshot_bytes);
/* Whether a snapshot of about this size may be written. It may use the room that is kept for
 * control commands, because only a snapshot lets the log shrink. */
bool raft_space_fits_snapshot(struct raft_space *s, size_t snapshot_bytes);
/* Now and then: a ballast that was given up comes back also while nothing is written. */
void raft_space_renew(struct raft_space *s, size_t snapshot_bytes);
/* The ballast is being reserved: who can wait with its first files has it to fall back on soon. */
bool raft_space_is_busy(const struct raft_space *s);
/* Whether the last check found less than ROOM_ENOUGH, or the next one will. */
bool raft_space_is_low(const struct raft_space *s);
/* A command or an entry was refused for lack of space. The second function clears that note. */
void raft_space_note_refusal(struct raft_space *s);
bool raft_space_take_refusal(struct raft_space *s);
/* Whether a quota was met, so that raft_space_renew() must be called on an idle node too. */
bool raft_space_is_under_quota(const struct raft_space *s);

/* For our own writes in or beside `raft_dir`. If `e` is the error of a quota, this pauses and
 * returns true, and the caller tries again. It gives up after 10 s. *pauses begins at 0. [pool] */
bool raft_space_awaited(struct env *env, const char *raft_dir, enum err e, unsigned *pauses);

#endif
