/* raft-meta/quorum/application.h -- one committed entry, or a run of routine ones, while it is
 * applied to an image.
 *
 * It reads only the entry and the image, and publishes nothing. So the meta thread can begin it,
 * and leave the rest to another thread when it meets a long command.
 *
 * Thread:    one at a time.
 * Ownership: it borrows the entry's bytes until application_run() has returned true. Between two
 *            calls, the struct may be moved.
 */
#ifndef FLUXMQ_RAFT_META_APPLICATION_H
#define FLUXMQ_RAFT_META_APPLICATION_H

#include "protocol/base/arena.h"
#include "raft-meta/fsm/command.h"
#include "raft-meta/fsm/concerns.h"
#include "raft-meta/quorum/apply_watcher.h"

/* A command that this node has proposed. */
struct own_command {
    MetaCommand *command;
    MetaOutcome *outcome; /* set it to NULL to take it */
};

struct application {
    uint64_t index;
    int32_t node_id;
    bool notes_concerns; /* a voter sets it, for its observers */
    struct fsm_step *step;
    struct entry_reader reader;
    MetaCommand *next; /* was read, and is not applied yet */
    int64_t work;      /* of the commands that were applied within a limit */
    int command_count, entry_count;
    size_t entry_bytes;
    struct arena arena; /* the commands of the entry that joins a run */
    /* The results. After an error, `command_count` is the number of the faulty command. */
    enum err error;
    const struct image_delta *delta;
    struct watched_entry watched;
    struct concerns concerns;
    struct own_command *own;
    int own_count;
};

void application_init(struct application *a, const struct image *base, uint64_t index,
                      struct bytes entry, int32_t node_id);
/* Begins a run without entries. Its entries share one step, so that a part of the image is copied
 * only once for all of them (Q57). application_run() ends it. */
void application_init_run(struct application *a, const struct image *base, int32_t node_id);
/* Applies the next entry as a part of the run. It returns false and changes nothing, unless all its
 * commands are valid, routine, of other nodes and within `work_max`. */
MUST_USE bool application_join(struct application *a, uint64_t index, struct bytes entry,
                               int64_t work_max);
/* Returns true when it has a result. Returns false before the first command that would take `work`
 * beyond `work_max`. With INT64_MAX it always finishes. */
MUST_USE bool application_run(struct application *a, int64_t work_max);
void application_deinit(struct application *a);

#endif
