/* broker/planner/layout.h -- a cluster's nodes and replicas, as the planner sees them.
 *
 * Ownership: borrows everything. The nodes are sorted by id, and every replica's node is among
 * them.
 */
#ifndef FLUXMQ_BROKER_PLANNER_LAYOUT_H
#define FLUXMQ_BROKER_PLANNER_LAYOUT_H

#include "protocol/base/space_account.h"
#include "protocol/wire/api.h"

struct layout_node {
    struct str rack; /* null: the node counts as a rack of its own */
    int32_t id;
    bool broker;          /* false: a dedicated controller, or a node that is not registered */
    bool registered;      /* false: only replica lists or the quorum still name it */
    bool up;              /* registered, not fenced and not shutting down */
    bool maintenance;     /* it may stop at any time, so it gets no replicas and no leaders */
    bool demoted;         /* one of its log directories is demoted */
    bool voter;           /* of the metadata quorum */
    struct uuid voter_id; /* the directory id under which it votes */
    bool cordoned;        /* none of its log directories takes new replicas */
    bool gone;            /* it has been down for so long that plan_heal() replaces its replicas */
    bool on_probation;    /* it has not yet shown that it stays up, so it gets no sole copy */
    bool avoided;         /* a copy to it has just failed, so plan_heal() gives it no replicas */

    /* The sum over its working disks. If it is not known, neither are the sizes of its replicas. */
    struct space_account space;
    struct space_account roomiest; /* the disk that would get the next replica, if it is known */
    /* Free space that is not in `space`, because only the replicas that it has can count on it. */
    int64_t spare_bytes;
    int64_t write_rate; /* the bytes per second that all its replicas append */
    /* The throttles that apply while replicas move, in bytes per second; 0: none. */
    int64_t send_rate, fetch_rate;
};

struct layout_topic {
    struct str name;
    int32_t min_isr;
    int32_t wanted_factor; /* plan_grow() adds replicas up to it */
    struct uuid id;
    bool pinned; /* plan_heal() and plan_rebalance() do not change its replicas */
    bool elects_uncleanly;
};

#define LAYOUT_TOPIC_KEYS      "min.insync.replicas healing.pinned unclean.leader.election.enable"
#define LAYOUT_TOPIC_KEY_COUNT 3

/* Takes one of those keys. Ask for its synonyms, because a node describes an inherited min ISR as
 * no higher than the topic's present replication factor. */
void layout_take_config(
    struct layout_topic *t,
    const struct describe_configs_response_describe_configs_resource_result *config);

struct layout_partition {
    int32_t topic; /* an index into `topics` */
    int32_t index;
    int32_t leader;              /* -1: none */
    bool frozen;                 /* plan_heal() does not touch it */
    struct int32_array replicas; /* during a reassignment, its target; never empty */
    struct int32_array isr, adding, removing;
    struct int32_array lost; /* replicas that are offline for good, on a node that runs */
    /* Only outage.h reads these: the ELR, and the replicas whose directory refuses writes. */
    struct int32_array elr, full;

    int64_t bytes;       /* of the largest replica, without what only the bucket has */
    int64_t copy_bytes;  /* what a new replica fetches */
    int64_t swing_bytes; /* how far `bytes` rises and falls under retention or compaction */
    int64_t write_rate, read_rate; /* of producers and consumers, in bytes per second */
};

struct layout {
    struct layout_node *nodes;
    struct layout_topic *topics;
    struct layout_partition *partitions;
    int32_t node_count, topic_count, partition_count;
    /* For each of these, 0 stands for the default below. Two brokers count as even if they differ
     * by less than the floors. A disk needs space for the writes of `horizon_seconds`. */
    int64_t floor_bytes, floor_rate, horizon_seconds;
};

#define LAYOUT_FLOOR_BYTES     ((int64_t)4 << 20)
#define LAYOUT_FLOOR_RATE      ((int64_t)1 << 20)
#define LAYOUT_HORIZON_SECONDS 1800

static inline bool layout_holds(struct int32_array ids, int32_t id)
{
    for (int32_t i = 0; i < ids.n; i++)
        if (ids.v[i] == id)
            return true;
    return false;
}

static inline bool layout_is_moving(const struct layout_partition *p)
{
    return p->adding.n > 0 || p->removing.n > 0;
}

static inline bool layout_is_under_min_isr(const struct layout *l, const struct layout_partition *p)
{
    return p->isr.n < MIN(l->topics[p->topic].min_isr, p->replicas.n);
}

/* A log that retention or compaction has begun to trim keeps its size. */
static inline int64_t layout_growth_rate(const struct layout_partition *p)
{
    return p->swing_bytes > 0 ? 0 : p->write_rate;
}

/* The index of the node in `nodes`, or -1. */
static inline int32_t layout_find(const struct layout *l, int32_t id)
{
    /* Most clusters number their nodes without gaps. */
    int64_t guess = l->node_count > 0 ? (int64_t)id - l->nodes[0].id : -1;

    if (guess >= 0 && guess < l->node_count && l->nodes[guess].id == id)
        return (int32_t)guess;
    for (int32_t low = 0, high = l->node_count; low < high;) {
        int32_t middle = low + (high - low) / 2;

        if (l->nodes[middle].id == id)
            return middle;
        if (l->nodes[middle].id < id)
            low = middle + 1;
        else
            high = middle;
    }
    return -1;
}

/* A rack's number is the index of its first node. */
int32_t layout_rack_number(const struct layout *l, int32_t node);
/* Adds the rack's nodes that `ids` lacks. It must have space for all nodes. */
void layout_add_rack(const struct layout *l, struct str rack, struct int32_array *ids);

static inline bool layout_begins_rack(const struct layout *l, int32_t node)
{
    return !str_is_null(l->nodes[node].rack) && layout_rack_number(l, node) == node;
}

#endif
