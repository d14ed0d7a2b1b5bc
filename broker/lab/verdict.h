/* broker/lab/verdict.h -- reads an application's input and output, and checks its promise.
 *
 * Thread: one. verdict_run() blocks.
 */
#ifndef FLUXMQ_BROKER_LAB_VERDICT_H
#define FLUXMQ_BROKER_LAB_VERDICT_H

#include "broker/client/admin.h"
#include "broker/lab/identity.h"
#include "broker/lab/timeline.h"

struct decoder;
struct reference;
struct sink;

struct verdict_options {
    const char *input, *output, *id, *promise; /* as the user gave them; borrowed */
    /* The application's commits prove nothing about its output. So a missing record is lost only if
     * a later one of its input partition is in the output, and otherwise it may still come. */
    bool needs_successor;
    struct sink *sink; /* NULL, or what is read in place of `output`, which is then NULL */
    struct reference *reference; /* NULL, or the output of a run without faults */
    bool is_recording;           /* this run has no faults, and verdict_run() fills `reference` */
    bool compares_last;          /* only the last value of each key counts */
    /* Set by verdict_options_parse(). */
    struct identity identity;
    unsigned forbidden;      /* a bit for each kind of anomaly that breaks the promise */
    struct decoder *decoder; /* only in the copy that a scan makes, since a cluster owns its ids */
};

/* The topics are required. A NULL `id` means "key", and a NULL `promise` "at-least-once". */
MUST_USE bool verdict_options_parse(struct verdict_options *o, struct errmsg *why);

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
