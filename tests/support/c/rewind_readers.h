/* tests/support/c/rewind_readers.h -- the consumers and the oracle in the model of Q48.
 *
 * Consumers do not influence the cluster or each other. So a world carries every consumer that its
 * history allows at once: one for each position that was readable at any moment. Each may stall
 * there, commit at any later moment, or ask the leader where its epoch ends. Every offset that the
 * state machine stores for one of them is carried along too. A new consumer may begin there, but
 * one that names epochs validates that position before it commits.
 *
 * The oracle only knows which records each consumer was given. It reports a *skip* if the log has
 * another record below the consumer's offset, or ends below that offset.
 *
 * No consumer stalls for longer than LATE_COMMIT_MS. A consumer without leader epochs is a member
 * of a classic group, because nothing else tells its late commits from new ones.
 *
 * One skip is excused. An offset without an epoch may pass records of the backup's own epochs if a
 * restore has forgotten an unclean election. It looks the same as an offset of a quiet partition.
 */
#ifndef FLUXMQ_TESTS_REWIND_READERS_H
#define FLUXMQ_TESTS_REWIND_READERS_H

#include "tests/support/c/rewind_world.h"

#define HISTORY_STEPS 20

struct history {
    struct step steps[HISTORY_STEPS];
    uint8_t count;
};

struct readers {
    struct reader *v;
    size_t count, capacity;
};

struct verdict {
    char text[256]; /* of the first violation, or empty */
    struct history history;
    uint64_t checks, moves, excuses;
};

void readers_copy(struct readers *to, const struct readers *from);
/* Adds the consumers of another history that has led to the same world. */
void readers_merge(struct readers *to, const struct readers *from);
void readers_deinit(struct readers *r);

/* Takes the step in the world, and follows it with the consumers. */
void readers_step(struct readers *r, struct world *w, struct step s, struct verdict *v);
/* Every consumer does all that it can do in this world. `h` is a history that leads there. */
void readers_act(struct readers *r, const struct world *w, const struct history *h,
                 struct verdict *v);

#endif
