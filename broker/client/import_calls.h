/* broker/client/import_calls.h -- the calls of the REST API that carry out the steps of a plan.
 *
 * Thread:    any; no I/O.
 * Ownership: a request lies in the arena, and in `body`. Its target is null if the arena is full.
 */
#ifndef FLUXMQ_BROKER_CLIENT_IMPORT_CALLS_H
#define FLUXMQ_BROKER_CLIENT_IMPORT_CALLS_H

#include "broker/client/import_plan.h"

/* Begins the JSON object of a registration, and leaves it open for further members. */
void import_calls_begin_body(const struct registry_schema *s, struct buffer *out);

/* The subject must be in IMPORT mode for this one. */
struct registry_request import_calls_add(struct arena *a, const struct copied_version *v,
                                         struct buffer *body);
struct registry_request import_calls_soft_delete(struct arena *a, const struct registry_schema *s);

/* A PUT keeps the members that it does not name, so a config may have to be removed first. The
 * removal may get the status 404. Either method is NULL if that call is not needed. */
void import_calls_config(struct arena *a, const struct import_scope *s,
                         struct registry_request *removal, struct registry_request *put);
/* The body of that PUT. It is null if the scope has no config. */
struct str import_calls_config_body(struct arena *a, const struct copied_scope *s);

#endif
