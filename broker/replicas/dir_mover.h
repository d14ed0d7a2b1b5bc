/* broker/replicas/dir_mover.h -- moves replicas between this node's log directories (KIP-113).
 *
 * Each target directory works on one move at a time, the oldest first.
 * docs/internals/directory-moves.md has the steps.
 *
 * Thread: the meta thread, unless a function says otherwise. Those that only look accept NULL.
 */
#ifndef FLUXMQ_BROKER_DIR_MOVER_H
#define FLUXMQ_BROKER_DIR_MOVER_H

#include "broker/context/node_context.h"

/* For so many replicas that it does not have yet, a node remembers the requested directory. */
#define DIR_WISHES_MAX 100000

/* `on_news` asks for a report of the directories to the controller. */
struct dir_mover *dir_mover_new(struct node *n, uint64_t seed, void (*on_news)(struct node *n));
/* Resumes the moves that the last stop has interrupted. */
void dir_mover_start(struct dir_mover *m);
/* They wait for the late directories, so call this when one has been admitted. */
void dir_mover_resume(struct dir_mover *m);
/* Once a second. */
void dir_mover_tick(struct dir_mover *m, const struct image *i);
/* Cancels the moves that the latest image forbids. */
void dir_mover_on_configs(struct dir_mover *m, const struct image *i);
/* Posts `over` to the meta loop when no job is left. */
void dir_mover_end(struct dir_mover *m, struct message *over);
void dir_mover_free(struct dir_mover *m);

struct dir_request {
    struct str topic, principal;
    int32_t partition;
    int target;
};

/* One item of AlterReplicaLogDirs, with Kafka's errors. Any thread. */
MUST_USE enum err dir_mover_request(struct dir_mover *m, const struct image *i,
                                    const struct dir_request *q);
/* The directory that was requested for a new replica, or -1. It is returned once. Any thread. */
int dir_mover_take_wish(struct dir_mover *m, const struct log_identity *id);

struct dir_place {
    int current, future; /* indexes in log.dirs; `future` is -1 without a move */
    int64_t future_bytes, future_end_offset;
    bool is_switching; /* DM2: the image must not be told `current` */
};

/* Any thread. */
struct dir_place dir_mover_place(struct dir_mover *m, const struct log *l);
/* What the moves to a directory have yet to copy. */
int64_t dir_mover_pending_bytes(struct dir_mover *m, int target);

#endif
