/* bench/floor/floor_fetch.h -- the leader's side of Fetch, for consumers and for followers.
 *
 * A Fetch waits until it has any record or its time is over. A follower reads up to the end of the
 * log, and a consumer up to the high watermark, which is the lowest position of all replicas. A
 * connection has at most one fetch session, and its epochs are not checked.
 */
#ifndef FLUXMQ_BENCH_FLOOR_FETCH_H
#define FLUXMQ_BENCH_FLOOR_FETCH_H

#include "bench/floor/floor.h"
#include "protocol/wire/api.h"
#include "protocol/wire/frame.h"

/* Makes the Fetch wait. Returns false if there are too many readers, or if a consumer names a
 * partition that this node does not lead. */
bool floor_fetch_begin(struct floor_connection *c, const struct frame_header *header,
                       const struct fetch_request *in);
/* If a Fetch of this connection waits, appends its response to the output now. */
void floor_fetch_answer(struct floor_connection *c);
/* Answers each Fetch that has records or whose time is over. */
void floor_fetch_answer_due(struct floor *f);
/* Call it when the floor's `deadline_us` has passed. */
void floor_fetch_on_deadline(struct floor *f);
void floor_fetch_on_append(struct floor *f, struct floor_partition *p);
void floor_fetch_forget_topic(struct floor *f, const struct floor_topic *t);
void floor_fetch_forget_connection(struct floor_connection *c);

#endif
