/* raft-meta/quorum/feed_server.h -- a voter sends the committed log to its observers.
 *
 * An observer gets the entries that the voter has applied. If its next entry is no longer in the
 * voter's memory, or if it has nothing yet, it gets a snapshot of the image first (feed_offer.h).
 * Responses are sent ahead of their acknowledgements, within a window (feed_window.h).
 *
 * The entries that follow a snapshot are sent between its pieces, and the observer keeps them
 * until it has installed the snapshot. So the voter compacts its log as usual, however long a
 * transfer takes, and the observer can still go on from the snapshot.
 *
 * An observer of an older release opens no stream. Each of its requests gets one response, which is
 * as large as the window, and it fetches the entries after the snapshot from what is left of the
 * log.
 *
 * Thread: the meta loop's.
 */
#ifndef FLUXMQ_RAFT_META_FEED_SERVER_H
#define FLUXMQ_RAFT_META_FEED_SERVER_H

#include "protocol/base/metrics.h"
#include "raft-meta/transport/raft_transport.h"

#define FEED_RESPONSE_ENTRIES_MAX 256
/* A request with this index is meant for voters of older releases; see raft_feed.c. */
#define FEED_PARKING_INDEX INT64_MAX

struct raft_node;
struct peer_feed_request;
struct feed_server;

struct feed_server *feed_server_new(struct raft_node *n);
/* It must not be busy. */
void feed_server_free(struct feed_server *s);
bool feed_server_is_busy(const struct feed_server *s);
/* Whether feed_server_update() would send entries or a new leader. */
bool feed_server_has_news(const struct feed_server *s);
/* Sends what is due, and forgets the observers that have gone. */
void feed_server_update(struct feed_server *s);
/* Returns false if the request is malformed. */
MUST_USE bool feed_server_on_request(struct feed_server *s, const struct peer_identity *from,
                                     const struct peer_feed_request *m);
void feed_server_register_metrics(struct feed_server *s, struct metrics *m);

#endif
