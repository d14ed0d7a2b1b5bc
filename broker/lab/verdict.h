/* broker/lab/verdict.h -- reads an application's input and output, and checks its promise.
 *
 * Thread: the main thread. Calls block.
 */
#ifndef FLUXMQ_BROKER_LAB_VERDICT_H
#define FLUXMQ_BROKER_LAB_VERDICT_H

#include "broker/client/admin.h"
#include "broker/lab/identity.h"
#include "broker/lab/timeline.h"

#define VERDICT_COMMAND_MS 60000 /* for --reset-command, and the last --output-command */

struct guardian;
struct reference;
struct shell;

/* It is all borrowed. */
struct verdict_options {
    const char *input, *output, *id, *promise; /* as the user gave them; `input` may have commas */
    /* The application's commits prove nothing about its output. So a missing record is lost only if
     * a later one of its input partition is in the output, and otherwise it may still come. */
    bool needs_successor;
    const char *sink;    /* NULL, or the command that prints the output; `output` is then NULL */
    const char *reset;   /* NULL, or the command that runs before the application */
    struct shell *shell; /* runs both; verdict_begin() fills it */
    const char *dead_letter;     /* NULL, or the topic whose records the output may lack */
    struct reference *reference; /* NULL, or the output of a run without faults */
    bool is_recording;           /* this run has no faults, and verdict_run() fills `reference` */
    bool compares_last;          /* only the last value of each key counts */
    const char *const *ignored;  /* NULL, or the fields that are not compared, up to a NULL */
    /* Set by verdict_options_parse(). */
    struct identity identity;
    unsigned forbidden; /* a bit for each kind of anomaly that breaks the promise */
};

/* It needs `input`, and `output` or `sink`. A NULL `id` means "key", and a NULL `promise`
 * "at-least-once". */
MUST_USE bool verdict_options_parse(struct verdict_options *o, struct errmsg *why);
/* Completes the parsed options of `lab check` from the lab's own. If both name the same input and
 * output, the check uses the lab's reference, and by default its dead-letter topic. */
MUST_USE bool verdict_options_inherit(struct verdict_options *o, const struct verdict_options *lab,
                                      struct errmsg *why);

/* Each lab calls it once, before the application starts, even without `input`. It runs the reset
 * command, and looks at the sink. The variables and the guardian must last as long as the lab. */
MUST_USE bool verdict_begin(const struct verdict_options *o, const char *const *variables,
                            const struct guardian *guardian, struct errmsg *why);

/* Returns a new object for report_new(). If the topics cannot be read, its verdict is "unknown".
 *
 * Unless the application `has_caught_up`, a missing record is not called lost, and the verdict is
 * not "valid". If `report_dir` is not NULL, it is created, and gets a file with all anomalies. */
json_t *verdict_run(struct admin *a, const struct verdict_options *o, struct lab_timeline *t,
                    bool has_caught_up, const char *report_dir);

/* The output in the middle of a run. */
struct verdict_state {
    /* An anomaly other than `aborted` breaks the promise, whatever the application writes later. */
    bool is_broken;
    /* The records that the output lacks, or the keys whose last value differs from the reference.
     * It is -1 if a read has failed, or if the reference is being recorded. */
    int64_t missing;
    /* The missing records after which a later one of their input partition is in the output. It is
     * -1 with a reference, or if a read has failed. */
    int64_t overtaken;
    int64_t aborted; /* the output records that stem from aborted input */
    uint64_t digest; /* it changes whenever the output does; 0 if a read has failed */
};

struct verdict_state verdict_probe(struct admin *a, const struct verdict_options *o,
                                   struct lab_timeline *t);

#endif
