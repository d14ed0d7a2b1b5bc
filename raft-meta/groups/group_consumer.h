/* raft-meta/groups/group_consumer.h -- one consumer group of the protocol of KIP-848.
 *
 * The group assigns, not a member: each change of members, subscriptions or topics begins a group
 * epoch, and for it the assignor makes every member's *target*. A member is led there step by step,
 * by its heartbeats: it gives up what is not in its target, and gets what nobody holds any more. So
 * a partition has at most one owner at any time (GR1), and nobody stops for whom nothing changes.
 *
 * Targets are made at most once in `assignment_interval_ms` (KIP-1263), by the first heartbeat or
 * join after the interval. Until then the group is Assigning and members follow their last targets.
 * Only making targets visits all members; a heartbeat, a join, a departure or a timeout does not.
 *
 * A pure core, like group_classic.h: what changed must be stored before the answer leaves. That
 * holds partitions that wait to be given up, too: a new coordinator must not give them to anyone
 * else [H22].
 *
 * Members of the classic protocol may belong to it, too, while a group is moved from one to the
 * other: for them the member epoch is the generation, and each step towards the target is a
 * rebalance.
 *
 * Thread, ownership, units: as in group_classic.h.
 */
#ifndef FLUXMQ_RAFT_META_GROUP_CONSUMER_H
#define FLUXMQ_RAFT_META_GROUP_CONSUMER_H

#include "raft-meta/groups/assignor.h"
#include "raft-meta/groups/group_changes.h"
#include "raft-meta/groups/group_classic.h"
#include "raft-meta/image/image.h"
#include "raft-meta/groups/topic_pattern.h"

struct group_consumer;
struct streams_member;

enum consumer_state { CONSUMER_EMPTY, CONSUMER_ASSIGNING, CONSUMER_RECONCILING, CONSUMER_STABLE };
struct str consumer_state_name(enum consumer_state s); /* Kafka's */

struct consumer_options {
    int32_t size_max;               /* group.consumer.max.size */
    int32_t session_timeout_ms;     /* of the group, else group.consumer.session.timeout.ms */
    int32_t assignment_interval_ms; /* of the group, else group.consumer.assignment.interval.ms */
    enum assignor assignor;         /* where no member asks for one */
    uint64_t seed;
    bool wide; /* the cluster is at WIDE_GROUPS_LEVEL */
};

enum consumer_member_state { /* stored: numbers are fixed */
                             MEMBER_STABLE = 0,
                             MEMBER_REVOKING = 1, /* has to give up partitions first */
                             MEMBER_WAITING = 2,  /* others hold what it is to get */
};

struct consumer_member {
    struct str id, instance_id; /* null: a dynamic member */
    struct str rack, client_id, client_host;
    int32_t rebalance_timeout_ms;
    struct str assignor;      /* null: whatever the group uses */
    const struct str *topics; /* names, ascending; members with the same names share the array */
    int32_t topic_count;
    struct str regex; /* null: none */
    int32_t epoch, previous_epoch;
    enum consumer_member_state state;
    struct partition_set assigned, revoking, target;
    /* Of one that speaks the classic protocol; 0: it does not. */
    int32_t classic_session_ms;
    const struct classic_protocol *protocols;
    int32_t protocol_count;
    struct streams_member *streams; /* owned; only in a streams group (group_streams.h) */
};

#define CONSUMER_EPOCH_JOIN  0
#define CONSUMER_EPOCH_LEAVE (-1)
#define CONSUMER_EPOCH_AWAY  (-2) /* a static member that will be back */

struct group_consumer *consumer_new(const struct consumer_options *o);
MUST_USE enum err consumer_load(const struct consumer_options *o, const struct group_image *stored,
                                uint64_t now_ns, struct group_consumer **out);
void consumer_free(struct group_consumer *g);
struct group_texts *consumer_texts(struct group_consumer *g);
/* The interval counts from the last assignment, also when it changes. */
void consumer_set_assignment_interval(struct group_consumer *g, int32_t interval_ms);

struct consumer_heartbeat {
    struct str group_id;               /* for error messages */
    struct str member_id, instance_id; /* null: a dynamic member */
    int32_t epoch;
    struct str client_id, client_host;
    int32_t session_timeout_ms; /* of the group from now on; 0: as it was */
    /* Null or -1: as it was. */
    struct str rack, assignor;
    const struct topic_pattern *pattern; /* with what it names; an empty one: names alone */
    int32_t rebalance_timeout_ms;
    const struct str *topics;
    int32_t topic_count;
    const struct partition_set *owned; /* NULL: it does not say */
};

struct consumer_answer {
    const struct consumer_member *member; /* NULL: it has left */
    bool assignment;                      /* that is to be told */
    bool store;        /* consumer_store() is due, and the answer comes after it */
    struct errmsg why; /* after an error, in Kafka's words */
};

/* Errors: ERR_UNKNOWN_MEMBER_ID, ERR_FENCED_MEMBER_EPOCH (it must give up all and join again),
 * ERR_UNRELEASED_INSTANCE_ID, ERR_FENCED_INSTANCE_ID, ERR_GROUP_MAX_SIZE_REACHED. */
MUST_USE enum err consumer_on_heartbeat(struct group_consumer *g,
                                        const struct consumer_heartbeat *h, const struct image *i,
                                        uint64_t now_ns, struct consumer_answer *out);
/* A regular expression by which somebody subscribes, and which was looked up in another image; its
 * text is the group's. What it names now is told with the second: true: consumer_store() is due. */
bool consumer_stale_pattern(struct group_consumer *g, const struct image *i, struct str *text);
bool consumer_pattern_is_stale(const struct group_consumer *g, struct str text,
                               const struct image *i);
bool consumer_on_topics(struct group_consumer *g, const struct topic_pattern *found,
                        const struct image *i, uint64_t now_ns);

/* ---- members of the classic protocol ---- */

/* As classic_on_join(), but answered at once, with out->member's epoch as generation. Errors:
 * ERR_MEMBER_ID_REQUIRED, ERR_INCONSISTENT_GROUP_PROTOCOL, ERR_GROUP_MAX_SIZE_REACHED,
 * ERR_FENCED_INSTANCE_ID. */
MUST_USE enum err consumer_on_join(struct group_consumer *g, const struct classic_join *j,
                                   const struct image *i, uint64_t now_ns,
                                   struct consumer_answer *out);
/* out->member->assigned is what it may read. */
MUST_USE enum err consumer_on_sync(struct group_consumer *g, const struct classic_sync *s,
                                   uint64_t now_ns, struct consumer_answer *out);
MUST_USE enum err consumer_on_classic_heartbeat(struct group_consumer *g, struct str member_id,
                                                struct str instance_id, int32_t generation,
                                                uint64_t now_ns);
/* By LeaveGroup operators remove members of either protocol, who may name the instance alone. */
MUST_USE enum err consumer_on_classic_leave(struct group_consumer *g, struct str member_id,
                                            struct str instance_id);
/* There are members, and nobody speaks the consumer protocol. */
bool consumer_is_left_to_classic(const struct group_consumer *g);
/* A group of consumers goes on as one of this protocol, each with what it has. If its assignment is
 * complete, no epoch begins. ERR_MALFORMED: a subscription or an assignment cannot be read.
 * ERR_UNSUPPORTED_ASSIGNOR: an assignment has user data, which would be lost. */
MUST_USE enum err consumer_from_classic(const struct consumer_options *o,
                                        const struct group_classic *from, const struct image *i,
                                        uint64_t now_ns, struct group_consumer **out);
/* And back; `g` stays as it is. The new group rebalances, unless a static member's change of
 * protocol has left all members with their targets. That member then leads. */
struct group_classic *consumer_to_classic(const struct group_consumer *g,
                                          const struct classic_options *o, const struct image *i,
                                          uint64_t now_ns, struct classic_output *out);

/* Whether it may commit, or read offsets as a member: ERR_UNKNOWN_MEMBER_ID,
 * ERR_STALE_MEMBER_EPOCH, ERR_ILLEGAL_GENERATION of one that speaks the classic protocol. */
MUST_USE enum err consumer_check_member(const struct group_consumer *g, struct str member_id,
                                        struct str instance_id, int32_t epoch);

/* In that epoch, which may be over, it held the partition, and does still: what it commits for it
 * counts (KIP-1251). */
bool consumer_has_held(const struct group_consumer *g, struct str member_id, int32_t epoch,
                       const struct topic_partition *p);

/* The members must read their committed offsets again (Q48), so they all revoke all partitions
 * before any is assigned again. True: that begins now, and consumer_store() is due. */
bool consumer_on_log_loss(struct group_consumer *g);

/* True: consumer_store() is due. */
bool consumer_on_time(struct group_consumer *g, uint64_t now_ns);
uint64_t consumer_next_ns(const struct group_consumer *g); /* UINT64_MAX: never */

enum consumer_state consumer_group_state(const struct group_consumer *g);
int32_t consumer_epoch(const struct group_consumer *g);
int32_t consumer_target_epoch(const struct group_consumer *g);
enum assignor consumer_assignor(const struct group_consumer *g); /* that it would use now */
int32_t consumer_member_count(const struct group_consumer *g);
const struct consumer_member *consumer_member_next(const struct group_consumer *g,
                                                   const struct consumer_member *after);
/* NULL: the group has no such member. */
const struct consumer_member *consumer_member_by_id(const struct group_consumer *g, struct str id);
/* GR5. A member owns a partition until it has released it, also if it has been told to. The caller
 * clears the result. */
struct partition_set consumer_member_owned(const struct consumer_member *m);
bool consumer_subscribes(const struct group_consumer *g, struct str topic);

void consumer_store(struct group_consumer *g, int64_t now_ms, struct group_changes *c);

#endif
