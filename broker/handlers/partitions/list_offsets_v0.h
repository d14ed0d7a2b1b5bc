/* broker/handlers/partitions/list_offsets_v0.h -- translates version 0 of ListOffsets to the
 * structs of the later versions and back, so that one handler serves all.
 *
 * dispatch.c admits this version only while offsets.export.topic is set. A response has at most one
 * offset for each partition. Both functions return false if the request's arena is used up.
 */
#ifndef FLUXMQ_BROKER_HANDLERS_LIST_OFFSETS_V0_H
#define FLUXMQ_BROKER_HANDLERS_LIST_OFFSETS_V0_H

#include "broker/network/request.h"

/* Replaces r->body with a list_offsets_request, and sets r->response to a list_offsets_response. */
MUST_USE bool list_offsets_v0_begin(struct request *r);
/* Replaces r->response with the response of version 0. */
MUST_USE bool list_offsets_v0_end(struct request *r);

#endif
