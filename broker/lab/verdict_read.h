/* broker/lab/verdict_read.h -- reads the input topics and the output, and passes them to the cores.
 *
 * Thread: the main thread. Calls block, and record their failure in `a`.
 */
#ifndef FLUXMQ_BROKER_LAB_VERDICT_READ_H
#define FLUXMQ_BROKER_LAB_VERDICT_READ_H

#include "broker/lab/comparison.h"
#include "broker/lab/verdict.h"

/* Set the first group of fields, and zero the rest. */
struct verdict_reading {
    const struct verdict_options *o;
    struct verdict_core *core;
    struct comparison *comparison; /* NULL without a reference, and while that is recorded */
    struct reference *recording;   /* NULL, or it gets the output */
    bool is_final;                 /* the output command gets more time, and more attempts */

    uint64_t digest; /* of the output; 0 if that is empty */
    bool is_torn;    /* the sink's last line has no end, so it may be incomplete */
};

MUST_USE bool verdict_read(struct verdict_reading *r, struct admin *a);
/* Reads only the sink, and sets the digest and the core's count of output records. */
MUST_USE bool verdict_read_sink(struct verdict_reading *r, struct errmsg *why);

#endif
