/* broker/context/node_context.h -- the state that all threads of a node share.
 *
 * broker/node.c fills it. The parts in higher folders are only declared here.
 */
#ifndef FLUXMQ_BROKER_NODE_CONTEXT_H
#define FLUXMQ_BROKER_NODE_CONTEXT_H

#include "broker/config/config.h"
#include "broker/context/connection_limits.h"
#include "broker/context/lost_links.h"
#include "broker/context/offences.h"
#include "broker/context/stalled_followers.h"
#include "protocol/base/env.h"
#include "protocol/base/logger.h"
#include "protocol/base/metrics.h"
#include "raft-meta/quorum/raft_node.h"
#include "replication/fetch_session.h"
#include "replication/replica_manager.h"
#include "storage/dir/log_dir.h"

/* Lanes of this node's proposals [H13]: one command outstanding in each. */
enum node_lane {
    NODE_LANE_SELF = 1,           /* registration, leaving */
    NODE_LANE_REPLICAS = 2,       /* ISR proposals, replicas gone offline; unfencing, behind them */
    NODE_LANE_MARKERS = 4,        /* markers that are written or can be retired */
    NODE_LANE_TIER = 5,           /* uploads, retention and folders of tiered storage */
    NODE_LANE_KEPT = 6,           /* the offsets of the deleted partitions that this node has led */
    NODE_LANE_HEALING = 7,        /* the moves that this node starts as the controller */
    NODE_LANE_REMOVAL = 8,        /* removal offsets of compacted partitions */
    NODE_LANE_EXPORT = 9,         /* creation of offsets.export.topic */
    NODE_LANE_SCHEMAS = 10,       /* changes of the schema registry */
    NODE_LANE_LINK_ROUNDS = 11,   /* the commands of the links that this node coordinates */
    NODE_LANE_LINK_EPOCHS = 12,   /* source epochs and stops of the mirrors that this node leads */
    NODE_LANE_LINK_CUTS = 13,     /* their cuts and aborts */
    NODE_LANE_SHARE_TOPIC = 14,   /* creation of __share_group_state */
    NODE_LANE_SHARE_OFFSETS = 15, /* base offsets of the share partitions that this node leads */
    NODE_LANE_WORKER_0 = 16,
};
#define NODE_LANE_WORKER(i) ((uint32_t)(NODE_LANE_WORKER_0 + (i)))

struct audit;
struct dir_mover;
struct dir_refill;
struct fetchers;
struct healing_agent;
struct journal;
struct links;
struct load_report;
struct node_private;
struct quota_buckets;
struct recorder;
struct registry;
struct repairer;
struct sasl_listener;
struct sasl_login;
struct schema_cache;
struct scrubber;
struct share_leader;
struct share_sessions;
struct share_stores;
struct stream_layer;
struct supported_feature;
struct tier;
struct tls_listeners;
struct transitions;
struct worker;

struct node {
    struct env *env;
    struct logger *logger;
    struct audit *audit;       /* NULL: the audit log is off */
    struct journal *journal;   /* the timeline (broker/events/) */
    struct recorder *recorder; /* writes to it; NULL in unit tests */
    const struct config *config;
    const struct supported_feature *features; /* features.h */
    struct metrics *metrics;
    struct log_manager *logs;
    struct replica_manager *replicas;
    struct transitions *transitions;
    struct dir_mover *dir_mover;   /* NULL in unit tests */
    struct dir_refill *dir_refill; /* likewise */
    struct fetchers *fetchers;     /* NULL: this node follows nobody */
    struct scrubber *scrubber;     /* likewise */
    struct repairer *repairer;     /* NULL until the node has started */
    struct fetch_session_cache *fetch_sessions;
    _Atomic int32_t fetch_memo_room; /* the partitions that fetch memos may still add */
    struct share_sessions *share_sessions;
    struct metadata_listings *metadata_listings; /* NULL in unit tests */
    struct image_slot images;
    struct commit_history *commit_history;
    struct backup_slot *backup_slot;
    struct registry *registry;
    struct schema_cache *schemas;
    struct links *links;
    struct load_report *load_report;
    struct healing_agent *healing;
    struct tier *tier;                           /* NULL without tiered storage */
    _Atomic(struct share_stores *) share_stores; /* NULL until its first use */
    _Atomic int64_t share_sequence;              /* the last one of share_client_send() */
    _Atomic(struct share_leader *) share_leader; /* NULL until a share group is used */
    struct connection_limits connections;
    struct quota_buckets *quota_buckets;
    struct tls_listeners *tls; /* NULL: no listener uses TLS */
    /* TLS for each client listener and for connections between nodes. NULL means plaintext. */
    struct stream_layer *listener_layers[CONFIG_LISTENERS_MAX];
    struct stream_layer *inter_broker_layer, *controller_layer;
    struct stream_layer *reserved_layer; /* for inter.broker.reserved.port */
    struct offences offences;
    struct sasl_listener *sasl;    /* one for each listener; NULL if none has SASL */
    struct sasl_login *sasl_login; /* at other brokers; NULL: none is needed */
    struct lost_links lost_links;
    struct stalled_followers stalled_followers;
    struct raft_node *raft;
    struct loop *meta_loop;
    struct worker **workers;
    int worker_count;
    size_t group_part_bytes; /* see node_options */
    /* Each has one writer. Any thread reads them through the functions below. */
    _Atomic bool ready;                      /* written by node.c */
    _Atomic bool awaits_name;                /* written by name_wait.c */
    _Atomic int64_t broker_epoch;            /* written by membership.c */
    _Atomic int ports[CONFIG_LISTENERS_MAX]; /* written when the listeners are opened */
    /* When the next barrier for schema validation begins, and when the last successful one began.
     * All workers write them (produce_schema.c). */
    _Atomic uint64_t schema_barrier_planned_ns, schema_barrier_passed_ns;
    _Atomic int schema_large_checks; /* likewise; see SCHEMA_LARGE_CHECKS_MAX */
    _Atomic int schema_large_costly_checks;
    struct node_private *private;
};

bool node_is_ready(const struct node *n); /* any thread */
/* The epoch of the last registration, or -1 before the first one. Any thread. */
int64_t node_broker_epoch(const struct node *n);

/* Whether the image knows this life of the node; one that does not tells of an earlier one. */
static inline bool node_is_registered(const struct node *n, const struct image *i)
{
    const struct broker_image *me = image_broker(i, n->config->node_id);

    return me != NULL && me->epoch == node_broker_epoch(n);
}

/* The bound port of the i-th configured listener; 0 before it is bound. */
int node_listener_port(const struct node *n, int i);
/* Where clients of listener `name` reach the broker; NULL: it has no such listener. */
const struct endpoint_image *node_endpoint(const struct broker_image *b, const char *listener);
/* The same of the listener by which nodes replicate. */
const struct endpoint_image *node_peer_endpoint(const struct node *n, const struct broker_image *b);

#endif
