/* broker/lab/verdict.h -- reads an application's input and output, and checks its promise.
 *
 * Thread: one. verdict_run() blocks.
 */
#ifndef FLUXMQ_BROKER_LAB_VERDICT_H
#define FLUXMQ_BROKER_LAB_VERDICT_H

#include "broker/client/admin.h"
#include "broker/lab/identity.h"
#include "broker/lab/timeline.h"

struct verdict_options {
    const char *input, *output, *id, *promise; /* as the user gave them; borrowed */
    /* Set by verdict_options_parse(). */
    struct identity identity;
    unsigned forbidden; /* a bit for each kind of anomaly that breaks the promise */
};

/* The topics are required. A NULL `id` means "key", and a NULL `promise` "at-least-once". */
MUST_USE bool verdict_options_parse(struct verdict_options *o, struct errmsg *why);

/* Returns a new object for report_new(). If the topics cannot be read, its verdict is "unknown".
 *
 * Unless the application `has_caught_up`, a missing record is not called lost, and the verdict is
 * not "valid". If `report_dir` is not NULL, it is created, and gets a file with all anomalies. */
json_t *verdict_run(struct admin *a, const struct verdict_options *o, struct lab_timeline *t,
                    bool has_caught_up, const char *report_dir);

#endif
