/* broker/lab/verdict_list.h -- the anomalies of a check, each with the fault before it. The first
 * ones of each kind stay in memory, and all go to a file.
 *
 * Thread: one.
 */
#ifndef FLUXMQ_BROKER_LAB_VERDICT_LIST_H
#define FLUXMQ_BROKER_LAB_VERDICT_LIST_H

#include <stdio.h>

#include "broker/lab/timeline.h"
#include "broker/lab/verdict_core.h"

#define VERDICT_LISTED_MAX   250 /* of each kind */
#define VERDICT_ID_BYTES_MAX 200 /* that are shown of an identity or a value */

/* Set the first group of fields, and zero the rest. */
struct verdict_list {
    struct lab_timeline *timeline;
    struct str input, output;            /* the topics; `output` is null for a sink */
    unsigned kinds;                      /* a bit for each kind to list */
    json_t *rows;                        /* an array; borrowed */
    FILE *file;                          /* may be NULL */
    const struct verdict_inputs *inputs; /* may be NULL, if there is one input topic */

    int64_t counts[ANOMALY_KINDS], omitted;
    int64_t by_fault[LAB_TIMELINE_EVENTS_MAX + 1];
};

/* `ctx` is the list. */
void verdict_list_add(void *ctx, const struct anomaly *a);
bool verdict_list_excuses_order(void *ctx, struct record_place place);

#endif
