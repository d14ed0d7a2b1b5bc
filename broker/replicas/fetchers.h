/* broker/replicas/fetchers.h -- whom this node follows, for all its replicas (Kafka's
 * ReplicaFetcherManager).
 *
 * Each leader has num.replica.fetchers connections (peer_fetch), on the workers' loops; a
 * partition is always on the same one of them. The replica manager tells of every change of a
 * replica's state; what follows from it is posted to the loops.
 *
 * Thread: any. Lock order: fetchers, then replica.
 */
#ifndef FLUXMQ_BROKER_FETCHERS_H
#define FLUXMQ_BROKER_FETCHERS_H

#include "broker/context/lost_links.h"
#include "protocol/base/env.h"
#include "protocol/base/logger.h"
#include "protocol/base/metrics.h"
#include "replication/replica_fetcher.h"
#include "replication/replica_manager.h"

struct fetchers;
struct worker;

struct fetchers_options {
    struct env *env;
    struct logger *logger;
    struct replica_manager *replicas; /* observed from now on */
    int32_t node_id;
    struct loop *const *loops;     /* copied */
    struct worker *const *workers; /* of those loops; NULL: no fetcher moves */
    int loop_count;
    int shards;                          /* num.replica.fetchers */
    struct replica_fetcher_config fetch; /* replica.fetch.*, replica.socket.timeout.ms */
    size_t request_bytes_max; /* socket.request.max.bytes: no batch of a leader's log is larger */
    uint64_t connect_timeout_ns;
    int reserved_port;             /* see peer_link.h */
    struct stream_layer *layer;    /* NULL: plaintext */
    struct sasl_login *login;      /* NULL: no SASL */
    struct lost_links *lost_links; /* learns of lost connections to leaders; may be NULL */
};

/* Returns how long a Fetch waits, given replica.fetch.wait.max.ms and replica.lag.time.max.ms. */
int32_t fetchers_wait_ms(int32_t wait_max_ms, int64_t lag_max_ms);

/* Before the first replica is added. */
struct fetchers *fetchers_new(const struct fetchers_options *o);
void fetchers_register_metrics(struct fetchers *f, struct metrics *m);
/* The broker epoch of this node's registration. Nothing is fetched before it is set. */
void fetchers_set_self(struct fetchers *f, int64_t broker_epoch);
/* Where node `id` is reached by the inter-broker listener, and the token for it
 * (broker/replicas/follower_token.h). */
void fetchers_set_peer(struct fetchers *f, int32_t id, const char *host, int port,
                       const struct uuid *token);
/* Ends all; `m` is posted once nothing is on the pool any more. Before the logs close and before
 * the loops end. */
void fetchers_end(struct fetchers *f, struct loop *loop, struct message *m);
/* After the loops have ended and the replica manager is gone. */
void fetchers_free(struct fetchers *f);

struct silent_leader {
    int32_t id;
    int64_t for_ms;
};
/* Lists at most `max` leaders whose response is `late_ms` overdue, and returns their number. */
int fetchers_silent_leaders(struct fetchers *f, int64_t late_ms, struct silent_leader *out,
                            int max);

#define FETCH_FINDING_SIZE 256
/* Whether this replica has stopped following its leader for what does not pass by itself, and why,
 * in words: as it was within the last second. A full disk has its own finding, so the appends that
 * it refuses do not count. */
bool fetchers_finding(struct fetchers *f, const struct log_identity *id, bool disk_is_full,
                      char out[FETCH_FINDING_SIZE]);

#endif
