/* broker/status/notes.h -- the parts of the report that say how far it can be trusted, the problems
 * of nodes, and the topics that have one replica.
 */
#ifndef FLUXMQ_BROKER_STATUS_NOTES_H
#define FLUXMQ_BROKER_STATUS_NOTES_H

#include <jansson.h>

#include "broker/status/findings.h"

/* A stale view cannot tell that no partition is in trouble, so a count of 0 then becomes -1. */
int64_t status_notes_count(const struct cluster_status *s, int64_t count);
void status_notes_print_age(const struct cluster_status *s, struct text *t);
void status_notes_print_problems(const struct cluster_status *s, int limit, struct text *t);
/* Prints the moves of healing and between disks, the topics with one replica or without synced
 * writes, and what the report lacks. */
void status_notes_print(const struct cluster_status *s, int limit, struct text *t);
/* Adds all of these to the report. */
void status_notes_put(const struct cluster_status *s, int limit, json_t *report);

#endif
