/* broker/share/share_replies.h -- serves the calls of one caller on this node, and holds each reply
 * until it is final. The caller is a worker's own client, or a connection of another node.
 *
 * SH1: a load or a write succeeds only when its record is below the high watermark of the state
 * partition, with a sufficient ISR, and this node has led that partition ever since the append.
 *
 * Replies become final in any order, so a slow state partition delays no other.
 *
 * Thread: the worker's.
 */
#ifndef FLUXMQ_BROKER_SHARE_REPLIES_H
#define FLUXMQ_BROKER_SHARE_REPLIES_H

#include "protocol/wire/api.h"

struct share_replies;
struct worker;

/* If replies that had to wait have become final, on_final() runs from the loop. It may free them
 * all with share_replies_free(). */
struct share_replies *share_replies_new(struct worker *w, void (*on_final)(void *ctx), void *ctx);
void share_replies_free(struct share_replies *q);

/* Serves a call of any kind. Its reply may be final at once. */
void share_replies_serve(struct share_replies *q,
                         const struct peer_share_request_peer_share_call *call,
                         uint64_t caller_index);
/* The replies that have waited for share.coordinator.write.timeout.ms become errors. */
void share_replies_expire(struct share_replies *q);

int32_t share_replies_final_count(const struct share_replies *q);
/* Takes the oldest final reply, which must exist. Returns the memory of its value, or NULL. The
 * caller frees that. */
MUST_USE void *share_replies_take(struct share_replies *q,
                                  struct peer_share_response_peer_share_result *out);

#endif
