/* broker/lab/lab.h -- one lab, from its start to its report. docs/internals/lab.md has the design.
 *
 * Thread: the main thread.
 */
#ifndef FLUXMQ_BROKER_LAB_LAB_H
#define FLUXMQ_BROKER_LAB_LAB_H

#include "broker/lab/fault.h"
#include "broker/lab/feed.h"

#define LAB_VERDICT_DEADLINE_MS 180000

struct lab_topic {
    struct str name;
    int32_t partitions;
};

/* It is all borrowed. Lists of texts end with NULL. */
struct lab_options {
    bool is_run; /* it ends with its command, and not by `lab down` */
    bool detaches, ends_with_stdin;
    bool keeps_stdout; /* the command's output goes to standard error */
    const char *dir, *report_dir;
    int32_t nodes;
    const char **overrides, **node_configs, **command;
    const char *command_text, *repeat_text;
    struct lab_topic *topics;
    int32_t topic_count;
    int64_t seed, deadline_ms; /* 0: no deadline */
    int64_t settle_ms;         /* 0: the default */
    int32_t instances;
    bool has_default_faults;
    struct fault *faults, *skipped;
    int32_t fault_count, skipped_count;
    struct verdict_options verdict; /* without `input`, there is none */
    struct feed *feed;              /* if there is a verdict */
    bool spreads_input; /* a run without faults writes its input in parts, and not at once */

    /* Called with the directory, the addresses and the nodes. */
    void (*on_ready)(void *ctx, const json_t *lab);
    /* Called for each fault that has taken effect. May be NULL. */
    void (*on_fault)(void *ctx, const json_t *fault);
    void *ctx;
};

/* Fails if this lab can never have the fault. */
MUST_USE bool lab_allows(const struct lab_options *o, const struct fault *f, struct errmsg *why);
/* Runs the lab to its end, and returns the exit code. A failure is recorded in `a`. If a run has
 * started its command, `*report` is set. A lab that detaches returns in both processes. */
int lab_main(const struct lab_options *o, struct admin *a, json_t **report);

#endif
