/* raft-meta/image/image.h -- what the whole cluster agrees on, as one immutable, counted value.
 *
 * The state machine makes a new image from the old one by each applied command, in O(change): the
 * ordered maps inside are persistent trees that share all they can. A node's image only moves
 * forward (P8). Readers take a reference and see one consistent state for as long as they hold it.
 *
 * Order: every iteration is by key (topic name, node id, resource), never by hash or pointer.
 * Thread: any; nothing reachable from an image ever changes. Ownership: what is looked up is
 * borrowed from the image.
 */
#ifndef FLUXMQ_RAFT_META_IMAGE_H
#define FLUXMQ_RAFT_META_IMAGE_H

#include <stdatomic.h>
#include <stdbool.h>
#include <stdint.h>

#include "protocol/base/bytes.h"
#include "protocol/base/env.h"
#include "protocol/base/late_directory.h"
#include "raft-meta/image/cluster_time.h"
#include "raft-meta/image/directory_health.h"
#include "raft-meta/image/group_table.h"

struct image;

struct image *image_ref(struct image *i);
void image_unref(struct image *i);

uint64_t image_index(const struct image *i);        /* of the last applied raft entry */
int64_t image_time_ms(const struct image *i);       /* of the last command; see cluster_time.h */
struct str image_cluster_id(const struct image *i); /* empty before the first command */

/* ---- brokers ---- */

struct endpoint_image {
    struct str listener, host; /* listener name in upper case as configured */
    int32_t port;
    int16_t
        security_protocol; /* Kafka's number: 0 PLAINTEXT, 1 SSL, 2 SASL_PLAINTEXT, 3 SASL_SSL */
};

struct broker_feature {
    struct str name;
    int16_t min, max; /* levels that this node's software supports */
};

struct broker_image {
    int32_t id;
    int64_t epoch; /* index of its registration */
    struct uuid incarnation;
    struct str rack; /* null: none */
    struct endpoint_image *endpoints;
    int32_t endpoint_count;
    struct uuid *directories; /* its log dirs' ids, in order of log.dirs; late ones come last */
    int32_t directory_count;
    /* While it has late directories, `late` has those that it had registered before and not yet
     * again. The node may not know their ids, so a failed or removed one is among them. */
    bool has_late_directories;
    struct late_directory *late;
    int32_t late_count;
    /* A dedicated controller. It registers for its session and its feature levels, but it has no
     * endpoints, is in no replica list and coordinates no groups. */
    bool controller_only;
    bool is_cordoned; /* all its working log directories are, so it gets no new replicas */
    bool fenced, in_controlled_shutdown;
    int64_t state_ms;       /* when these two last changed, by the time of the commands */
    struct str fence_cause; /* in words; null: it has registered and was not unfenced since */
    struct uuid metadata_directory; /* a restart with the same one supersedes at once [H21b] */
    struct broker_feature *features;
    int32_t feature_count;
    struct directory_health *health;
    int32_t health_count;
};

/* The one fence_cause which says that connects to the node are refused at once [H9]. */
#define FENCE_CAUSE_GONE "its process is gone: the connection died and two connects were refused"

static inline bool broker_has_directory(const struct broker_image *b, const struct uuid *id)
{
    for (int32_t d = 0; d < b->directory_count; d++)
        if (uuid_eq(&b->directories[d], id))
            return true;
    return false;
}

static inline const struct late_directory *broker_late_directory(const struct broker_image *b,
                                                                 const struct uuid *id)
{
    for (int32_t d = 0; d < b->late_count; d++)
        if (uuid_eq(&b->late[d].id, id))
            return &b->late[d];
    return NULL;
}

const struct broker_image *image_broker(const struct image *i, int32_t id);
/* The broker with the least id greater than `after`; start with -1; NULL ends. */
const struct broker_image *image_broker_next(const struct image *i, int32_t after);
int32_t image_broker_count(const struct image *i); /* with dedicated controllers */
int32_t image_demoted_directory_count(const struct image *i);

/* Whether the node is registered and is not a dedicated controller. */
bool image_may_hold_replicas(const struct image *i, int32_t node);
/* The number of partitions with a replica on the node. It visits every partition. */
int64_t image_replica_count_of(const struct image *i, int32_t node);
/* The replication factor of a topic when neither the request nor the configuration gives one: the
 * number of brokers, from 1 to 3. Voters count as brokers before they have registered, unless the
 * cluster has a dedicated controller. */
int32_t image_default_replication_factor(const struct image *i, int32_t voter_count);

/* ---- who votes in the metadata quorum ---- */

enum voter_stage {
    VOTER_JOINING = 0, /* the leader is making a voter of it */
    VOTER_MEMBER = 1,
    VOTER_LEAVING = 2,
};

struct voter_image {
    uint64_t raft_id; /* never used again [H1] */
    int32_t node_id;
    struct uuid directory_id;
    struct str host; /* of its controller listener; empty: unknown */
    int32_t port;
    enum voter_stage stage;
};

const struct voter_image *image_voter(const struct image *i, uint64_t raft_id);
/* The voter with the least raft id greater than `after`; start with 0; NULL ends. */
const struct voter_image *image_voter_next(const struct image *i, uint64_t after);
/* The one on this node, whatever its directory; NULL: none. */
const struct voter_image *image_voter_of_node(const struct image *i, int32_t node_id);
int32_t image_voter_count(const struct image *i);
/* The id that the next voter gets; 0: the leader has not yet recorded who votes. */
uint64_t image_next_raft_id(const struct image *i);
uint64_t image_voters_epoch(const struct image *i); /* index of the last change */

/* ---- topics ---- */

enum leader_recovery { LEADER_RECOVERED = 0, LEADER_RECOVERING = 1 };

/* What a last known member told of its log, in its registration `broker_epoch`; -1: nothing;
 * ENDS_NOT_AWAITED: nothing, and it was in neither the ISR nor the ELR, or its node is lost.
 */
#define ENDS_NOT_AWAITED (-2)
struct last_known_end {
    int64_t broker_epoch;
    int64_t last_epoch; /* of the last record; -1: there is none, or it is deleted and forgotten */
    int64_t end_offset;
    /* Published up to here, or further, before this life; -1: it was not there. ENDS_NOT_AWAITED:
     * its log is whole, but it was in neither the ISR nor the ELR. */
    int64_t reached;
};

/* An election at which the log may have lost its end (raft-meta/fsm/fsm_log_loss.h). */
#define LOG_LOSSES_MAX 3
struct log_loss {
    int64_t leader_epoch;  /* of the new leader */
    int64_t last_epoch;    /* of its last record; -1: there is none */
    int64_t end_offset;    /* of its log */
    int64_t shared_offset; /* below it, its log has the same records as the one before; or -1 */
    int64_t time_ms;       /* cluster time */
};

struct partition_image {
    int32_t *replicas, *isr, *elr, *last_known_elr, *adding, *removing, *offline;
    int16_t replica_count, isr_count, elr_count, last_known_elr_count, adding_count, removing_count,
        offline_count, loss_count;
    struct log_loss *losses;  /* the latest last */
    struct uuid *directories; /* one per replica: where it lives; zero: not told yet */
    /* One per last known member. They are those who left ISR and ELR because records may be
     * missing, the latest last, and the leader whom nobody followed; before them, once the
     * partition is lost, all other replicas. */
    struct last_known_end *last_known_ends;
    int32_t leader; /* -1: none */
    int32_t leader_epoch, partition_epoch;
    int16_t effective_min_isr; /* min(min.insync.replicas, RF), recomputed only by commands [H6] */
    uint8_t leader_recovery;
    bool durable;             /* what ISR and ELR have acknowledged is on their disks [H3] */
    int32_t recovering_epoch; /* the last leader epoch that began as RECOVERING; 0: none */
    int32_t lossy_epoch;      /* the last of those whose leader may lack synced records, or 0 */
    /* These two are 0 below level 20. The first is the leader epoch after the last jump (Q37), so
     * lost metadata may have used the epochs below it. The second is one above the leader epoch of
     * a recovery's base, until a leader has reported its log (Q48). */
    int32_t jumped_epoch, first_lost_epoch;
    uint8_t move_reason; /* enum move_reason; 0 unless healing has started the running move */
    /* Every assigned replica has cleaned its log up to here, so tombstones and markers below it may
     * be removed. */
    int64_t removal_offset;
};

/* How many replicas it has once those that are being removed have gone. */
static inline int32_t partition_replication_factor(const struct partition_image *p)
{
    return p->replica_count - p->removing_count;
}

/* NULL: the node has no replica of it. */
static inline const struct uuid *replica_directory(const struct partition_image *p, int32_t node)
{
    for (int16_t r = 0; r < p->replica_count; r++)
        if (p->replicas[r] == node)
            return &p->directories[r];
    return NULL;
}

struct topic_image {
    struct uuid id;
    struct str name;
    int32_t partition_count;
    uint8_t grows_to; /* see raft-meta/fsm/factor_growth.h */
    uint64_t created_index;
    int64_t created_ms; /* cluster time; 0 if it was restored, or created below level 22 */
};

const struct topic_image *image_topic(const struct image *i, struct str name);
const struct topic_image *image_topic_by_id(const struct image *i, const struct uuid *id);
/* The topic with the least name greater than `after`; start with the null string. */
const struct topic_image *image_topic_next(const struct image *i, struct str after);
int32_t image_topic_count(const struct image *i);
/* True only for the last DELETED_TOPICS_MAX topics that were deleted from level 14 on. */
bool image_topic_was_deleted(const struct image *i, const struct uuid *id);
struct deleted_topics; /* deleted_topics.h */
const struct deleted_topics *image_deleted_topics(const struct image *i);
/* As image_configs_index(), of which topics there are and how many partitions they have. */
uint64_t image_topics_index(const struct image *i);
int64_t image_partition_count(const struct image *i);
/* At least the highest leader epoch. Nodes may differ in it, so no command may depend on it. */
int32_t image_highest_leader_epoch(const struct image *i);
int64_t image_leaderless_partition_count(const struct image *i);
/* Of these the ones with last known members alone: neither ISR nor ELR [H3]. */
int64_t image_lost_partition_count(const struct image *i);
bool partition_is_lost(const struct partition_image *p);
/* NULL when there is no such partition. */
const struct partition_image *topic_partition(const struct topic_image *t, int32_t partition);

/* ---- dynamic configs ---- */

enum config_resource { /* Kafka's numbers */
                       CONFIG_TOPIC = 2,
                       CONFIG_BROKER = 4, /* name "": the cluster-wide default */
                       CONFIG_BROKER_LOGGER = 8,
                       CONFIG_CLIENT_METRICS = 16,
                       CONFIG_GROUP = 32,
                       /* Ours: the client quotas of one entity (broker/security/quota_entity.h). */
                       CONFIG_QUOTA = 100,
};
#define CONFIG_QUOTA_NAME_MAX 500

struct config_entry {
    struct str key, value;
};
/* The value, or false. */
/* Two images with the same number have the same configs: that of the first index from which on
 * this node has seen them so; 0: they are being changed. No part of the state. */
uint64_t image_configs_index(const struct image *i);
bool image_config_get(const struct image *i, enum config_resource type, struct str name,
                      struct str key, struct str *value);
/* All entries of a resource sorted by key; false when it has none. */
bool image_config_entries(const struct image *i, enum config_resource type, struct str name,
                          const struct config_entry **entries, int32_t *count);
/* The resource with the least name greater than `after` (null string to start); false ends. */
bool image_config_next(const struct image *i, enum config_resource type, struct str after,
                       struct str *name);

/* ---- groups ---- */

const struct group_table *image_groups(const struct image *i);

/* ---- transactions ---- */

struct txn_table; /* txn_table.h */
const struct txn_table *image_txns(const struct image *i);

/* ---- ACLs ---- */

struct acl_table; /* acl_table.h */
const struct acl_table *image_acls(const struct image *i);

/* ---- users ---- */

struct user_table; /* user_table.h */
const struct user_table *image_users(const struct image *i);

/* ---- schemas ---- */

struct schema_table; /* schema_table.h */
const struct schema_table *image_schemas(const struct image *i);

/* ---- cluster links ---- */

struct link_table; /* link_table.h */
const struct link_table *image_links(const struct image *i);

/* ---- features, producer ids ---- */

struct feature_image {
    struct str name;
    int16_t level;
};
/* Sorted by name. */
int32_t image_features(const struct image *i, const struct feature_image **out);
int16_t image_feature(const struct image *i, const char *name); /* 0: not finalized */
int64_t image_features_epoch(const struct image *i);            /* index of the last change */
int64_t image_next_producer_id(const struct image *i);
/* Leaders chosen outside ISR and ELR since the cluster was formed (P1's named exception): unclean
 * elections, and those of last known members. */
int64_t image_unclean_elections(const struct image *i);

/* ---- what a command changed ---- */

struct topic_change {
    struct uuid id;
    const struct topic_image *before, *after; /* NULL: did not exist; does not exist any more */
};
struct config_change {
    enum config_resource type;
    struct str name;
};
struct image_delta {
    const struct image *before, *after; /* borrowed during the call that shows the delta */
    const struct topic_change *topics;
    int32_t topic_count;
    const struct config_change *configs;
    int32_t config_count;
    bool brokers_changed, features_changed;
    bool coordinators_changed; /* of groups; what they decide makes no delta */
    /* A link has come, gone or changed. A mirror that changes its state is among `topics`. */
    bool links_changed;
};

/* ---- the published image ---- */

/* Where readers find the newest image. The version moves before anyone is told of a command's
 * outcome, so that whoever heard of it also sees it (P8). */
struct image_slot {
    struct mutex lock;
    struct image *current GUARDED_BY(lock);
    struct list caches GUARDED_BY(lock);
    _Atomic uint64_t version;
    struct cluster_time time; /* the clock that the times in the image are compared with */
};
void image_slot_init(struct image_slot *s, struct env *env);
void image_slot_deinit(struct image_slot *s);
void image_slot_publish(struct image_slot *s, struct image *i); /* takes its own reference */
struct image *image_slot_acquire(struct image_slot *s);         /* a reference */

/* One thread's references: a new one only when the version has moved. What it has handed out lives
 * until image_cache_turn_over(), since whoever asks again in the same turn may still hold parts of
 * what it got before. The publisher offers each image to every cache before the version moves, so
 * image_cache_get() takes no lock. */
struct image_cache {
    struct image_slot *slot;
    struct list_node node;           /* in the slot's caches */
    _Atomic(struct image *) offered; /* a reference, or NULL if it has been taken */
    struct image *image;
    uint64_t version;
    struct image **replaced;
    size_t replaced_count, replaced_capacity;
    struct image_hold *hold; /* of `image`, or NULL */
};
void image_cache_init(struct image_cache *c, struct image_slot *s);
void image_cache_deinit(struct image_cache *c);
/* The newest image, borrowed until image_cache_turn_over(). */
struct image *image_cache_get(struct image_cache *c);
/* Nobody holds an image from before this turn's end. */
void image_cache_turn_over(struct image_cache *c);
/* Keeps an image beyond the turn, for the cache's thread only. Holds of the newest image share one
 * reference, so they do not write the count that all threads share. */
struct image_hold *image_cache_hold(struct image_cache *c, struct image *i);
void image_hold_release(struct image_hold *h); /* NULL is harmless */

#endif
