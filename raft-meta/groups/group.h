/* raft-meta/groups/group.h -- a group, whichever protocol its members speak.
 *
 * While nobody belongs to it a group has the type of whoever asks next. One whose members are
 * consumers of the classic protocol becomes a group of the consumer protocol when somebody joins
 * who speaks that, and goes back when the last of those has left: nobody stops for it (KIP-848).
 * Offsets do not depend on the type (group_table.h).
 *
 * A share group is different: it can only be made under an unused id, and it keeps its kind until
 * it is deleted, also without members.
 *
 * A streams group and a classic group can become each other, but only while they have no members.
 *
 * Thread, ownership, units: as in group_classic.h.
 */
#ifndef FLUXMQ_RAFT_META_GROUP_H
#define FLUXMQ_RAFT_META_GROUP_H

#include "raft-meta/groups/group_classic.h"
#include "raft-meta/groups/group_consumer.h"
#include "raft-meta/groups/group_kind.h"
#include "raft-meta/groups/group_share.h"
#include "raft-meta/groups/group_streams.h"

struct group_options {
    bool may_upgrade, may_downgrade; /* group.consumer.migration.policy */
    struct classic_options classic;
    struct consumer_options consumer;
    struct group_share_options share;
    struct group_streams_options streams;
};

struct group {
    struct group_options o;
    enum group_kind kind; /* only the core of this kind is not NULL */
    struct group_classic *classic;
    struct group_consumer *consumer;
    struct group_share *share;
    struct group_streams *streams;
    bool
        is_new; /* nothing is stored by this one: the first time all is, and what was before goes */
};

/* As it was stored; NULL: a new one. ERR_CORRUPT: this software cannot read it. */
MUST_USE enum err group_init(struct group *g, const struct group_options *o,
                             const struct group_image *stored, uint64_t now_ns);
void group_deinit(struct group *g);
/* The cluster has reached WIDE_GROUPS_LEVEL; it never goes back. */
void group_widen(struct group *g);
/* What the members have said together, with each one's topics counted in full. */
size_t group_said_bytes(const struct group *g);

/* The error for a member of a group that does not exist. GROUP_ID_NOT_FOUND ends a client, so for a
 * day after a recovery, which may have lost the group, the member is told to join again. The three
 * kinds of heartbeat below use it too. */
MUST_USE enum err group_unknown_error(const struct image *i);

/* For one who is about to join by the classic protocol. A group of the other one stays as it is,
 * when it has members: `consumer` is set then, and takes both. */
void group_for_classic(struct group *g);
/* After that: whether the group's kind and the migration policy let the member join. A classic
 * member that is already in the group may always join again. */
bool group_admits_classic(const struct group *g, struct str member_id);
/* As consumer_on_heartbeat(), also of a group that becomes one of the consumer protocol with this
 * member: `out` says whom of the others to answer. One who is refused changes nothing.
 * ERR_GROUP_ID_NOT_FOUND: the group is of another kind, and cannot change. */
MUST_USE enum err group_on_consumer_heartbeat(struct group *g, const struct consumer_heartbeat *h,
                                              const struct image *i, uint64_t now_ns,
                                              struct classic_output *out,
                                              struct consumer_answer *answer);
/* As group_share_on_heartbeat(). If the group does not exist, a member that joins creates it.
 * ERR_GROUP_ID_NOT_FOUND: it is of another kind, or it does not exist and the member does not join.
 */
MUST_USE enum err group_on_share_heartbeat(struct group *g, bool exists,
                                           const struct group_share_heartbeat *h,
                                           const struct image *i, uint64_t now_ns,
                                           struct group_share_result *out);
/* As group_streams_on_heartbeat(). A member that joins turns a classic group without members into a
 * streams group. ERR_GROUP_ID_NOT_FOUND: the group is of another kind, and does not change. */
MUST_USE enum err group_on_streams_heartbeat(struct group *g,
                                             const struct group_streams_heartbeat *h,
                                             const struct image *i, uint64_t now_ns,
                                             struct classic_output *out,
                                             struct group_streams_result *result);
/* After whatever may have taken the last member of the consumer protocol. True: it has gone back.
 */
bool group_settle(struct group *g, const struct image *i, uint64_t now_ns,
                  struct classic_output *out);

/* The members must read their committed offsets again (Q48). */
void group_on_log_loss(struct group *g, uint64_t now_ns, struct classic_output *out);

/* True: group_store() is due. */
bool group_on_time(struct group *g, uint64_t now_ns, struct classic_output *out);
uint64_t group_next_ns(const struct group *g);
/* Fills records, removals and `anew`. */
void group_store(struct group *g, int64_t now_ms, struct group_changes *c);

struct str group_type_name(const struct group *g);     /* see group_kind_name() */
struct str group_state_name(const struct group *g);    /* Kafka's */
struct str group_protocol_type(const struct group *g); /* null: none yet */
bool group_is_settled(const struct group *g);          /* no rebalance is under way */
int32_t group_member_count(const struct group *g);
bool group_is_idle(const struct group *g); /* see classic_is_idle() */
/* Its members may read the topic: offsets of it are in use. */
bool group_may_subscribe(const struct group *g, struct str topic);

/* Whether who says so may commit; `generation` is a member epoch for consumer groups. Errors as
 * classic_on_commit() and consumer_check_member(); ERR_GROUP_ID_NOT_FOUND for a share group. */
MUST_USE enum err group_on_commit(struct group *g, struct str member_id, struct str instance_id,
                                  int32_t generation, uint64_t now_ns);

/* As consumer_has_held(). It is false for the kinds of group that have no member epochs. */
bool group_has_held(const struct group *g, const struct image *i, struct str member_id,
                    int32_t epoch, const struct topic_partition *p);

/* The protocol type of a group that does not live, from what is stored; null: none. False without
 * memory. */
MUST_USE bool group_stored_protocol_type(const struct group_image *stored, struct arena *a,
                                         struct str *out);

/* What a group's own record says. */
struct group_summary {
    int32_t generation; /* or group epoch */
    /* When it was stored last, by the time of the commands. For a classic group with members, it is
     * when the generation began. */
    int64_t state_ms;
};
/* False: nobody has ever managed the group: it has offsets alone. */
bool group_stored_summary(const struct group_image *stored, struct group_summary *out);
/* Whether who says that it is a member of a group of the consumer protocol is one, in that epoch:
 * ERR_UNKNOWN_MEMBER_ID, ERR_STALE_MEMBER_EPOCH; ERR_ILLEGAL_GENERATION of one that speaks the
 * classic protocol. */
MUST_USE enum err group_stored_check_member(const struct group_image *stored, struct str member_id,
                                            int32_t epoch);
int32_t group_stored_member_count(const struct group_image *stored);
/* Whether it is a streams group that has members, and lacks a topic or has a wrong one. */
bool group_stored_is_not_ready(const struct group_image *stored);

#endif
