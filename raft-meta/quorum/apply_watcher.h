/* raft-meta/quorum/apply_watcher.h -- shows what each committed command has changed, and who asked
 * for it. The timeline is built on this (docs/internals/events.md).
 *
 * Watching never touches the step that makes the image. If an entry holds an administrative command
 * among others, the commands are applied once more to scratch images, so that each has its own
 * delta. The watcher is shown them after the image was published (EJ3).
 *
 * Thread: the meta thread. For a long entry, the preparation runs on the apply thread.
 */
#ifndef FLUXMQ_RAFT_META_APPLY_WATCHER_H
#define FLUXMQ_RAFT_META_APPLY_WATCHER_H

#include "raft-meta/fsm/fsm.h"

struct submission;

struct applied_command {
    /* If the delta covers several commands of the nodes themselves, this is the first. */
    const MetaCommand *command;
    const MetaOutcome *outcome; /* only of AlterUsers and DeleteAcls */
    const struct image_delta *delta;
    int position;   /* among those of its entry */
    void *prepared; /* what the watcher's prepare() has returned, or NULL */
};

struct apply_watcher {
    /* For every entry, also while the log is loaded. Returns whether its commands are wanted. */
    bool (*on_entry)(struct apply_watcher *w, const struct image *after);
    /* Never for a refused command, or for the retry of one that was applied before. */
    void (*on_command)(struct apply_watcher *w, const struct applied_command *c);
    /* A snapshot has replaced the image. */
    void (*on_snapshot)(struct apply_watcher *w, const struct image *after);
    /* Optional. It does the part of on_command() that grows with the delta, on any thread. The
     * command may still lack its principal. The result is released with free(). */
    void *(*prepare)(const struct applied_command *c);
};

/* ---- for the quorum ---- */

/* False for the frequent commands, which change nothing that a watcher is shown. */
bool command_is_watched(const MetaCommand *c);
/* Below PRINCIPALS_LEVEL, this moves the principal from the command to the submission. */
void submission_withhold_principal(struct submission *s, const struct image *i);

/* It starts zeroed. */
struct watched_entry {
    struct watched_command *commands;
    int count;
    bool is_prepared;
};

/* Calls fsm_apply(), and takes over the command. That stays valid until watched_entry_clear(). */
MetaOutcome *watched_entry_apply(struct watched_entry *e, struct fsm_step *s, MetaCommand *c);
/* Does the costly part of watched_entry_show() in advance. `w` may be NULL. */
void watched_entry_prepare(struct watched_entry *e, const struct apply_watcher *w,
                           const struct image_delta *delta);
void watched_entry_show(struct watched_entry *e, struct apply_watcher *w,
                        const struct image_delta *delta);
void watched_entry_clear(struct watched_entry *e);

#endif
