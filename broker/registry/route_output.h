/* broker/registry/route_output.h -- lists and schemas in a response. */
#ifndef FLUXMQ_BROKER_REGISTRY_ROUTE_OUTPUT_H
#define FLUXMQ_BROKER_REGISTRY_ROUTE_OUTPUT_H

#include "broker/registry/route.h"

/* A JSON array that obeys the parameters `offset` and `limit`:
 *
 *     if (!route_list_begin(r))
 *         return;
 *     for (each candidate, while route_list_goes_on(r))
 *         if (it matches && route_list_takes(r))
 *             write it;
 *     route_list_end(r);
 *
 * If the run fails within the loop, route_list_end() does nothing. */
MUST_USE bool route_list_begin(struct route *r);
bool route_list_goes_on(struct route *r);
bool route_list_takes(struct route *r);
void route_list_end(struct route *r);

void route_put_subject(struct route *r, struct str key);
/* The schema's text in the form that the parameter `format` asks for. It is valid until the next
 * use of `r->text`. */
MUST_USE bool route_schema_text(struct route *r, const struct stored_schema *s, struct str *out);
/* The members that describe a schema, without the braces. */
void route_put_schema_members(struct route *r, const struct stored_schema *s, struct str text);
/* The members of a version and of its schema, without the braces. */
MUST_USE bool route_put_version_members(struct route *r, const struct subject_version *v);
/* The same as an object. */
void route_put_version(struct route *r, const struct subject_version *v);

#endif
