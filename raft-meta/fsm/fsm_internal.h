/* raft-meta/fsm/fsm_internal.h -- what the parts of the state machine share. Not for others. */
#ifndef FLUXMQ_RAFT_META_FSM_INTERNAL_H
#define FLUXMQ_RAFT_META_FSM_INTERNAL_H

#include "raft-meta/fsm/budget.h"
#include "raft-meta/fsm/command.h"
#include "raft-meta/fsm/concerns.h"
#include "raft-meta/fsm/demotion.h"
#include "raft-meta/fsm/fsm.h"
#include "raft-meta/fsm/maintenance.h"
#include "raft-meta/image/image_edit.h"
#include "raft-meta/image/pmap.h"

struct fsm_step {
    struct image *before, *after; /* a routine command must not read `before` (Q57) */
    uint64_t index;
    const MetaLinkFence *link;   /* of the command that is being applied, if it holds; or NULL */
    struct pmap changed_topics;  /* by id */
    struct uuid last_changed;    /* of them */
    struct pmap changed_configs; /* by type and name */
    bool brokers_changed, features_changed, coordinators_changed, links_changed;
    struct concerns *concerns; /* or NULL */
    struct topic_change *topic_changes;
    struct config_change *config_changes;
    struct image_delta delta;
    int32_t *fenced; /* brokers that are fenced and have not left their ISRs yet */
    int32_t fenced_count;
};

/* ---- fsm_step.c ---- */

void step_topic_changed(struct fsm_step *s, const struct uuid *id);
void step_config_changed(struct fsm_step *s, enum config_resource type, struct str name);

/* The outcome when `node` is not registered with this epoch; NULL when it is. */
MetaOutcome *check_broker_epoch(const struct fsm_step *s, int32_t node, int64_t epoch);

static inline bool contains(const int32_t *ids, int16_t count, int32_t id)
{
    for (int16_t i = 0; i < count; i++) {
        if (ids[i] == id)
            return true;
    }
    return false;
}

/* ---- partition_change.c: who is in ISR and ELR, who leads ---- */

/* min.insync.replicas of the topic, else of the cluster, but never more than the replication
 * factor nor less than 1. Only here [H6]. */
int16_t effective_min_isr(const struct image *i, struct str topic, int32_t replication_factor);

/* Registered, unfenced and not shutting down. */
bool broker_is_active(const struct image *i, int32_t node);
bool partition_has_live_replica(const struct image *i, const struct partition_image *p);
/* unclean.leader.election.enable of the topic, else of the cluster, else `by_default`. */
bool unclean_allowed(const struct image *i, struct str topic, bool by_default);

/* Who replicates a partition, and who of them is on the way in and out. */
struct assignment {
    int32_t replicas[REPLICAS_MAX], adding[REPLICAS_MAX], removing[REPLICAS_MAX],
        offline[REPLICAS_MAX];
    struct uuid directories[REPLICAS_MAX];
    int16_t replica_count, adding_count, removing_count;
};

struct replica_change {
    int32_t remove;     /* leaves ISR and leadership but may stay eligible (ELR); -1: nobody */
    int32_t lost;       /* leaves ISR and ELR: its tail may be gone; -1: nobody */
    const int32_t *isr; /* the ISR to begin with; NULL: the present one */
    int16_t isr_count;
    bool prefer_first;           /* let the first replica lead when it may */
    bool allow_unclean;          /* any live replica may lead when no eligible one is there */
    bool as_configured;          /* as if the topic had unclean.leader.election.enable */
    int32_t leader;              /* must lead (in the ISR and live); -1: as elected */
    int32_t last_known;          /* may lead when ISR and ELR are empty; -1: nobody */
    int8_t recovery;             /* enum leader_recovery to set; -1: as it is */
    int8_t durable;              /* 0, 1; -1: as it is */
    bool by_leader;              /* who proposes it leads, and lives */
    uint8_t move_reason;         /* of `to` */
    const struct assignment *to; /* who replicates it from now on; NULL: as it is */
};
#define REPLICA_CHANGE_NONE                                                                        \
    ((struct replica_change){                                                                      \
        .remove = -1, .lost = -1, .leader = -1, .last_known = -1, .recovery = -1, .durable = -1})

/* Removes the dispensable replicas on slow or stalled directories from an ISR of `p` (Q45). */
void isr_drop_ill_replicas(const struct image *i, const struct partition_image *p, int32_t *isr,
                           int16_t *isr_count);
/* Applies the change and the elections it makes necessary; true when anything changed. */
bool partition_apply(struct fsm_step *s, const struct topic_image *t, int32_t partition,
                     const struct replica_change *c);
/* Replaces a partition's state, with a new partition epoch. */
void partition_store(struct fsm_step *s, const struct uuid *id, int32_t partition,
                     struct partition_image *p);
/* The same for a partition with a leader, whose new leader epoch begins like that of an unclean
 * election: the followers may truncate committed records, and must join the ISR again. */
void partition_store_as_recovering(struct fsm_step *s, const struct uuid *id, int32_t partition,
                                   struct partition_image p);
/* What last known member k has told in its present life; NULL: nothing, or it is not there. */
const struct last_known_end *last_known_told(const struct image *i, const struct partition_image *p,
                                             int16_t k);
/* Of those who have told the one with the longest log, by the epoch of its last record, then by its
 * end; of equal ones the latest. -1: nobody has. */
int32_t last_known_longest(const struct image *i, const struct partition_image *p);
/* Recomputes the effective min ISR of all partitions of a topic; where it changes ELR ends. */
void topic_recompute_min_isr(struct fsm_step *s, struct str topic);
/* After ranks have changed, moves leaderships off maintenance and off ill directories, and takes
 * the dispensable replicas on ill directories out of their ISRs (Q42, Q45). */
void partitions_follow_ranks(struct fsm_step *s);

/* ---- partition_change.c: replicas on the move ---- */

/* The replication factor that counts for the effective min ISR: replicas on the way in or out do
 * not raise it. */
int32_t partition_factor(const struct partition_image *p);
/* Gives `p` its new replicas (`to`; NULL: none), and ends its reassignment when this ISR, which
 * loses whoever is dropped, allows it. The lists of `p` then lie in `lists`. */
void partition_reassign(const struct image *i, struct str topic, const struct assignment *to,
                        struct assignment lists[2], struct partition_image *p, int32_t *isr,
                        int16_t *isr_count);
/* Where a new replica on that node lives; zero: the node says so later. */
struct uuid replica_home(const struct image *i, int32_t node);
/* KIP-1066. The replicas are registered. `p` is NULL for a new partition. */
bool assignment_adds_cordoned(const struct fsm_step *s, const struct partition_image *p,
                              const int32_t *replicas, size_t count, struct errmsg *why);
bool reassign_keeps_holders(const struct image *i);
void assignment_add_replica(struct assignment *a, int32_t node, const struct uuid *directory);
/* The replicas of `p` but for those in `less`, and nobody on the way. */
void assignment_without(const struct partition_image *p, const int32_t *less, int16_t less_count,
                        struct assignment *a);
void sort_ids(int32_t *ids, size_t count);

/* Q21. Takes `fenced` out of all ISRs, in one visit to each partition. Nothing but further fences
 * may be applied between a fence and this call. */
void partitions_drop_fenced(struct fsm_step *s);

/* ---- fsm_reassign.c ---- */

/* HL5. Cancels all healing moves, or those that may not go on. A null `topic` means all topics. */
void reassign_stop_healing(struct fsm_step *s, struct str topic, bool all);

/* ---- fsm_topic.c ---- */

/* Kafka's checks of an assignment by hand; `factor`: of the partitions before, 0 for none. */
bool assignment_is_bad(const struct fsm_step *s, const int32_t *replicas, size_t count,
                       int32_t factor, struct errmsg *why);

/* ---- fsm_group.c ---- */

/* After every change of who lives: each shard of groups has a live coordinator, and each live node
 * as many shards as any other. Nothing is lost by a move: all that a coordinator answers is in the
 * image. */
void settle_coordinators(struct fsm_step *s);

/* ---- the commands ---- */

MetaOutcome *fsm_register_broker(struct fsm_step *s, const MetaRegisterBroker *c);
MetaOutcome *fsm_add_directory(struct fsm_step *s, const MetaAddDirectory *c);
MetaOutcome *fsm_unfence_broker(struct fsm_step *s, const MetaUnfenceBroker *c);
MetaOutcome *fsm_fence_broker(struct fsm_step *s, const MetaFenceBroker *c);
MetaOutcome *fsm_controlled_shutdown(struct fsm_step *s, const MetaControlledShutdown *c);
MetaOutcome *fsm_unregister_broker(struct fsm_step *s, const MetaUnregisterBroker *c);
MetaOutcome *fsm_set_directory_health(struct fsm_step *s, const MetaSetDirectoryHealth *c);

MetaOutcome *fsm_create_topics(struct fsm_step *s, const MetaCreateTopics *c);
MetaOutcome *fsm_delete_topics(struct fsm_step *s, const MetaDeleteTopics *c);
MetaOutcome *fsm_create_partitions(struct fsm_step *s, const MetaCreatePartitions *c);

MetaOutcome *fsm_partition_change(struct fsm_step *s, const MetaPartitionChange *c);
MetaOutcome *fsm_replica_offline(struct fsm_step *s, const MetaReplicaOffline *c);
MetaOutcome *fsm_replica_online(struct fsm_step *s, const MetaReplicaOnline *c);
MetaOutcome *fsm_assign_directories(struct fsm_step *s, const MetaAssignDirectories *c);
MetaOutcome *fsm_replica_ends(struct fsm_step *s, const MetaReplicaEnds *c);
MetaOutcome *fsm_raise_removal_offsets(struct fsm_step *s, const MetaRaiseRemovalOffsets *c);
MetaOutcome *fsm_elect_leaders(struct fsm_step *s, const MetaElectLeaders *c);
MetaOutcome *fsm_alter_reassignments(struct fsm_step *s, const MetaAlterReassignments *c);

MetaOutcome *fsm_form_cluster(struct fsm_step *s, const MetaFormCluster *c);
MetaOutcome *fsm_set_configs(struct fsm_step *s, const MetaSetConfigs *c);
/* `node`: whose software the supported ranges are of. */
MetaOutcome *fsm_update_features(struct fsm_step *s, int32_t node, const MetaUpdateFeatures *c);
MetaOutcome *fsm_allocate_producer_ids(struct fsm_step *s, const MetaAllocateProducerIds *c);
MetaOutcome *fsm_reserve_ids(struct fsm_step *s, const MetaReserveIds *c);

/* `node`: who proposes it. */
MetaOutcome *fsm_group_batch(struct fsm_step *s, int32_t node, const MetaGroupBatch *c);

MetaOutcome *fsm_alter_users(struct fsm_step *s, const MetaAlterUsers *c);

MetaOutcome *fsm_record_voters(struct fsm_step *s, const MetaRecordVoters *c);
MetaOutcome *fsm_add_voter(struct fsm_step *s, const MetaAddVoter *c);
MetaOutcome *fsm_remove_voter(struct fsm_step *s, const MetaRemoveVoter *c);
MetaOutcome *fsm_settle_voter(struct fsm_step *s, const MetaSettleVoter *c);

#define MIN_INSYNC_REPLICAS "min.insync.replicas"
#define CONFIG_ENTRIES_MAX  1024 /* of one resource */

#endif
