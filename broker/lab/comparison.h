/* broker/lab/comparison.h -- compares an output with the reference.
 *
 * The core has read the input, and is passed each output record first. It counts the anomalies,
 * recognizes aborted input, and traces a record to its input if that has the same identity.
 *
 * Thread: one; no I/O.
 */
#ifndef FLUXMQ_BROKER_LAB_COMPARISON_H
#define FLUXMQ_BROKER_LAB_COMPARISON_H

#include "broker/lab/reference.h"

struct comparison {
    struct verdict_core *core;
    const struct reference *expected;
    struct reference actual;
    int64_t uncertain; /* differences that are not yet anomalies */
};

void comparison_init(struct comparison *c, struct verdict_core *core,
                     const struct reference *expected);
void comparison_deinit(struct comparison *c);

void comparison_add(struct comparison *c, struct canon_row text, struct record_place place,
                    uint64_t identity);
/* Call it after the whole output. It sets the core's `missing`. */
void comparison_end(struct comparison *c);
void comparison_explain(const struct comparison *c, json_t *doubts);

#endif
