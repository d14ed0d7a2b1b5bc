/* bench/micro/vector/forms.h -- times several forms of one computation against each other. */
#ifndef FLUXMQ_BENCH_FORMS_H
#define FLUXMQ_BENCH_FORMS_H

#include "protocol/base/env.h"

#define AVX2      __attribute__((target("avx2")))
#define FORMS_MAX 6
#define NOW_MS    INT64_C(1700000000000)

struct form {
    const char *name;
    uint64_t (*run)(void *input); /* returns a digest of its result */
};

struct comparison {
    void *input;
    void (*prepare)(void *input); /* runs before each run and is not timed; may be NULL */
    double units;                 /* the time of a run is divided by this */
    struct form forms[FORMS_MAX]; /* a form without a name ends the list */
};

/* Prints one line with the median CPU time of each form in nanoseconds. The forms take turns, and
 * the program stops if their digests differ. */
void compare(const struct comparison *c, const char *label, ...) PRINTF(2, 3);

/* Returns the same sequence in every run of the program. */
uint32_t next_random(uint64_t *state);

/* Returns an empty file that has no name any more. */
struct file *scratch_file(struct env *env);
int scratch_descriptor(void);

void bench_validation(void);
void bench_recovery(struct env *env);
void bench_index(struct env *env);
void bench_copy(void);

#endif
