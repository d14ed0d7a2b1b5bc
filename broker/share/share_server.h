/* broker/share/share_server.h -- serves the share calls of other nodes (protocol/schema/peer/
 * share.msg).
 *
 * Kafka's protocol responds in order, but a slow state partition must not delay the others. So a
 * result is not tied to the request that brought its call:
 *   - The calls of one connection form a session, and each response has the session's final
 * results.
 *   - A request waits until a result is final, the next request arrives, or SHARE_POLL_MS is over.
 *   - While the caller lacks a result, it keeps a request outstanding, which may have no calls.
 *   - A session without a request is dropped after some seconds. If the caller then asks for its
 *     results, it gets SHARE_SESSION_NOT_FOUND, and repeats the calls.
 *
 * Thread: the request's worker.
 */
#ifndef FLUXMQ_BROKER_SHARE_SERVER_H
#define FLUXMQ_BROKER_SHARE_SERVER_H

#include "broker/network/request.h"

#define SHARE_POLL_MS 250
/* A request or a response takes no further item once it has so many items or bytes. */
#define SHARE_MESSAGE_ITEMS_MAX 1000
#define SHARE_MESSAGE_BYTES     ((size_t)256 << 10)

/* Ends `r`, which is a DescribeCluster from a registered broker, and has its response struct. */
void share_server_serve(struct request *r, const struct peer_share_request *in);
/* Ends `r` without serving its calls. */
void share_server_refuse(struct request *r, enum err e);
/* Drops the worker's sessions. */
void share_server_close(struct worker *w);

#endif
