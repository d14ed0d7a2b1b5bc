/* broker/status/findings.h -- what an operator should know of a cluster, and why it is so, in
 * words.
 *
 * Pure: what `fluxmq status` has asked the nodes goes in, and verdicts and their reasons come out.
 * print.h arranges them as text or JSON.
 *
 * Ownership: borrows everything that it is given.
 */
#ifndef FLUXMQ_BROKER_STATUS_FINDINGS_H
#define FLUXMQ_BROKER_STATUS_FINDINGS_H

#include "broker/client/links.h"
#include "broker/client/salvage_list.h"
#include "broker/planner/layout.h"
#include "protocol/wire/api.h"
#include "protocol/wire/codec.h"
#include "storage/format/checkpoint.h"

struct status_node {
    int32_t id;
    struct str host, rack;
    int32_t port;
    bool fenced, shutting_down;
    int64_t for_ms;      /* how long it has been so; -1: unknown */
    struct str cause;    /* why it was fenced; null: unknown, or it has not served yet */
    struct str silence;  /* why it has not answered us; null: it has, or was not asked */
    bool in_maintenance; /* the cluster still counts as well, which a rolling restart waits for */
    bool wrong_address;  /* `silence` says that its address is another node's */
    bool lacks_salvage;  /* its software cannot list salvage entries */
    bool lacks_disks;    /* it has not described them */
    int64_t leader_count;
};

/* A fault of one node that the metadata does not show (problems.h). */
struct status_problem {
    int32_t node;
    struct str kind, text; /* the text is a sentence that names the node */
    bool is_note;          /* the cluster still counts as well */
};

struct status_voter {
    int32_t id;
    int64_t log_end_offset;
    int64_t caught_up_ms; /* wall time at which it last had everything; -1: unknown */
};

/* What a node says of its own disks: a directory, or one partition's log. */
struct status_trouble {
    int32_t node;
    struct str directory;
    struct str topic; /* null: the whole directory */
    int32_t partition;
    bool is_full; /* the directory refuses writes, and serves what it has */
    struct str text;
};

/* The replicas that are moving to a log directory from the other ones of its node. */
struct status_disk_move {
    int32_t node, replicas;
    struct str directory;
    int64_t bytes, copied_bytes;
};

struct status_partition {
    struct str topic;
    int32_t index, leader; /* leader -1: none */
    struct int32_array replicas, isr, elr, last_known_elr, offline, adding, removing;
    int32_t min_isr; /* min.insync.replicas; 0: unknown */
};

/* What the node at one address says about the cluster that it belongs to. */
struct status_identity {
    struct str cluster_id;
    bool knows_leader;           /* of the quorum; without one, `members` may be out of date */
    struct peer_members members; /* node_id is -1 if the node's software does not send them */
};

/* Whether two nodes belong to different clusters. A restored copy has the cluster id of its
 * original, but neither cluster has registered the running processes of the other. */
bool status_clusters_differ(const struct status_identity *a, const struct status_identity *b);

/* An address at which a node of another cluster responds. */
struct status_foreign {
    struct str host;
    int32_t port;
    struct str cluster_id;
};

/* An open transaction. read_committed consumers of its partitions wait for it. */
struct status_transaction {
    struct str id;
    int64_t producer_id, age_ms;
    int32_t timeout_ms;
    struct str topic; /* of its first partition; null: it has none, and only commits offsets */
    int32_t partition;
    int64_t partition_count;
};

/* A TLS listener whose certificate expires soon, or that has refused a new one. */
struct status_certificate {
    int32_t node;
    struct str listener;
    int64_t expires_in_s; /* negative: it has expired */
    bool expires_soon, reload_failed;
};

struct cluster_status {
    struct str cluster_id;
    int32_t quorum_leader, quorum_epoch; /* leader -1: the node that was asked knows none */
    bool is_out_of_touch;                /* that node knows the leader, but does not hear from it */
    const struct peer_view *view;        /* of that node; NULL if its software does not send one */
    const struct peer_healing *healing;  /* likewise, or if the controller has not reported yet */
    struct status_problem *problems;
    int32_t problem_count;
    int64_t silent_leaders;  /* partitions whose leader has not responded to us */
    bool lacks_transactions; /* they cannot be listed without the quorum */
    bool lacks_brokers;      /* only controller listeners were asked */
    /* Topics with one replica in a cluster of several brokers. The cluster still counts as well. */
    struct str *unreplicated;
    int32_t unreplicated_count;
    struct str *unsynced; /* see unsynced.h */
    int32_t unsynced_count;
    bool is_unsynced_by_default;
    /* The fewest replicas of a partition of the share groups' state topic; 0: it does not exist. */
    int32_t share_replicas, share_replicas_wanted;
    struct str *unready_groups; /* sorted; see streams_groups.h */
    int32_t unready_group_count;
    struct status_voter *voters, *observers;
    int32_t voter_count, observer_count;
    struct status_node *nodes;
    int32_t node_count;
    struct status_node *controllers; /* dedicated ones; they have no address for clients */
    int32_t controller_count;
    struct peer_members members; /* with their software; empty if no node sends that */
    struct str host;             /* of the node that described the cluster */
    int32_t port;
    struct status_foreign *foreign;
    int32_t foreign_count;
    struct status_trouble *troubles;
    int32_t trouble_count;
    int64_t more_troubles;               /* that were not listed */
    struct status_disk_move *disk_moves; /* the cluster still counts as well */
    int32_t disk_move_count;
    /* Compacted partitions that cannot be cleaned, or whose tombstones wait for a replica. */
    struct status_trouble *cleaning;
    int32_t cleaning_count;
    int64_t more_cleaning;
    /* A compacted topic exists, and fluxmq.version is too low for cleaning. The cluster still
     * counts as well, because a rolling upgrade waits for that before it raises the level. */
    bool below_cleaning_level;
    /* log.cleanup.paused is true on a node. That is a step of a restore, so it counts as well too.
     */
    bool cleanup_is_paused;
    /* The oldest first. They end by their timeouts, so the cluster still counts as well. */
    struct status_transaction *transactions;
    int32_t transaction_count;
    int64_t more_transactions;
    bool may_lack_transactions; /* the principal may not describe all of them */
    struct status_certificate *certificates;
    int32_t certificate_count;
    struct links_view links;
    struct str links_refusal;    /* why a node did not describe them */
    bool has_unread_links;       /* for another reason than a missing right */
    bool has_link_problem;       /* see links.h */
    struct salvage_list salvage; /* sorted; see salvage.h */
    struct layout layout;        /* it has no nodes unless racks.h judges the racks */
    /* Of all partitions those of which something may have to be said. */
    struct status_partition *partitions;
    int64_t partition_count, partitions_total, topics_total;
};

struct status_totals {
    /* Kafka's meaning: one partition may count in several. */
    int64_t offline, under_min_isr, under_replicated, reassigning;
    int64_t nodes_away, voters_behind;
    bool well; /* nothing has to be done or waited for, but reassignments */
};
void status_count(const struct cluster_status *s, struct status_totals *out);

/* A partition is reported once, with the worst of these that holds. */
enum standing { WELL, REASSIGNING, UNDER_REPLICATED, UNDER_MIN_ISR, OFFLINE, STANDINGS };
enum standing status_standing(const struct status_partition *p);
bool status_quorum_is_current(const struct cluster_status *s);
bool status_is_away(const struct status_node *n);
bool status_is_behind(const struct cluster_status *s, const struct status_voter *v);

/* These append the reason for a finding, without a newline. */
void status_add_node_state(struct text *t, const struct status_node *n);
void status_add_voter_state(struct text *t, const struct cluster_status *s,
                            const struct status_voter *v);
void status_add_partition_state(struct text *t, const struct cluster_status *s,
                                const struct status_partition *p);
void status_add_foreign(struct text *t, const struct cluster_status *s,
                        const struct status_foreign *x);
void status_add_duration(struct text *t, int64_t ms);

#endif
