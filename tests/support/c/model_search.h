/* tests/support/c/model_search.h -- tries every order of a small model's steps, up to a bound.
 *
 * The search is breadth first, so the first history that fails is a shortest one. A state is plain
 * bytes without pointers, and states with the same bytes are visited once.
 *
 * Thread: one. One search runs at a time.
 */
#ifndef FLUXMQ_TESTS_MODEL_SEARCH_H
#define FLUXMQ_TESTS_MODEL_SEARCH_H

#include <stdbool.h>
#include <stdint.h>

#include "protocol/base/check.h"

#define MODEL_KINDS_MAX 64

struct model_kind {
    const char *name;
    int argument_count;
    /* Returns false if the step is not possible. The state may then be left in any condition. */
    bool (*take)(void *state, int argument);
};

/* Steps from the first state, as in "write 0, crash 1". The search goes on from there. */
struct model_root {
    const char *steps;
    int depth;
};

struct model {
    size_t state_size;
    const void *first_state;
    const struct model_kind *kinds;
    int kind_count;
    const char *const *outcomes; /* the names of what model_note() counts */
    int outcome_count;
    const struct model_root *roots;
    int root_count;
    void (*check)(void *state); /* of each new state; may be NULL */
};

/* Fails the cmocka test if a rule is broken, or if a kind of step or an outcome was never reached.
 * The variable FLUXMQ_MODEL_DEPTH raises the depth of each root. */
void model_search(const struct model *m);
/* For steps and checks. The search ends when that function has returned. */
void model_require(bool holds, const char *format, ...) PRINTF(2, 3);
void model_note(int outcome);

/* Numbers 64-bit hashes in the order of their first appearance. It starts zeroed. */
struct model_set {
    struct model_slot *slots;
    uint32_t count, capacity;
};
/* If the hash is new, the result is the set's count before the call. */
uint32_t model_set_number(struct model_set *s, uint64_t hash);
void model_set_deinit(struct model_set *s);

#endif
