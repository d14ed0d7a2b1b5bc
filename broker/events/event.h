/* broker/events/event.h -- one entry of a node's timeline (docs/internals/events.md).
 *
 * An event is either derived from a committed entry of the metadata log, and then every node has
 * it, or it is an observation of one node.
 *
 * Thread: any; no state. Ownership: an event borrows its texts.
 */
#ifndef FLUXMQ_BROKER_EVENTS_EVENT_H
#define FLUXMQ_BROKER_EVENTS_EVENT_H

#include "protocol/base/bytes.h"

#define EVENT_NAME_BYTES_MAX      512
#define EVENT_PRINCIPAL_BYTES_MAX 256
#define EVENT_TEXT_BYTES_MAX      1400
#define EVENT_TOPIC_HASHES_MAX    16384

/* The file and the protocol carry event_kind_name(), so these numbers may change. The changes by
 * principals come first, because event_log.c gives them more lines. */
enum event_kind {
    EVENT_TOPIC_CREATED,
    EVENT_TOPIC_DELETED,
    EVENT_DELETED_TOPIC_ERASED,
    EVENT_PARTITIONS_ADDED,
    EVENT_RECORDS_DELETED,
    EVENT_CONFIG_CHANGED,
    EVENT_QUOTA_CHANGED,
    EVENT_ACL_CREATED,
    EVENT_ACL_DELETED,
    EVENT_USER_CHANGED,
    EVENT_SHARE_OFFSETS_RESET,
    EVENT_SHARE_OFFSETS_DELETED,
    EVENT_SHARE_GROUP_DELETED,
    EVENT_SHARE_DROPS_CLEARED,
    EVENT_TIER_CLAIMED,
    EVENT_TIER_ADOPTED,
    EVENT_TIER_RESTORED,
    EVENT_TIER_FOLDER_RETIRED,
    EVENT_TIER_FOLDER_DELETED,
    EVENT_FEATURE_CHANGED,

    EVENT_PARTITION_OFFLINE,
    EVENT_PARTITION_ONLINE,
    EVENT_MIN_ISR_LOST,
    EVENT_MIN_ISR_REGAINED,
    EVENT_FOLLOWER_LAGGED,
    EVENT_LEADER_CHANGED,
    EVENT_UNCLEAN_ELECTION,
    EVENT_GROUP_REWOUND,
    EVENT_REPLICA_OFFLINE,
    EVENT_REPLICA_ONLINE,
    EVENT_MOVE_STARTED,
    EVENT_MOVE_FINISHED,
    EVENT_MOVE_CANCELLED,

    EVENT_NODE_FENCED,
    EVENT_NODE_UNFENCED,
    EVENT_NODE_SHUTTING_DOWN,
    EVENT_NODE_UNREGISTERED,
    EVENT_DISK_DEMOTED,
    EVENT_DISK_REINSTATED,
    EVENT_MAINTENANCE_CHANGED,
    EVENT_VOTER_CHANGED,
    EVENT_LINK_CHANGED,
    EVENT_MIRROR_CHANGED,
    EVENT_MIRROR_TRIMMED,

    EVENT_NODE_STARTED,
    EVENT_NODE_STOPPED,
    EVENT_NODE_STALLED,
    EVENT_MOVE_PROGRESS,
    EVENT_HEALING_WAITS,
    EVENT_QUORUM_ELECTED,
    EVENT_QUORUM_LOST,
    EVENT_QUORUM_REGAINED,
    EVENT_PEER_LOST,
    EVENT_PEER_SLOW,
    EVENT_PEER_REGAINED,
    EVENT_DISK_FAILED,
    EVENT_DISK_FULL,
    EVENT_DISK_SLOW,
    EVENT_DISK_STALLED,
    EVENT_DISK_RECOVERED,
    EVENT_DISK_MOVE_STARTED,
    EVENT_DISK_MOVE_FINISHED,
    EVENT_DISK_MOVE_CANCELLED,
    EVENT_REPLICA_REMADE,
    EVENT_DESCRIPTORS_EXHAUSTED,
    EVENT_CONNECTIONS_REFUSED,
    EVENT_METADATA_RECOVERED,
    EVENT_SALVAGE_CHANGED,
    EVENT_GROUPS_EVICTED,
    EVENT_SHARE_RECORDS_LOST,
    EVENT_SHARE_RECORDS_DROPPED,
    EVENT_SHARE_STATE_TRUNCATED,
    EVENT_TIER_LOG_REPAIRED,
    EVENT_HISTORY_GAP, /* this node has missed events, which other nodes may have */

    EVENT_KIND_COUNT
};

/* The right that a caller needs to see an event (EJ6). The file stores these numbers. */
enum event_scope {
    EVENT_SCOPE_CLUSTER = 0,        /* Describe on the cluster */
    EVENT_SCOPE_CLUSTER_CONFIG = 1, /* DescribeConfigs on the cluster */
    EVENT_SCOPE_TOPIC = 2,          /* Describe on the topic `name` */
    EVENT_SCOPE_TOPIC_CONFIG = 3,   /* DescribeConfigs on the topic `name` */
    EVENT_SCOPE_GROUP_CONFIG = 4,   /* DescribeConfigs on the group `name` */
    /* A summary of many topics, which names none of them. It needs Describe on the cluster, or on
     * the topic that the caller asked for. */
    EVENT_SCOPE_MANY_TOPICS = 5,
    EVENT_SCOPE_GROUP = 6, /* Describe on the group `name` */
    EVENT_SCOPE_COUNT
};

struct event {
    /* Events with the same id are the same event, on whichever nodes they were found (EJ1). If only
     * one of the copies has a principal, a reader keeps that copy. */
    uint64_t id;
    /* Its place in this node's journal. It grows, also across restarts, and is below 2^63. */
    uint64_t sequence;
    uint64_t index;  /* of the entry in the metadata log; 0: an observation of one node */
    int64_t time_ms; /* Unix time at which it happened. It need not grow with `sequence`. */
    enum event_kind kind;
    enum event_scope scope;
    int32_t node;            /* the node that it is about; -1: none */
    int32_t partition_count; /* how many partitions it is about */
    int32_t topic_count;     /* 1 in the scopes of one topic */
    struct str name;         /* the topic, group, link, user or feature; may be empty */
    struct str principal;    /* as in "User:alice" or "Link:old"; empty: none, or unknown */
    /* A sentence that says all but the time and the principal. It holds no secret, and no name of
     * a topic or group other than `name`. All three texts are UTF-8 without control characters. */
    struct str text;
    /* For EVENT_SCOPE_MANY_TOPICS: event_topic_hash() of up to EVENT_TOPIC_HASHES_MAX topics. They
     * never leave the node. */
    const uint32_t *topic_hashes;
    int32_t topic_hash_count;
};

/* A stable name, such as "partition_offline". */
const char *event_kind_name(enum event_kind kind);
MUST_USE bool event_kind_parse(struct str name, enum event_kind *out);
/* Whether events of the kind are logged as WARN instead of INFO. */
bool event_kind_is_warning(enum event_kind kind);

enum event_match {
    EVENT_MATCH_NO,
    EVENT_MATCH_MAYBE, /* a summary with too many topics to remember, or a gap in the history */
    EVENT_MATCH_YES,
};
enum event_match event_matches_topic(const struct event *e, struct str topic);
uint32_t event_topic_hash(struct str topic);
/* Mixes a number or a text into an id. */
uint64_t event_id_mix(uint64_t id, uint64_t value);
uint64_t event_id_mix_text(uint64_t id, struct str text);

#endif
