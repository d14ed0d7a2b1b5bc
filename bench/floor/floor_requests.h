/* bench/floor/floor_requests.h -- the few Kafka requests that the floor answers.
 *
 * Produce checks the CRC, decompresses and appends. It does not check an idempotent producer's
 * sequence numbers. The other requests do just enough for a client to get that far. The nodes share
 * no metadata, so each must get its own CreateTopics and DeleteTopics.
 */
#ifndef FLUXMQ_BENCH_FLOOR_REQUESTS_H
#define FLUXMQ_BENCH_FLOOR_REQUESTS_H

#include "bench/floor/floor.h"

/* Fills the response. Returns false to end the connection. */
typedef bool floor_handler(struct floor_connection *c, const void *request, void *response);

/* Appends the response to the connection's output, unless it is that of a Fetch. Returns false if
 * the request is not one that the floor knows. */
floor_frame_handler floor_answer;
/* Syncs the topics with flush.messages. Call it before the responses are sent. */
void floor_sync(struct floor *f);
/* Drops the holds of batches that all replicas now have, and touches their connections. */
void floor_release_holds(struct floor *f);

#endif
