/* raft-meta/groups/group_classic.h -- one consumer group of the classic protocol: who belongs to
 * it, and how far its rebalance is.
 *
 * Members ask to join; when all known ones have, or their time is over, a generation begins with
 * those who came; its leader sends everybody's assignment with SyncGroup, and the group is stable
 * until somebody joins, leaves or falls silent. Kafka's rules: KIP-62 (rebalance timeout), KIP-134
 * (initial delay), KIP-345 (static members), KIP-394 (ids are given before one may join), KIP-559,
 * KIP-814 (a static leader that returns need not assign).
 *
 * A pure core. The caller says what happened and when; the group changes its state and lists whom
 * to answer, and whether its state must be stored before anyone hears of it [H22]. That is so for
 * each generation, when it begins and when it is assigned: so a new coordinator goes on where the
 * old one was, and nobody joins again.
 *
 * Thread: one at a time. Ownership: what is passed in is copied; members are borrowed until the
 * next call. Units: `*_ns` are monotonic, `*_ms` durations, `unix_ms` wall time.
 */
#ifndef FLUXMQ_RAFT_META_GROUP_CLASSIC_H
#define FLUXMQ_RAFT_META_GROUP_CLASSIC_H

#include "protocol/base/arena.h"
#include "protocol/base/bytes.h"
#include "protocol/base/err.h"
#include "raft-meta/groups/group_changes.h"
#include "raft-meta/image/group_table.h"
#include "raft-meta/groups/group_texts.h"

struct group_classic;

enum classic_state { /* stored: numbers are fixed */
                     CLASSIC_EMPTY = 0,
                     CLASSIC_PREPARING = 1,  /* members join */
                     CLASSIC_COMPLETING = 2, /* the leader assigns */
                     CLASSIC_STABLE = 3,
};
/* Kafka's name of it. */
struct str classic_state_name(enum classic_state s);

struct classic_options {
    int32_t initial_delay_ms; /* group.initial.rebalance.delay.ms */
    int32_t size_max;         /* group.max.size */
    uint64_t seed;            /* of what it hashes */
    bool wide;                /* the cluster is at WIDE_GROUPS_LEVEL */
};

struct classic_member {
    struct str id, instance_id; /* null: a dynamic member */
    struct str client_id, client_host;
    int32_t session_timeout_ms, rebalance_timeout_ms;
    const struct classic_protocol *protocols; /* the preferred one first */
    int32_t protocol_count;
    struct bytes assignment;
    /* The epoch of the consumer group to which it belonged until this rebalance; 0: none. To the
     * member it is its generation, until it has joined again. */
    int32_t epoch;
};

/* Whom to answer what, after a call. */
struct classic_answer {
    void *token; /* as it came in */
    bool is_sync;
    enum err err;
    /* Of one who has joined or is assigned. */
    const struct classic_member *member;
    struct str leader;    /* what to tell it: not always the truth (KIP-814) */
    bool skip_assignment; /* it leads, but all are assigned already */
};

struct classic_output {
    struct classic_answer *answers;
    int32_t count, capacity;
    bool store;          /* classic_store() is due, and all answers come after it */
    const char *reason;  /* why a rebalance begins now; NULL: none does */
    int32_t generation;  /* that it ends */
    const char *refusal; /* which limit has refused a member, for the log; NULL: none has */
};
void classic_output_reset(struct classic_output *o);
void classic_output_deinit(struct classic_output *o);

struct group_classic *classic_new(const struct classic_options *o);
/* As it was stored; one that is larger than `size_max` begins to rebalance. All members get a
 * session from now on. ERR_CORRUPT: the records are none. */
MUST_USE enum err classic_load(const struct classic_options *o, const struct group_image *stored,
                               uint64_t now_ns, struct group_classic **out);
void classic_free(struct group_classic *g);
struct group_texts *classic_texts(struct group_classic *g);

/* ---- what members and operators ask ---- */

struct classic_join {
    struct str member_id;   /* empty: it has none yet */
    struct str instance_id; /* null: a dynamic member */
    struct str client_id, client_host, protocol_type;
    int32_t session_timeout_ms, rebalance_timeout_ms;
    const struct classic_protocol *protocols;
    int32_t protocol_count;
    struct str new_id;        /* drawn by the caller, for one that has none */
    bool asks_for_id;         /* JoinGroup v4: it joins again with its id (KIP-394) */
    bool may_skip_assignment; /* JoinGroup v9 */
    void *token;
};
/* Answered at once or later: ERR_MEMBER_ID_REQUIRED (with the id: new_id), UNKNOWN_MEMBER_ID,
 * FENCED_INSTANCE_ID, INCONSISTENT_GROUP_PROTOCOL, GROUP_MAX_SIZE_REACHED. */
void classic_on_join(struct group_classic *g, const struct classic_join *j, uint64_t now_ns,
                     struct classic_output *out);

struct classic_assignment {
    struct str member_id;
    struct bytes assignment;
};
struct classic_sync {
    struct str member_id, instance_id;
    int32_t generation;
    struct str protocol_type, protocol;           /* null: not checked (KIP-559) */
    const struct classic_assignment *assignments; /* the leader's */
    int32_t assignment_count;
    void *token;
};
void classic_on_sync(struct group_classic *g, const struct classic_sync *s, uint64_t now_ns,
                     struct classic_output *out);

/* ERR_REBALANCE_IN_PROGRESS: it is to join again. */
MUST_USE enum err classic_on_heartbeat(struct group_classic *g, struct str member_id,
                                       struct str instance_id, int32_t generation, uint64_t now_ns);
/* One member leaves; or is removed by an operator, who may name its instance alone. When all are
 * gone whom a request names: classic_on_left(). */
MUST_USE enum err classic_on_leave(struct group_classic *g, struct str member_id,
                                   struct str instance_id, struct classic_output *out);
void classic_on_left(struct group_classic *g, uint64_t now_ns, struct classic_output *out);

/* The members must read their committed offsets again (Q48). */
void classic_on_log_loss(struct group_classic *g, uint64_t now_ns, struct classic_output *out);

/* Whether it may commit offsets. That is a sign of life, too. */
MUST_USE enum err classic_on_commit(struct group_classic *g, struct str member_id,
                                    struct str instance_id, int32_t generation, uint64_t now_ns);

/* Time has passed: by classic_next_ns() at the latest. */
void classic_on_time(struct group_classic *g, uint64_t now_ns, struct classic_output *out);
uint64_t classic_next_ns(const struct group_classic *g); /* UINT64_MAX: never */

/* ---- what others may know ---- */

enum classic_state classic_group_state(const struct group_classic *g);
int32_t classic_generation(const struct group_classic *g);
int64_t classic_state_ms(const struct group_classic *g); /* when its stored generation began */
struct str classic_protocol_type(const struct group_classic *g); /* null: none yet */
struct str classic_protocol_name(const struct group_classic *g); /* null: none chosen */
int32_t classic_member_count(const struct group_classic *g);
/* In the order in which they came; NULL to start; NULL ends. */
const struct classic_member *classic_member_next(const struct group_classic *g,
                                                 const struct classic_member *after);
/* What the member said for the group's protocol; an empty one while none is chosen. */
const struct classic_protocol *classic_protocol_of(const struct group_classic *g,
                                                   const struct classic_member *m);
/* What the members' assignments take together. */
size_t classic_assignment_bytes(const struct group_classic *g);
/* Whether it may read the topic: false only when the group's subscriptions are known [expiry]. */
bool classic_may_subscribe(struct group_classic *g, struct str topic);
/* The protocol type of one that does not live, from what is stored; null: none. False without
 * memory. */
MUST_USE bool classic_stored_protocol_type(const struct group_image *stored, struct arena *a,
                                           struct str *out);
/* Nobody belongs to it, nor has been given an id to do so. */
bool classic_is_idle(const struct group_classic *g);

/* ---- for group.c, when a group changes its protocol ---- */

/* Whoever waits is to join again. */
void classic_dismiss(struct group_classic *g, struct classic_output *out);
/* A group of consumers that share a protocol, whose first member leads. It begins to rebalance,
 * unless `is_assigned` and all members prefer the same protocol. */
struct group_classic *classic_resume(const struct classic_options *o, int32_t generation,
                                     const struct classic_member *members, int32_t count,
                                     bool is_assigned, uint64_t now_ns, struct classic_output *out);

/* What has changed since it was stored last, the first time all of it; `now_ms` by the time of the
 * commands. */
void classic_store(struct group_classic *g, int64_t now_ms, struct group_changes *c);

#endif
