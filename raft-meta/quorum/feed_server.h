/* raft-meta/quorum/feed_server.h -- a voter sends the committed log to its observers.
 *
 * An observer gets the entries that the voter has applied. If its next entry is no longer in the
 * voter's memory, or if it has nothing yet, it gets a snapshot of the image first (feed_offer.h).
 * Responses are sent ahead of their acknowledgements, within a window (feed_window.h).
 *
 * If an observer takes batches, the voter holds entries back until one concerns it (Q50), until
 * they reach FEED_BATCH_BYTES, or until it has been sent nothing for FEED_BATCH_NS. An observer
 * must apply its batch before its own next command, so batches are small.
 *
 * The entries that follow a snapshot are sent between its pieces, and the observer keeps them
 * until it has installed the snapshot. So the voter compacts its log as usual, however long a
 * transfer takes, and the observer can still go on from the snapshot.
 *
 * An observer of an older release opens no stream. Each of its requests gets one response, which is
 * as large as the window, and it fetches the entries after the snapshot from what is left of the
 * log.
 *
 * Thread: the meta loop's. The observers' sockets are on a thread of their own (transport/relay.h).
 */
#ifndef FLUXMQ_RAFT_META_FEED_SERVER_H
#define FLUXMQ_RAFT_META_FEED_SERVER_H

#include "protocol/base/metrics.h"
#include "protocol/base/stream_layer.h"
#include "raft-meta/transport/raft_transport.h"

#define FEED_RESPONSE_ENTRIES_MAX 256
#define FEED_BATCH_BYTES          ((size_t)8 << 10)
#define FEED_BATCH_NS             100000000u
/* A request with this index is meant for voters of older releases; see raft_feed.c. */
#define FEED_PARKING_INDEX INT64_MAX

struct concerns;
struct raft_node;
struct peer_feed_request;
struct feed_server;

struct feed_server *feed_server_new(struct raft_node *n);
/* It must not be busy. */
void feed_server_free(struct feed_server *s);
bool feed_server_is_busy(const struct feed_server *s);
/* Without this call, the observers' sockets stay on the meta loop. */
void feed_server_use_thread(struct feed_server *s, stream_detach_fn *detach);
/* The entry is about to be published. If `who` is NULL, it concerns every observer. */
void feed_server_on_entry(struct feed_server *s, uint64_t index, size_t size,
                          const struct concerns *who);
/* If entries are being held back from that process, the index up to which it has been sent the log.
 * Otherwise 0. The simulator checks Q50 with it. */
uint64_t feed_server_held_after(const struct feed_server *s, const struct peer_identity *who);
/* Whether feed_server_update() would send entries or a new leader. */
bool feed_server_has_news(const struct feed_server *s);
/* Sends what is due, and forgets the observers that have gone. */
void feed_server_update(struct feed_server *s);
/* Returns false if the request is malformed. */
MUST_USE bool feed_server_on_request(struct feed_server *s, const struct peer_identity *from,
                                     const struct peer_feed_request *m);
void feed_server_register_metrics(struct feed_server *s, struct metrics *m);

#endif
