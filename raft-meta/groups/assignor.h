/* raft-meta/groups/assignor.h -- who of a consumer group is to read which partitions (KIP-848).
 *
 * range: each topic in contiguous ranges over its subscribers, static members first. Topics with as
 * many partitions are shared out alike, as joins of streams want it.
 *
 * uniform: as many partitions for each member as for any other, as far as their subscriptions
 * allow, and of what they had as much as possible.
 *
 * Pure functions of their arguments, the same on every node.
 */
#ifndef FLUXMQ_RAFT_META_ASSIGNOR_H
#define FLUXMQ_RAFT_META_ASSIGNOR_H

#include "raft-meta/image/partition_set.h"

struct assignor_topic {
    struct uuid id;
    int32_t partition_count;
};

struct assignor_member {
    struct str id, instance_id; /* null: a dynamic member */
    const int32_t *topics;      /* that it reads: places in the list of topics, ascending */
    int32_t topic_count;
    const struct partition_set *before; /* its target until now */
    struct partition_set target;        /* out; empty at first, the caller's afterwards */
};

enum assignor { ASSIGNOR_UNIFORM, ASSIGNOR_RANGE };

/* By the name, or the class, that Kafka has; false: there is none. */
MUST_USE bool assignor_find(struct str name, enum assignor *out);
struct str assignor_name(enum assignor a);

/* Topics ascending by id. Every partition that somebody reads gets exactly one member. */
void assignor_assign(enum assignor a, const struct assignor_topic *topics, int32_t topic_count,
                     struct assignor_member *members, int32_t member_count);

#endif
