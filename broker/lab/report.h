/* broker/lab/report.h -- the result of a lab, as JSON, text, a page and JUnit XML.
 *
 * The other forms are made from the JSON alone, so it can cross the control socket first.
 *
 * Thread: any.
 */
#ifndef FLUXMQ_BROKER_LAB_REPORT_H
#define FLUXMQ_BROKER_LAB_REPORT_H

#include <stdio.h>

#include "broker/lab/timeline.h"
#include "protocol/base/err.h"

/* Each text may be NULL. */
struct report_run {
    int64_t seed;
    int32_t nodes;
    const char *command; /* the application, quoted for a shell */
    const char *repeat;  /* the command line that repeats the schedule */
    const char *failure; /* makes the run invalid, as in "the command exited with 1" */
    const char *doubt;   /* makes it unknown, unless it is invalid */
    /* Arrays of texts, and of {name, text, reason, important}. They are copied, and may be NULL. A
     * row is shown as "Not tried: TEXT, because REASON." */
    json_t *tried, *not_tried;
};

/* Returns what --json prints, to which the caller may add fields. It takes over `check`, which is
 * the result of verdict_run(), or NULL if the run has no promise. */
json_t *report_new(const struct report_run *run, struct lab_timeline *t, json_t *check);
/* Takes over a text. A valid report becomes unknown. */
void report_add_doubt(json_t *report, json_t *reason);
/* 0 for valid, 1 for invalid and 3 for unknown. */
int report_exit_code(const json_t *report);

void report_print(const json_t *report, FILE *out);
void report_print_faults(const json_t *report, FILE *out);
void report_page(const json_t *report, FILE *out);
void report_junit(const json_t *report, FILE *out);
/* Creates the directory if needed, and writes timeline.html, junit.xml and report.json. */
MUST_USE bool report_write(const json_t *report, const char *dir, struct errmsg *why);
/* Fails if the directory cannot be written. Removes an earlier report, which would pass for that of
 * a lab that is killed. */
MUST_USE bool report_prepare(const char *dir, struct errmsg *why);

#endif
