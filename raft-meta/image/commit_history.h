/* raft-meta/image/commit_history.h -- how the committed offsets of all groups stood some time ago.
 *
 * A few old images: what they have in common with the present one exists once, so each costs what
 * has changed since. The newest are close to each other, the oldest far apart: a group whose
 * offsets were set by mistake finds where it was a minute ago, and a week ago. Memory of this node
 * alone, and no state of the cluster [H24]: other nodes have others, and a process begins without
 * any.
 *
 * Each image is kept with the monotonic time of its last command. That is turned into wall time
 * when a client asks, so the answers are right again as soon as a wrong wall clock has been
 * corrected.
 *
 * Thread: any.
 */
#ifndef FLUXMQ_RAFT_META_COMMIT_HISTORY_H
#define FLUXMQ_RAFT_META_COMMIT_HISTORY_H

#include "protocol/base/env.h"
#include "raft-meta/image/image.h"

struct commit_history;

/* `count_max`: group.offsets.history */
struct commit_history *commit_history_new(struct env *env, int count_max);
void commit_history_free(struct commit_history *h);

#define COMMIT_HISTORY_INTERVAL_MS 60000
/* Keeps this image, too, when the last one was kept so long ago and offsets have changed since.
 * `age_ms` is the time since the image's last command. If the kept images of a large table take too
 * much memory beside this one, the oldest are dropped, so call it every second. */
void commit_history_add(struct commit_history *h, struct image *i, int64_t age_ms);
/* Keeps this image whatever the interval, because an operator is about to change offsets. The
 * newest of these images, up to half of `count_max`, are the last to be dropped. */
void commit_history_mark(struct commit_history *h, struct image *i);
/* A reference to the newest image that is not newer than the wall time `unix_ms`, with its own wall
 * time in `found_unix_ms`. Returns NULL, and leaves that as it is, if there is none. */
struct image *commit_history_find(struct commit_history *h, int64_t unix_ms,
                                  int64_t *found_unix_ms);

#endif
