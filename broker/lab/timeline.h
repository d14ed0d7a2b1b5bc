/* broker/lab/timeline.h -- what happened in a lab: faults, other events, risky settings, and how
 * far the application had read and written at each fault.
 *
 * Faults are numbered from 1. Period N lasts from fault N to the next one, so period 0 has no fault
 * before it. Offsets place a record in a period, because its timestamp may be anything.
 *
 * Thread:    any; it has a lock.
 * Ownership: texts are copied, and may have any bytes.
 * Units:     `*_ms` count from lab_timeline_new().
 */
#ifndef FLUXMQ_BROKER_LAB_TIMELINE_H
#define FLUXMQ_BROKER_LAB_TIMELINE_H

#include <jansson.h>

#include "protocol/base/bytes.h"

/* Further faults and events are only counted, and further risks and offsets are dropped. */
#define LAB_TIMELINE_EVENTS_MAX 10000
#define LAB_TIMELINE_RISKS_MAX  100
#define LAB_TIMELINE_RANGES_MAX 500000

struct lab_timeline;

struct lab_timeline *lab_timeline_new(void);
void lab_timeline_free(struct lab_timeline *t);

/* Call it at the moment when a fault takes effect, and only then. `name` is such as "kill", and the
 * text such as "killed node 2". Returns the fault's number. */
int32_t lab_timeline_fault(struct lab_timeline *t, const char *name, const char *fmt, ...)
    PRINTF(3, 4);
/* A fault that lasts has ended. Without this call, the fault is shown as a moment. */
void lab_timeline_end(struct lab_timeline *t, int32_t fault);
/* The fault has failed a batch for good, so later batches overtake it whatever the application
 * does. A record that is written in the fault's period may then overtake earlier ones. */
void lab_timeline_excuse_order(struct lab_timeline *t, int32_t fault);
bool lab_timeline_excuses_order(struct lab_timeline *t, int32_t period);
/* Something that is no fault. `name` is "application" for its starts and exits, or "lab". */
void lab_timeline_event(struct lab_timeline *t, const char *name, const char *fmt, ...)
    PRINTF(3, 4);
/* `setting` is such as "acks=1", and `text` says what can happen. Repeats are ignored. */
void lab_timeline_risk(struct lab_timeline *t, const char *setting, struct str client_id,
                       const char *text);

enum lab_flow {
    LAB_FETCHED,  /* a Fetch response has brought these offsets to the application */
    LAB_PRODUCED, /* a node has acknowledged them, even if the relay then drops the response */
};

/* Reports the offsets from `first` up to but not including `end`, of any topic. If the response
 * also sets off a fault, call this first. */
void lab_timeline_offsets(struct lab_timeline *t, enum lab_flow flow, struct str topic,
                          int32_t partition, int64_t first, int64_t end);

int32_t lab_timeline_fault_count(struct lab_timeline *t);
/* A new copy of the fault's row, or NULL if the list lacks it. */
json_t *lab_timeline_fault_json(struct lab_timeline *t, int32_t fault);
/* The period in which an offset was written, or -1 if the wire did not show it. */
int32_t lab_timeline_produced_in(struct lab_timeline *t, struct str topic, int32_t partition,
                                 int64_t offset);
/* Whether the offset is in the last batch that its partition acknowledged before a fault. */
bool lab_timeline_ends_period(struct lab_timeline *t, struct str topic, int32_t partition,
                              int64_t offset);
/* The last period up to `latest` in which an offset was fetched, or -1. */
int32_t lab_timeline_fetched_in(struct lab_timeline *t, struct str topic, int32_t partition,
                                int64_t offset, int32_t latest);
/* Something went wrong between two periods. Returns the first of the most disruptive faults between
 * them, or else the fault before both. 0 means none. */
int32_t lab_timeline_suspect(struct lab_timeline *t, int32_t from, int32_t to);
/* The same for a record that was overtaken in period `from`. It prefers an error or a lost
 * response, also the one that began that period, because a retry is what reorders records. */
int32_t lab_timeline_suspect_of_order(struct lab_timeline *t, int32_t from, int32_t to);
/* The last fault of this name up to a period, or 0. */
int32_t lab_timeline_last(struct lab_timeline *t, const char *name, int32_t period);

/* A new object with duration_ms, fault_count, faults, events, events_omitted, risks and traffic. */
json_t *lab_timeline_json(struct lab_timeline *t);

#endif
